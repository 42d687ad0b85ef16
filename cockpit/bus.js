// SPDX-License-Identifier: LGPL-2.1-or-later
// Calls org.synod1(5) through Cockpit's bridge. Every failure is an Error with a message for the user.

const NAME = "org.synod1";
const ROOT = "/org/synod1";
const MANAGER = "org.synod1.Manager";
const QUERIES = "org.synod1.Queries";

/** The service reports a hung agent after 8 s. This limit is for a hung service or a lost network. */
const STATUS_TIMEOUT_MSEC = 10_000;
/** The planner of a large cluster takes seconds, and a change may wait for a commit for 20 s. */
const CALL_TIMEOUT_MSEC = 30_000;

const DENIED = /\.(AccessDenied|InteractiveAuthorizationRequired)$/;
const NO_SERVICE = "the bus service does not answer; see: systemctl status synod-bus.service";
const METHODS = {
    start: ["StartUnit", "s"],
    stop: ["StopUnit", "s"],
    restart: ["RestartUnit", "s"],
    move: ["MoveUnit", "ss"],
    reset: ["ResetFailedUnit", "s"],
    drain: ["DrainNode", "s"],
    undrain: ["UndrainNode", "s"],
    acknowledge: ["AcknowledgeAlarm", "t"],
    pause: ["Pause", ""],
    resume: ["Resume", ""],
};
const JOURNAL_LINES = 50;

/** `isDefinite` is false if a change may have taken effect. */
function failure(message, isDefinite) {
    return Object.assign(new Error(message), { isDefinite });
}

function translate({ name, message, problem }) {
    if (DENIED.test(name))
        return failure("not permitted; turn on administrative access at the top of the page", true);
    if (name?.startsWith(NAME) || name?.endsWith(".InvalidArgs"))
        return failure(message, !/\.(OutcomeUnknown|TimedOut)$/.test(name));
    return failure(problem === "disconnected" ? "the connection to this node has ended" : NO_SERVICE, false);
}

function call(client, [iface, method, type], args, timeoutMsec = CALL_TIMEOUT_MSEC) {
    let timer;
    return new Promise((resolve, reject) => {
        // The timeout is kept in the browser, because the bridge may be the part that has gone.
        const text = `no answer from this node within ${timeoutMsec / 1000} s`;
        timer = setTimeout(() => reject(failure(text, false)), timeoutMsec);
        client.call(ROOT, iface, method, args, { type }).then(resolve, error => reject(translate(error)));
    }).finally(() => clearTimeout(timer));
}

/** Return the objects that synodctl prints as root, also if its exit status reports a problem. */
function synodctl(...words) {
    const options = { superuser: "require", err: "message" };
    const parse = text => text.split("\n").filter(Boolean).map(line => JSON.parse(line));
    return new Promise((resolve, reject) => {
        cockpit.spawn(["synodctl", "--json=short", ...words], options)
            .then(text => resolve({ rows: parse(text), warning: "" }))
            .catch((error, text) => text
                ? resolve({ rows: parse(text), warning: error.message })
                : reject(new Error(error.message)));
    });
}

/** Reads the cluster as the logged-in user, and calls `onSignal` when it may have changed. */
export class Reader {
    #client = null;
    #onSignal;

    constructor(onSignal) {
        this.#onSignal = onSignal;
    }

    #call(method, type, args, timeoutMsec) {
        if (!this.#client) {
            this.#client = cockpit.dbus(NAME, { bus: "system", track: true });
            this.#client.addEventListener("close", () => { this.#client = null; });
            this.#client.subscribe({ path_namespace: ROOT }, this.#onSignal);
        }
        return call(this.#client, [QUERIES, method, type], args, timeoutMsec);
    }

    /** Return the object of `synodctl status --json=short`. */
    async status() {
        const status = JSON.parse(...await this.#call("Describe", "", [], STATUS_TIMEOUT_MSEC));
        if (status.quorate && !status.is_current)
            throw new Error("the agent of this node has not caught up with the cluster yet");
        return status;
    }

    /** Return [{unit, other, keys}], with one item for each pair of units. */
    async dependencies() {
        const [rows] = await this.#call("ListDependencies", "", []);
        const pairs = new Map();
        for (const [unit, key, other] of rows) {
            const id = `${unit} ${other}`;
            pairs.set(id, { unit, other, keys: [...pairs.get(id)?.keys ?? [], key] });
        }
        return [...pairs.values()];
    }

    async why(unit) {
        const [text, suggestion, nodes] = await this.#call("ExplainUnit", "s", [unit]);
        return { text, suggestion, nodes };
    }

    async plan(verb, subject, node) {
        const [target, units] = await this.#call("Plan", "sss", [verb, subject, node]);
        return { target, units };
    }

    /** Return {cause, entries, warning}. The bus offers no journals, so this needs administrative access. */
    async journal(unit) {
        const [status, logs] = await Promise.all(
            [synodctl("status", "--", unit), synodctl("logs", `--lines=${JOURNAL_LINES}`, "--", unit)]);
        return { cause: status.rows[0].cause ?? [], entries: logs.rows, warning: logs.warning };
    }

    /** Return the object of `synodctl history --json=short`. `untilUsec` is 0 for the latest events. */
    async history(name, untilUsec, lines) {
        return JSON.parse(...await this.#call("ReadHistory", "sttu", [name, 0, untilUsec, lines]));
    }
}

/**
 * Request an operation, and return {result, text} as in the signal JobRemoved when it has ended.
 * `onProgress` gets a sentence whenever the job waits for something else.
 */
export async function perform(verb, args, onProgress) {
    // A connection keeps the privileges with which it was opened, so each operation has its own.
    const client = cockpit.dbus(NAME, { bus: "system", superuser: "try", track: true });
    const ended = new Map(); // a signal may be handled before the reply that names its job
    let job, finish;
    const end = new Promise(resolve => { finish = resolve; });
    client.subscribe({ interface: MANAGER, member: "JobRemoved" }, (_path, _iface, _member, body) => {
        const [, path, , result, text] = body;
        ended.set(path, { result, text });
        if (path === job)
            finish(ended.get(path));
    });
    client.subscribe({ path_namespace: `${ROOT}/job` }, (path, _iface, _member, [, changed]) => {
        if (path === job && changed.Status)
            onProgress(changed.Status.v);
    });
    const interrupt = () => finish({ result: "unknown", text: "the connection to the job has ended" });
    client.addEventListener("close", interrupt);
    client.addEventListener("owner", (_event, owner) => job && !owner && interrupt());
    try {
        const [method, type] = METHODS[verb];
        [job] = await call(client, [MANAGER, method, type], args.slice(0, type.length));
        return job ? ended.get(job) ?? await end : { result: "done", text: "" };
    } catch (error) {
        return { result: error.isDefinite ? "failed" : "unknown", text: error.message };
    } finally {
        client.close();
    }
}
