// SPDX-License-Identifier: LGPL-2.1-or-later
// The health, the nodes and the units. main.js describes the argument `page`.

import { h } from "./dom.js";
import { recentEvents } from "./history.js";
import { unitButtons } from "./unit.js";
import { card, filterInput, icon, label, limitedTable, note, summarize, table, unitLink } from "./widgets.js";

/** The loss of a node can cause a problem for each of hundreds of units. */
const PROBLEMS_MAX = 8;
const NO_PROBLEM = { health: "ok", text: "No problems" };
const NODE_TONES = { online: "ok", drained: "info", lost: "critical", unknown: "neutral", left: "neutral" };

export function overview(page) {
    return [h("div", { class: "columns" }, health(page), nodes(page)), units(page), recentEvents(page, "")];
}

function health({ status, offer }) {
    const { problems, quorate } = status;
    const share = (rows, test) => quorate ? `${rows.filter(test).length} of ${rows.length}` : "unknown";
    const members = status.nodes.filter(node => node.state !== "left");
    // A stopped unit and a finished job are inactive, and nothing is wrong with them.
    const isActive = unit => summarize(unit).state === "active";
    const expected = status.units.filter(unit => isActive(unit) || unit.health !== "ok");
    const alarms = status.alarms.filter(alarm => !alarm.acknowledged).slice(-PROBLEMS_MAX);
    const alarmItem = ({ index }) => offer("acknowledge", index) &&
        h("li", { key: index }, offer("acknowledge", index), `alarm ${index}`);
    const facts = {
        "Quorum": quorate ? "yes" : "no",
        "Nodes online": share(members, node => ["online", "drained"].includes(node.state)),
        "Units active": share(expected, isActive),
    };
    const shown = problems.length ? problems.slice(0, PROBLEMS_MAX) : [NO_PROBLEM];
    const more = problems.length - PROBLEMS_MAX;
    return card("health", "Health", offer(status.paused ? "resume" : "pause"),
        h("dl", { class: "facts" }, Object.entries(facts).map(
            ([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)))),
        h("ul", { class: "problems" },
            shown.map(one => h("li", {}, icon(one.health), one.text)),
            alarms.map(alarmItem)),
        more > 0 && note(`${more} more problems; see: synodctl is-healthy`));
}

function nodes({ status, offer }) {
    const rows = status.nodes.map(({ name, state, role, leader, drained }) => {
        const mayDrain = role !== "witness" && ["online", "suspect"].includes(state);
        return [
            name,
            h("a", { href: `#${cockpit.location.encode(["history"], { name })}` }, name),
            label(NODE_TONES[state] ?? "warning", state === "unmanaged" ? "unattended" : state),
            leader ? `${role}, leader` : role,
            drained ? offer("undrain", name) : mayDrain && offer("drain", name),
        ];
    });
    return card("nodes", "Nodes", null, table(["Node", "State", "Role", "Actions"], rows));
}

function units(page) {
    const { filter = "" } = page.options;
    const matching = page.status.units.filter(one => {
        const words = [one.unit, summarize(one).state, ...one.instances.map(({ node }) => node)];
        return words.some(word => word.includes(filter));
    });
    const toRow = one => {
        const { state, tone, nodes } = summarize(one);
        const isPlain = one.reason === `${one.unit} runs on ${nodes}`;
        const details = !isPlain && one.reason.replace(`${one.unit} `, (name, at) => at ? name : "It ");
        return [one.unit, unitLink(one.unit), label(tone, state), nodes, details, unitButtons(page, one)];
    };
    const whenEmpty = filter ? "No unit matches." : "No unit has an [X-Synod] section; see synod-unit(5).";
    return card("units", "Units", filterInput("Filter by name, state or node", filter),
        limitedTable(["Unit", "State", "Nodes", "Details", "Actions"], matching, toRow, whenEmpty));
}
