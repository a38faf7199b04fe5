// Updates the document in place, so that a refresh keeps the focus, selected text and scroll positions.

import { Chart } from "./chart.js";

/** Elements that differ in one of these are replaced, so that a focused button never gets another target. */
const IDENTITY = ["id", "href", "aria-label"];

/**
 * Makes the children of `target` equal to those of `source`, which it consumes.
 * @param {Element} target
 * @param {Element} source
 */
export function patchChildren(target, source) {
  const current = [...target.childNodes];
  const wanted = [...source.childNodes];
  wanted.forEach((node, index) => index < current.length ? patch(current[index], node) : target.append(node));
  for (const surplus of current.slice(wanted.length)) surplus.remove();
}

/**
 * @param {ChildNode} target
 * @param {ChildNode} source
 */
function patch(target, source) {
  if (target instanceof Text && source instanceof Text) {
    if (target.data !== source.data) target.data = source.data;
  } else if (target instanceof Chart && source instanceof Chart) {
    target.show(source.data);
  } else if (target instanceof HTMLElement && source instanceof HTMLElement && isSameElement(target, source)) {
    patchElement(target, source);
  } else {
    target.replaceWith(source);
  }
}

/**
 * @param {HTMLElement} target
 * @param {HTMLElement} source
 */
function isSameElement(target, source) {
  return target.tagName === source.tagName
    && IDENTITY.every(name => target.getAttribute(name) === source.getAttribute(name));
}

/**
 * @param {HTMLElement} target
 * @param {HTMLElement} source
 */
function patchElement(target, source) {
  for (const name of target.getAttributeNames()) {
    // `fitTables` manages that one.
    if (!source.hasAttribute(name) && name !== "data-stacked") target.removeAttribute(name);
  }
  for (const { name, value } of source.attributes) {
    if (target.getAttribute(name) !== value) target.setAttribute(name, value);
  }
  target.onclick = source.onclick;
  if (target instanceof HTMLInputElement && source instanceof HTMLInputElement) target.checked = source.checked;
  patchChildren(target, source);
}
