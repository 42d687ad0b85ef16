// SPDX-License-Identifier: LGPL-2.1-or-later
// One unit: why it runs where it does, its dependencies and its events.

import { dependencyCard } from "./dependencies.js";
import { h } from "./dom.js";
import { recentEvents } from "./history.js";
import { button, capitalize, card, label, loaded, notice, summarize, table } from "./widgets.js";

const INFINITY = 1_000_000;

export function unitButtons({ status, propose }, unit) {
    const { state } = summarize(unit);
    const isStopped = unit.desired === "stopped" && state === "inactive";
    // A start also helps an active unit that lacks some of its instances.
    const isStarted = state === "active" && unit.health === "ok";
    const isUseless = { start: isStarted, stop: isStopped, move: isStopped };
    return h("div", { class: "buttons" }, ["start", "stop", "move"].map(verb => button(
        capitalize(verb),
        () => propose(verb, unit.unit),
        { "aria-label": `${capitalize(verb)} ${unit.unit}`, isDisabled: isUseless[verb] || !status.quorate },
    )));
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
        dependencyCard(page, null, other => other === name),
        recentEvents(page, name),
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
