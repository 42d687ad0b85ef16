// SPDX-License-Identifier: LGPL-2.1-or-later
// Describes elements as plain objects, and makes the document match such a description.
//
// Elements are changed in place, so a live update keeps the keyboard focus, the selection and the scroll
// position. Strings always become text nodes: no text from the cluster is parsed as HTML.

const SVG = "http://www.w3.org/2000/svg";
const TEXT = "#text";

/** The description from which each node of the document was last updated. */
const described = new WeakMap();

/**
 * Describe an element. An attribute is left out if it is false or undefined, and "on..." is a handler.
 * The attribute "key" identifies an element among its siblings. Children may be in nested arrays.
 */
export function h(tag, { key, ...attributes } = {}, ...children) {
    return { tag, key, attributes, children };
}

/** Make the children of `parent` match the descriptions. False, null and "" only occupy a position. */
export function render(parent, ...children) {
    const wanted = new Map();
    children.flat(Infinity).forEach((child, position) => {
        if (child || child === 0) {
            const one = typeof child === "object" ? child : { tag: TEXT, text: String(child) };
            wanted.set(`${one.tag} ${one.key ?? `#${position}`}`, one);
        }
    });
    const present = new Map([...parent.childNodes].map(node => [described.get(node)?.id, node]));
    for (const [id, node] of present) {
        if (!wanted.has(id))
            node.remove();
    }
    let next = parent.firstChild;
    for (const [id, one] of wanted) {
        const node = present.get(id) ?? create(parent, one.tag);
        update(node, { ...one, id });
        if (node === next)
            next = node.nextSibling;
        else
            parent.insertBefore(node, next);
    }
}

function create(parent, tag) {
    if (tag === TEXT)
        return document.createTextNode("");
    return document.createElementNS(tag === "svg" ? SVG : parent.namespaceURI, tag);
}

function update(node, one) {
    const old = described.get(node)?.attributes ?? {};
    described.set(node, one);
    if (one.tag === TEXT) {
        if (node.data !== one.text)
            node.data = one.text;
        return;
    }
    for (const name of Object.keys({ ...old, ...one.attributes })) {
        const value = one.attributes[name] ?? false;
        if (name.startsWith("on"))
            node[name] = value || null;
        else if (value === false)
            node.removeAttribute(name);
        else if (value !== old[name])
            node.setAttribute(name, value);
    }
    render(node, one.children);
    // Once the user has changed a control, it ignores the attribute "value". The address, which has
    // the value, may lag behind a user who is typing.
    const { value = node.value } = one.attributes;
    if (value !== node.value && node !== document.activeElement)
        node.value = value;
}
