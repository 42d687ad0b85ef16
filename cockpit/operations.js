// SPDX-License-Identifier: LGPL-2.1-or-later
// The dialog that shows the plan of an operation, and the notices of the operations that were confirmed.

import { perform } from "./bus.js";
import { h, render } from "./dom.js";
import { button, capitalize, label, list, note, notice, select, table } from "./widgets.js";

const ACTION_TONES = { start: "ok", move: "info", restart: "warning", stop: "critical", nothing: "neutral" };
/** The tone and the words for each result of a job. */
const RESULTS = {
    running: ["info", "in progress"],
    done: ["ok", "done"],
    failed: ["critical", "failed"],
    timeout: ["warning", "timed out, but may still take effect"],
    unknown: ["warning", "the outcome is unknown"],
};
const NO_PLAN = { target: "", units: [] };
/** For each operation: the permission that it needs, whether it has a plan, and its effect. */
const OPERATIONS = {
    start: ["units", true, "The cluster starts the unit and the units that it needs."],
    stop: ["units", true, "The unit stays stopped on all nodes until it is started again."],
    restart: ["units", false, "Every instance restarts on its node, and so do the units that need it."],
    move: ["units", true, "The unit moves once, with its colocated units. No constraint is left behind."],
    reset: ["units", false, "The cluster forgets the unit's failures, and starts it if it is meant to run."],
    drain: ["nodes", true, "The node gets no exclusive unit until it is undrained. If several units leave " +
        "it, the order in which they stop may change their new nodes."],
    undrain: ["nodes", true, "The node may run exclusive units again."],
    acknowledge: ["cluster", false, "The alarm no longer counts against the health. Nothing is repaired."],
    pause: ["cluster", false, "Until you resume, the cluster starts, moves and recovers no unit by itself."],
    resume: ["cluster", false, "The cluster starts, stops, moves and recovers units again."],
};

/** `subject` is a unit, a node, the number of an alarm, or "" for the cluster. */
function titleOf(verb, subject) {
    const name = typeof subject === "number" ? `alarm ${subject}` : subject || "the cluster";
    return `${capitalize(verb)} ${name}`;
}

export class Operations {
    #dialog;
    #reader;
    #redraw;
    /**
     * The operation in the dialog, or null: {verb, subject, node, shown, hasChanged, isChecking, error}.
     * `shown` is the last plan that the user has seen, as JSON.
     */
    #draft = null;
    /** The confirmed operations whose notices are shown: [{title, result, text}]. */
    #jobs = [];

    constructor(dialog, reader, redraw) {
        [this.#dialog, this.#reader, this.#redraw] = [dialog, reader, redraw];
        dialog.addEventListener("close", () => dialog.open || this.#close());
    }

    /** Describe the button of an operation, if the set `may` has its permission. */
    offer(verb, subject, may, isQuorate) {
        const attributes = { key: verb, "aria-label": titleOf(verb, subject), isDisabled: !isQuorate };
        const [permission] = OPERATIONS[verb];
        return may.has(permission) && button(capitalize(verb), () => this.propose(verb, subject), attributes);
    }

    /** Show the plan of an operation. `node` is the target of a move, or "" if the cluster chooses it. */
    propose(verb, subject, node = "") {
        this.#draft = { verb, subject, node };
        this.#redraw();
        if (!this.#dialog.open)
            this.#dialog.showModal();
    }

    #close() {
        this.#draft = null;
        this.#dialog.close();
        this.#redraw();
    }

    /** Request the operation, unless its plan is no longer the one on the screen. */
    async #confirm(draft) {
        const { verb, subject, node, shown } = draft;
        Object.assign(draft, { isChecking: true, error: "" });
        this.#redraw();
        try {
            const plan = OPERATIONS[verb][1] ? await this.#reader.plan(verb, subject, node) : NO_PLAN;
            draft.hasChanged = JSON.stringify(plan) !== shown;
            if (!draft.hasChanged && draft === this.#draft) {
                this.#run(verb, subject, plan.target);
                this.#close();
            }
        } catch (error) {
            draft.error = error.message;
        }
        draft.isChecking = false;
        this.#redraw();
    }

    async #run(verb, subject, target) {
        const job = { title: titleOf(verb, subject), result: "running", text: "" };
        const update = changes => {
            Object.assign(job, changes);
            this.#redraw();
        };
        this.#jobs = [...this.#jobs.filter(one => one.result !== "done" && one.title !== job.title), job];
        const end = await perform(verb, [subject, target], text => update({ text }));
        // The text of a success says where the units run, which need not stay true.
        const text = end.result === "done" ? "" : end.text;
        update({ result: end.result, text, time: new Date().toLocaleTimeString() });
    }

    notices() {
        return h("div", { id: "jobs", role: "status" }, this.#jobs.map(job => {
            const [tone, words] = RESULTS[job.result];
            const dismiss = () => {
                this.#jobs = this.#jobs.filter(one => one !== job);
                this.#redraw();
            };
            const title = `${job.title}: ${words}${job.time ? ` (${job.time})` : ""}`;
            return notice(tone, title, job.text, job.time && button("Dismiss", dismiss, { class: "plain" }));
        }));
    }

    /** Update the dialog. `page` is undefined while the state of the cluster is unknown. */
    draw(page) {
        render(this.#dialog, this.#draft && this.#content(this.#draft, page));
    }

    #content(draft, page) {
        const { verb, subject, node } = draft;
        const [, hasPlan, effect] = OPERATIONS[verb];
        const query = page && (hasPlan ? page.ask("plan", verb, subject, node) : { value: NO_PLAN });
        const { value: plan, error } = query ?? { error: "the state of the cluster is unknown" };
        if (plan) {
            draft.hasChanged ||= draft.shown && draft.shown !== JSON.stringify(plan);
            draft.shown = JSON.stringify(plan);
        }
        const nodes = page?.status.nodes.map(({ name }) => [name, name]) ?? [];
        const choose = chosen => this.propose(verb, subject, chosen);
        const stopsUnits = plan?.units.some(([, action]) => action === "stop");
        return [
            h("h2", { id: "dialog-title" }, `${titleOf(verb, subject)}?`),
            h("p", {}, effect),
            verb === "move" && select("Move to", [["", "the best other node"], ...nodes], node, choose),
            h("div", { class: "plan", "aria-live": "polite" },
                (error || draft.error) && notice("critical", `Cannot ${verb} now`, error || draft.error),
                plan && draft.hasChanged && notice("warning", "The plan has changed", "Review it again."),
                plan ? hasPlan && planTable(plan) : !error && note("Computing the plan…")),
            h("div", { class: "buttons" },
                button(capitalize(verb), () => this.#confirm(draft), {
                    id: "confirm", class: stopsUnits ? "danger" : "primary",
                    isDisabled: !plan || draft.isChecking,
                }),
                button("Cancel", () => this.#close(), { class: "plain", autofocus: true })),
        ];
    }
}

function planTable({ units }) {
    const rows = units.map(([unit, action, before, after, reason]) =>
        [unit, unit, label(ACTION_TONES[action], action), list(before), list(after), reason]);
    return table(["Unit", "Action", "From", "To", "Reason"], rows, "No unit will start, stop or move.");
}
