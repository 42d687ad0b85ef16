// SPDX-License-Identifier: LGPL-2.1-or-later
// The events of `synodctl history`, newest first, in the time zone of the browser.

import { h } from "./dom.js";
import { card, icon, loaded, note, notice, select, setOption, table } from "./widgets.js";

const RECENT_LINES = 5;
const LINES = 500;
const TONES = {
    "node-joined": "ok", "unit-started": "ok", "alarm-cleared": "ok", "quorum-regained": "ok",
    "node-lost": "critical", "unit-failed": "critical", "quorum-lost": "critical",
    "node-fenced": "warning", "node-unmanaged": "warning", "alarm-raised": "warning", "gap": "warning",
    "unit-stopped": "neutral",
};
const FORMAT = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });

function formatTime(usec) {
    const date = new Date(usec / 1000);
    return usec && !Number.isNaN(date.getTime()) ? FORMAT.format(date) : "unknown";
}

function events(history) {
    const rows = history.events.map((event, position) => [
        position,
        `${event.is_time_exact ? "" : "before "}${formatTime(event.time)}`,
        [icon(TONES[event.kind] ?? "info"), event.text],
        event.lost_since ? `${event.cause}; lost since ${formatTime(event.lost_since)}` : event.cause,
        event.requester,
    ]);
    return table(["Time", "Event", "Cause", "Requested by"], rows.reverse(), "No events.");
}

/** The last events of a unit, or of the cluster if `name` is empty. */
export function recentEvents(page, name) {
    const href = `#${cockpit.location.encode(["history"], name ? { name } : {})}`;
    return card("history", "Recent events", h("a", { href }, "All events"),
        loaded(page.ask("history", name, 0, RECENT_LINES), history => [
            history.is_current
                ? history.warnings.map(text => notice("warning", text))
                : notice("warning", "Recent events may be missing"),
            events(history),
        ]));
}

export function historyView(page) {
    const { name = "", until = "" } = page.options;
    const names = [...page.status.nodes.map(one => one.name), ...page.status.units.map(one => one.unit)];
    const choices = [...new Set(["", ...names, name])].map(one => [one, one || "the whole cluster"]);
    const onchange = event => setOption("until", event.target.value);
    const tools = h("div", { class: "fields" },
        select("Events of", choices, name, chosen => setOption("name", chosen)),
        h("label", {}, "Until", h("input", { type: "datetime-local", step: 1, value: until, onchange })));
    const untilUsec = until ? Date.parse(until) * 1000 : 0;
    if (!Number.isSafeInteger(untilUsec) || untilUsec < 0)
        return card("history", "History", tools, notice("warning", `'${until}' is not a valid time`));
    return card("history", "History", tools, loaded(page.ask("history", name, untilUsec, LINES), history => [
        history.warnings.map(text => notice("warning", text)),
        events(history),
        history.events.length === LINES
            ? note(`These are the last ${LINES} events. Set "Until" to see earlier ones.`)
            : history.kept_since > 0 && note(`Events are kept since ${formatTime(history.kept_since)}.`),
    ]));
}
