// SPDX-License-Identifier: LGPL-2.1-or-later
// One unit: why it runs where it does, its journal, its dependencies and its events.

import { dependencyCard } from "./dependencies.js";
import { h } from "./dom.js";
import { recentEvents } from "./history.js";
import { card, label, loaded, note, notice, summarize, table } from "./widgets.js";

const INFINITY = 1_000_000;

export function unitButtons({ offer }, unit) {
    const { state } = summarize(unit);
    const isStopped = unit.desired === "stopped" && state === "inactive";
    const isUseful = {
        start: state !== "active" || unit.health !== "ok", // it may lack some of its instances
        stop: !isStopped,
        restart: state === "active",
        move: !isStopped && unit.placed_on.length <= 1,
        reset: unit.failed,
    };
    const verbs = Object.keys(isUseful).filter(verb => isUseful[verb]);
    return h("div", { class: "buttons" }, verbs.map(verb => offer(verb, unit.unit)));
}

export function unitView(page) {
    const { name = "" } = page.options;
    const unit = page.status.units.find(one => one.unit === name);
    if (!unit)
        return notice("warning", `The cluster has no unit '${name}'`, "The overview lists all units.");
    const { state, tone } = summarize(unit);
    return [
        card("why", [name, label(tone, state)], unitButtons(page, unit),
            loaded(page.ask("why", name), explanation)),
        card("journal", "Journal", null, page.may.has("root")
            ? loaded(page.ask("journal", name), journal)
            : note("Turn on administrative access to see the journal, and the cause of a failure.")),
        dependencyCard(page, null, other => other === name),
        recentEvents(page, name),
    ];
}

function journal({ cause, entries, warning }) {
    const line = ({ usec, node, program, message }) =>
        `${new Date(usec / 1000).toLocaleString()} ${node} ${program}: ${message}`;
    return [
        cause.length > 0 && h("pre", { id: "cause" }, cause.join("\n")),
        warning && notice("warning", "The journal is incomplete", warning),
        entries.length ? h("pre", {}, entries.map(line).join("\n")) : note("No entries."),
    ];
}

function score(points) {
    return Math.abs(points) < INFINITY ? String(points) : `${points < 0 ? "-" : ""}INFINITY`;
}

function explanation({ text, suggestion, nodes }) {
    const rows = nodes.map(([name, total, isPlaced, obstacle, reasons]) => {
        const otherwise = obstacle ? label("neutral", "ruled out") : label("info", "possible");
        const preferences = reasons.map(([points, reason]) => h("p", {}, `${score(points)}: ${reason}`));
        return [
            name,
            name,
            isPlaced ? label("ok", "placed") : otherwise,
            score(total),
            obstacle || (reasons.length ? preferences : "no preference applies"),
        ];
    });
    return [
        h("p", {}, text),
        suggestion && h("p", {}, suggestion),
        table(["Node", "Placement", "Score", "Why"], rows, "The placement is unknown."),
    ];
}
