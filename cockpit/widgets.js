// SPDX-License-Identifier: LGPL-2.1-or-later
// The elements that several views use. A "tone" is ok, warning, critical, info or neutral.

import { h } from "./dom.js";

/** More rows make live updates slow. A filter finds the others. */
export const ROWS_MAX = 200;

const CIRCLE = "M8 1.25a6.75 6.75 0 1 0 0 13.5a6.75 6.75 0 0 0 0-13.5";
/** Each tone has a shape of its own, so that no state is told by its colour alone. */
const ICONS = {
    ok: `${CIRCLE}M5 8.2l2 2l4-4.2`,
    warning: "M8 1.75L15 14H1zM8 6.5v3M8 11.8v.1",
    critical: `${CIRCLE}M5.7 5.7l4.6 4.6M10.3 5.7l-4.6 4.6`,
    info: `${CIRCLE}M8 7.5v3.7M8 4.9v.1`,
    neutral: `${CIRCLE}M5.3 8h5.4`,
};
/** A unit has the first of these states that some instance has, as in ActiveState of org.synod1(5). */
const STATES = ["active", "reloading", "unknown", "activating", "auto-restart", "deactivating", "failed"];

/** Return {state, tone, nodes} for a row of `synodctl list-units`; `nodes` is a text. */
export function summarize({ instances, health }) {
    const state = STATES.find(name => instances.some(one => one.state === name)) ??
        (health === "unknown" ? "unknown" : "inactive");
    const usual = { active: "ok", inactive: "neutral", unknown: "neutral" }[state] ?? "info";
    const sorted = [...instances].sort((one, other) => (other.state === state) - (one.state === state));
    const nodes = sorted.map(one => {
        if (one.state === "unknown")
            return `${one.node} (last known)`;
        return one.state === state ? one.node : `${one.node} (${one.state})`;
    });
    return { state, tone: ["warning", "critical"].includes(health) ? health : usual, nodes: list(nodes) };
}

export function list(names, shown = 5) {
    const more = names.length > shown ? ` and ${names.length - shown} more` : "";
    return names.slice(0, shown).join(", ") + more;
}

export function capitalize(text) {
    return text.charAt(0).toUpperCase() + text.slice(1);
}

export function icon(tone) {
    return h("svg", { class: `icon ${tone}`, viewBox: "0 0 16 16", "aria-hidden": "true" },
        h("path", { d: ICONS[tone] }));
}

export function label(tone, text) {
    return h("span", { class: `label ${tone}` }, icon(tone), text);
}

/** A disabled button keeps the keyboard focus, which it would lose with the attribute "disabled". */
export function button(text, onclick, { isDisabled = false, ...attributes } = {}) {
    const behaviour = isDisabled ? { "aria-disabled": "true" } : { onclick };
    return h("button", { type: "button", ...behaviour, ...attributes }, text);
}

export function unitAddress(name) {
    return `#${cockpit.location.encode(["unit"], { name })}`;
}

export function unitLink(name) {
    return h("a", { href: unitAddress(name) }, name);
}

export function card(id, title, tools, ...body) {
    return h("section", { id, key: id, class: "card", "aria-labelledby": `${id}-title` },
        h("header", {}, h("h2", { id: `${id}-title` }, title), tools),
        body);
}

export function notice(tone, title, text, tool) {
    return h("div", { class: `notice ${tone}` },
        icon(tone), h("div", {}, h("strong", {}, title), text && h("p", {}, text)), tool);
}

export function note(text) {
    return h("p", { class: "note" }, text);
}

/** `rows` is [[key, ...cells]]. On a narrow screen, each cell is shown beside the name of its column. */
export function table(columns, rows, whenEmpty) {
    if (!rows.length)
        return note(whenEmpty);
    const cell = (content, index) => h("td", { "data-column": columns[index] }, h("div", {}, content));
    return h("table", {},
        h("thead", {}, h("tr", {}, columns.map(name => h("th", { "data-column": name }, name)))),
        h("tbody", {}, rows.map(([key, ...cells]) => h("tr", { key }, cells.map(cell)))));
}

/** Like table(), for a list that may be too long to show. */
export function limitedTable(columns, items, toRow, whenEmpty) {
    return [
        table(columns, items.slice(0, ROWS_MAX).map(toRow), whenEmpty),
        items.length > ROWS_MAX && note(`${items.length - ROWS_MAX} more are not shown; use the filter.`),
    ];
}

/** Show the value of a Query with `view`, or else why there is none. */
export function loaded(query, view) {
    const { value, error } = query;
    if (value)
        return view(value);
    return error ? notice("warning", "Not available", error) : note("Loading…");
}

/** Keep a view's setting in the address, so that it can be bookmarked. */
export function setOption(name, value) {
    const options = Object.entries({ ...cockpit.location.options, [name]: value });
    cockpit.location.replace(cockpit.location.path, Object.fromEntries(options.filter(([, one]) => one)));
}

export function filterInput(text, value) {
    return h("input", {
        type: "search", placeholder: text, "aria-label": text, value,
        oninput: event => setOption("filter", event.target.value),
    });
}

/** `choices` is [[value, text]]. */
export function select(title, choices, chosen, onChoice) {
    return h("label", {}, title,
        h("select", { value: chosen, onchange: event => onChoice(event.target.value) }, choices.map(
            ([value, text]) => h("option", { key: value, value }, text))));
}
