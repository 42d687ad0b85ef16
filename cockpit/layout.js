// SPDX-License-Identifier: LGPL-2.1-or-later
// Places the vertices of a directed graph on a grid, so that most edges point to the right.
//
// Source: K. Sugiyama, S. Tagawa, M. Toda, Methods for visual understanding of hierarchical system
// structures, 1981. This version makes a single pass to reduce crossings.

/**
 * `edges` is [{unit, other}]. Return {cells, routes}: a Map from each name to its {column, row}, and for
 * each edge its cells from `unit` to `other`. An edge has a cell of its own in each column that it passes.
 */
export function layOut(edges) {
    const cells = new Map([...assignColumns(edges)].map(([name, column]) => [name, { column, near: [] }]));
    const routes = edges.map(({ unit, other }) => connect(cells.get(unit), cells.get(other)));
    let top = 0;
    for (const { unit } of edges) {
        if (cells.get(unit).row === undefined)
            top = assignRows(component(cells.get(unit)), top);
    }
    return { cells, routes };
}

/** A vertex's column is the length of the longest path to it. An edge that closes a cycle does not count. */
function assignColumns(edges) {
    const columns = new Map();
    const visit = name => {
        if (!columns.has(name)) {
            columns.set(name, -1);
            const sources = edges.filter(edge => edge.other === name).map(edge => visit(edge.unit));
            columns.set(name, Math.max(-1, ...sources) + 1);
        }
        return columns.get(name);
    };
    edges.forEach(edge => visit(edge.other));
    return columns;
}

function connect(first, last) {
    const route = [first];
    while (route.at(-1) !== last) {
        const previous = route.at(-1);
        const column = previous.column + Math.sign(last.column - first.column);
        const next = column === last.column ? last : { column, near: [] };
        previous.near.push(next);
        next.near.push(previous);
        route.push(next);
    }
    return route;
}

function component(start) {
    const found = new Set([start]);
    for (const cell of found)
        cell.near.forEach(next => found.add(next));
    return [...found];
}

/** Sort each column by the mean row of the left neighbours, and centre it. Return the next free row. */
function assignRows(cells, top) {
    const columns = [];
    for (const cell of cells)
        (columns[cell.column] ??= []).push(cell);
    const height = Math.max(...columns.map(column => column.length));
    const meanRow = cell => {
        const left = cell.near.filter(other => other.column < cell.column);
        return left.reduce((sum, other) => sum + other.row / left.length, 0);
    };
    for (const column of columns) {
        column.sort((one, other) => meanRow(one) - meanRow(other));
        column.forEach((cell, index) => { cell.row = top + (height - column.length) / 2 + index; });
    }
    return top + height;
}
