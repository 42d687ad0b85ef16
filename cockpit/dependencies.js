// SPDX-License-Identifier: LGPL-2.1-or-later
// The dependencies between units, as a graph and as a table.

import { h } from "./dom.js";
import { layOut } from "./layout.js";
import {
    ROWS_MAX, card, filterInput, limitedTable, loaded, note, summarize, unitAddress, unitLink,
} from "./widgets.js";

/** Sizes in pixels. A box has room for two lines of LINE_LENGTH characters, or of the longest name. */
const BOX = { height: 56, padding: 14 };
const CHARACTER_WIDTH = 8;
const GAP = { x: 56, y: 20 };
const MARGIN = 6;
const LINE_LENGTH = 24;

const REQUIREMENTS = ["Requires", "RequiresAny", "Requisite", "BindsTo"];
const LEGEND = "An arrow leads from a unit to a unit that it names. A solid arrow is a requirement.";

export function dependencyView(page) {
    const { filter = "" } = page.options;
    return dependencyCard(page, filterInput("Filter by name", filter), name => name.includes(filter));
}

/** Show the dependencies from and to the units for whose names `isChosen` is true. */
export function dependencyCard(page, tools, isChosen) {
    const units = new Map(page.status.units.map(one => [one.unit, one]));
    const toRow = ({ unit, other, keys }) =>
        [`${unit} ${other}`, unitLink(unit), keys.map(key => `${key}=`).join(" "), unitLink(other)];
    return card("dependencies", "Dependencies", tools, loaded(page.ask("dependencies"), all => {
        const edges = all.filter(({ unit, other }) => isChosen(unit) || isChosen(other));
        return [
            edges.length > ROWS_MAX && note(`A graph is drawn for up to ${ROWS_MAX} dependencies.`),
            edges.length > 0 && edges.length <= ROWS_MAX && [graph(edges, units), note(LEGEND)],
            limitedTable(["Unit", "Keys", "Other unit"], edges, toRow, "No dependencies."),
        ];
    }));
}

const leftOf = (cell, boxWidth) => MARGIN + cell.column * (boxWidth + GAP.x);
const topOf = cell => MARGIN + cell.row * (BOX.height + GAP.y);

function graph(edges, units) {
    const { cells, routes } = layOut(edges);
    // Names are not shortened, because they may differ in any place.
    const length = Math.max(LINE_LENGTH, ...[...cells.keys()].map(name => name.length));
    const boxWidth = length * CHARACTER_WIDTH + 2 * BOX.padding;
    const width = Math.max(...routes.flat().map(cell => leftOf(cell, boxWidth))) + boxWidth + MARGIN;
    const height = Math.max(...routes.flat().map(topOf)) + BOX.height + MARGIN;
    return h("div", { class: "graph" },
        h("svg", { width, height, role: "group", "aria-label": "Dependency graph" },
            h("marker", { id: "arrow", markerWidth: 6, markerHeight: 6, refX: 6, refY: 3, orient: "auto" },
                h("path", { d: "M0 0L6 3L0 6z" })),
            edges.map((edge, index) => arrow(edge, routes[index], boxWidth)),
            [...cells].map(([name, cell]) => box(name, cell, units.get(name), boxWidth))));
}

/** An arrow curves in the gaps between the columns, and is straight within a column. */
function arrow({ keys }, route, boxWidth) {
    const curves = route.slice(1).map((to, index) => {
        const from = route[index];
        const [exit, entry] = to.column > from.column ? [boxWidth, 0] : [0, boxWidth];
        const [x1, x2] = [leftOf(from, boxWidth) + exit, leftOf(to, boxWidth) + entry];
        const [y1, y2] = [from, to].map(cell => topOf(cell) + BOX.height / 2);
        return `${x1} ${y1}C${(x1 + x2) / 2} ${y1} ${(x1 + x2) / 2} ${y2} ${x2} ${y2}`;
    });
    const kind = keys.some(key => REQUIREMENTS.includes(key)) ? "edge" : "edge weak";
    return curves.length > 0 &&
        h("path", { class: kind, d: `M${curves.join("L")}`, "marker-end": "url(#arrow)" });
}

function box(name, cell, unit, boxWidth) {
    const { state, tone, nodes } = unit ? summarize(unit) : { state: "not annotated", tone: "neutral" };
    const place = nodes ? `${state} on ${nodes}` : state;
    const shorten = text => text.length > LINE_LENGTH ? `${text.slice(0, LINE_LENGTH - 1)}…` : text;
    const transform = `translate(${leftOf(cell, boxWidth)} ${topOf(cell)})`;
    return h("a", { key: name, class: tone, href: unitAddress(name), transform },
        h("title", {}, `${name}: ${place}`),
        h("rect", { width: boxWidth, height: BOX.height, rx: 8 }),
        h("text", { x: BOX.padding, y: 24, class: "name" }, name),
        h("text", { x: BOX.padding, y: 42 }, shorten(place)));
}
