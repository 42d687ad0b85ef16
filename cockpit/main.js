// SPDX-License-Identifier: LGPL-2.1-or-later
// The page of cockpit-synod(7): keeps the status up to date, and draws the view that the address names.
//
// A view is a function from `page` to a description of elements (dom.js). `page` has these members:
//   status                  the object of `synodctl status --json=short`; without it, no view is drawn
//   options                 the parameters in the address
//   ask(method, ...args)    a Query for a method of Reader, which is read again when the status changes
//   may                     the set of the user's permissions (permissions.js)
//   offer(verb, subject)    the button that opens the dialog of an operation, or false without the permission

import { Reader } from "./bus.js";
import { dependencyView } from "./dependencies.js";
import { h, render } from "./dom.js";
import { historyView } from "./history.js";
import { Operations } from "./operations.js";
import { overview } from "./overview.js";
import { followPermissions } from "./permissions.js";
import { Query } from "./query.js";
import { followTheme } from "./theme.js";
import { unitView } from "./unit.js";
import { capitalize, icon, label, note, notice } from "./widgets.js";

/** The status is also read without a signal, because a node that has failed sends none. */
const POLL_MSEC = 3000;
/** A hidden page reads the status only for the badge in the menu. */
const HIDDEN_POLL_MSEC = 30_000;
/** The history and the journals also change without the status. */
const HISTORY_MSEC = 6000;
/** The signals within this time cause a single call. */
const TICK_MSEC = 250;

const TABS = { "": "Overview", "dependencies": "Dependencies", "history": "History" };
const VIEWS = new Map([["dependencies", dependencyView], ["history", historyView], ["unit", unitView]]);
const HEALTH_WORDS = { ok: "Healthy", warning: "Warning", critical: "Critical" };

let signalledAt = 0;
let may = new Set();
/** The queries that the screen uses, by method and arguments. */
let queries = new Map();
/** The values that the screen shows, by query. */
let drawn = new Map();

const reader = new Reader(() => { signalledAt = Date.now(); });
const statusQuery = new Query(() => reader.status(), () => {
    setBadge(statusQuery.value);
    draw();
});
const operations = new Operations(document.querySelector("dialog"), reader, draw);

function makePage(status, previous) {
    const version = JSON.stringify([status.applied_index, status.quorate, status.nodes, status.units]);
    const ask = (method, ...args) => {
        const key = JSON.stringify([method, args]);
        const query = previous.get(key) ?? new Query(() => reader[method](...args), draw);
        queries.set(key, query);
        const period = ["history", "journal"].includes(method) &&
            Math.floor(statusQuery.confirmedAt / HISTORY_MSEC);
        query.follow(`${period} ${version}`, statusQuery.confirmedAt);
        drawn.set(query, query.value);
        return query;
    };
    const offer = (verb, subject = "") => operations.offer(verb, subject, may, status.quorate);
    return { status, options: cockpit.location.options, may, ask, offer };
}

/** Cockpit shows this beside the page's name in its menu. */
function setBadge(status) {
    const type = { ok: null, critical: "error" }[status?.health];
    const title = status?.problems[0]?.text ?? "The state of the cluster is unknown";
    const badge = type === null ? null : { type: type ?? "warning", title };
    cockpit.transport.control("notify", { page_status: badge });
}

function draw() {
    const status = cockpit.hidden ? undefined : statusQuery.value; // a view would make further queries
    const page = status && makePage(status, queries);
    [queries, drawn] = [new Map(), new Map([[statusQuery, statusQuery.value]])];
    const [path = ""] = cockpit.location.path;
    const view = VIEWS.get(path) ?? overview;
    render(document.querySelector("main"),
        heading(status),
        tabs(path),
        operations.notices(),
        status && !status.quorate && withoutQuorum(status),
        page ? h("div", { key: path, class: "view" }, view(page)) : withoutStatus());
    operations.draw(page);
}

function heading(status) {
    const time = new Date(statusQuery.confirmedAt).toLocaleTimeString();
    return h("header", {},
        h("h1", {}, status ? `Cluster ${status.cluster}` : "Cluster"),
        h("span", { id: "summary", role: "status" },
            status ? label(status.health, HEALTH_WORDS[status.health]) : label("neutral", "Unknown")),
        status && note(`As seen by ${status.node} at ${time}`));
}

function tabs(current) {
    return h("nav", { "aria-label": "Views" }, Object.entries(TABS).map(
        ([path, text]) => h("a", { href: `#/${path}`, "aria-current": path === current && "page" }, text)));
}

function withoutQuorum({ node }) {
    return notice("critical", `${node} has no quorum`,
        "It cannot change the cluster, and what it knows of the others may be outdated. Try another node.");
}

function withoutStatus() {
    if (!statusQuery.error)
        return h("div", { key: "waiting", class: "empty" }, note("Waiting for the agent of this node…"));
    return h("div", { id: "unavailable", class: "empty", role: "alert" },
        icon("warning"),
        h("h2", {}, "The state of the cluster is unknown"),
        h("p", {}, capitalize(statusQuery.error)),
        note("Units may still be running. This page keeps trying; you can also open it on another node."));
}

function tick() {
    const [now, readAt] = [Date.now(), statusQuery.confirmedAt];
    const [afterSignal, without] = cockpit.hidden ? [POLL_MSEC, HIDDEN_POLL_MSEC] : [0, POLL_MSEC];
    if (Math.abs(now - readAt) >= (signalledAt >= readAt ? afterSignal : without))
        statusQuery.follow(now, now);
    if ([...drawn].some(([query, value]) => query.value !== value)) // a value has become too old
        draw();
}

followTheme();
cockpit.addEventListener("locationchanged", draw);
cockpit.addEventListener("visibilitychange", draw);
followPermissions(words => {
    may = words;
    draw();
});
cockpit.transport.wait(tick);
setInterval(tick, TICK_MSEC);
draw();
