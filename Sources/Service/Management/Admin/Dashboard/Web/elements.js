// Builds elements.
//
// Addresses, subjects, replies and reasons are untrusted. They only ever become text nodes or attribute values;
// only content/preview.js parses HTML.

import { countOf, formatTime } from "./format.js";

/**
 * @typedef {Node | string | null} Child Null is skipped.
 * @typedef {"good" | "warn" | "bad" | "muted"} Tone A CSS class that sets the colour.
 * @typedef {(parameters: URLSearchParams, id: string) => Child[]} Page
 */

/** @type {Record<string, Tone | undefined>} */
const STATE_TONES = {
  up: "good", serving: "good", delivered: "good", active: "good",
  down: "bad", stalled: "bad", refusing: "bad", blocked: "bad", bounced: "bad", expired: "bad", failing: "bad",
  ejected: "bad",
  pending: "muted", due: "muted", sending: "muted", scheduled: "muted", cancelled: "muted", suppressed: "muted",
};

/**
 * Returns an element of index.html.
 * @param {string} id
 */
export function byId(id) {
  const found = document.getElementById(id);
  if (!found) throw new Error(`The page has no element #${id}.`);
  return found;
}

/**
 * @param {Element} parent
 * @param {Child[]} children
 */
export function setChildren(parent, children) {
  parent.replaceChildren(...children.flatMap(child => child ?? []));
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string | undefined>} attributes Undefined values are skipped.
 * @param {Child[]} children
 */
export function element(tag, attributes, ...children) {
  const result = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== undefined) result.setAttribute(name, value);
  }
  setChildren(result, children);
  return result;
}

/** @param {Child[]} children */
export function section(...children) {
  return element("section", {}, ...children);
}

/**
 * Sections side by side, where there is room.
 * @param {Child[]} sections
 */
export function columns(...sections) {
  return element("div", { class: "columns" }, ...sections);
}

/**
 * @param {string} title
 * @param {Child[]} tools Buttons and links beside the title.
 */
export function heading(title, ...tools) {
  return element("div", { class: "heading" }, element("h2", {}, title), buttons(...tools));
}

/** @param {Child[]} children */
export function buttons(...children) {
  return element("div", { class: "buttons" }, ...children);
}

/** @param {Child[]} children */
export function note(...children) {
  return element("p", { class: "muted" }, ...children);
}

/** @param {string} text */
export function warning(text) {
  return element("p", { class: "banner warn" }, text);
}

/** @param {number} count */
export function uncheckedText(count) {
  return `${countOf(count, "message")} not selected, because the subject is not recorded or the journal cannot be read`;
}

/** @param {{silent: string[], damaged?: string[], completeUpTo?: string, unchecked?: number}} response */
export function incompleteWarning({ silent, damaged = [], completeUpTo, unchecked }) {
  const reasons = [];
  if (unchecked) reasons.push(uncheckedText(unchecked));
  if (silent.length > 0) reasons.push(`no response from ${silent.join(", ")}`);
  if (damaged.length > 0) reasons.push(`the history of ${damaged.join(", ")} is damaged`);
  if (completeUpTo) reasons.push(`the history is complete only up to ${formatTime(completeUpTo)}`);
  return reasons.length > 0 ? warning(`This may be incomplete: ${reasons.join("; ")}.`) : null;
}

/**
 * Links to the first and the next page of a listing that has the parameter `before`.
 * @param {string} page
 * @param {Record<string, string>} filter
 * @param {string | null} before
 * @param {string} [next]
 */
export function pagingLinks(page, filter, before, next) {
  return before || next ? element("nav", { class: "paging", "aria-label": "Paging" },
    before ? link("Newest", pageURL(page, filter)) : null,
    next ? link("Older", pageURL(page, { ...filter, before: next })) : null) : null;
}

/**
 * @param {string} label
 * @param {() => void} onClick
 * @param {Record<string, string | undefined>} attributes
 */
export function button(label, onClick, attributes = {}) {
  const result = element("button", { type: "button", ...attributes }, label);
  result.onclick = onClick;
  return result;
}

/**
 * @param {string} page
 * @param {Record<string, string> | string[][]} parameters
 */
export function pageURL(page, parameters = {}) {
  const query = new URLSearchParams(parameters).toString();
  return query ? `#${page}?${query}` : `#${page}`;
}

/**
 * @param {string} text
 * @param {string} url A result of `pageURL`.
 */
export function link(text, url) {
  return element("a", { href: url }, text);
}

/** @param {string} id */
export function messageURL(id) {
  return `#message/${encodeURIComponent(id)}`;
}

/**
 * @param {string} name
 * @param {BlobPart[]} content
 */
export function saveFile(name, content) {
  // With its real type, a browser might open an HTML attachment in the dashboard's origin.
  const url = URL.createObjectURL(new Blob(content, { type: "application/octet-stream" }));
  element("a", { href: url, download: name }).click();
  URL.revokeObjectURL(url);
}

/**
 * Lets long addresses, host names and URLs wrap before their punctuation, so that they do not widen a table. IDs are
 * set in fixed-width type, where they fit a column whatever their letters.
 * @param {Child} child
 */
export function wrappable(child) {
  if (typeof child !== "string" || !/\S{26}/.test(child)) return child;
  const textsAndIDs = child.split(/\b([0-7][0-9A-Z]{25})\b/);
  return element("span", {},
    ...textsAndIDs.flatMap((text, index) => index % 2 ? [element("code", {}, text)] : withBreaks(text)));
}

/** @param {string} text */
function withBreaks(text) {
  const parts = text.split(/(?=[@.]|(?<![:/])\/)/).flatMap(part => part.match(/\s*\S{1,32}\s*|\s+/gu) ?? []);
  return parts.flatMap(part => [part, element("wbr", {})]);
}

/**
 * A value with a second line in small type.
 * @param {Child} value
 * @param {string} [detail]
 */
export function withDetail(value, detail) {
  return element("div", {}, wrappable(value), detail ? element("small", {}, wrappable(detail)) : null);
}

/** @param {string} state The state of a node, upstream, message or webhook. */
export function badge(state, tone = STATE_TONES[state] ?? "warn") {
  return element("span", { class: `badge ${tone}` }, state);
}

/** @param {{state: string, untested?: string[]}} upstream */
export function upstreamState({ state, untested = [] }) {
  if (state === "up" && untested.includes("connection")) return badge("untested");
  return withDetail(badge(state), state === "up" && untested.length > 0 ? `untested: ${untested.join(", ")}` : "");
}

/**
 * @param {number} fraction
 * @param {string} label
 */
export function meter(fraction, label) {
  return element("meter", { value: String(fraction), "aria-label": label });
}

/**
 * Key figures in large type.
 * @param {Record<string, Child>} values Keyed by label.
 */
export function figures(values) {
  const items = Object.entries(values).map(([label, value]) =>
    element("div", {}, element("dt", {}, label), element("dd", {}, value)));
  return element("dl", { class: "figures" }, ...items);
}

/** @param {Record<string, Child | undefined>} values Keyed by label. Empty values are skipped. */
export function properties(values) {
  const items = Object.entries(values).flatMap(([label, value]) =>
    value ? [element("dt", {}, label), element("dd", {}, wrappable(value))] : []);
  return element("dl", { class: "properties" }, ...items);
}

/**
 * Links to variants of the current page.
 * @param {string} label
 * @param {{text: string, url: string, isCurrent: boolean}[]} choices
 */
export function tabs(label, choices) {
  const links = choices.map(({ text, url, isCurrent }) => element("a", {
    id: `tab-${label}-${text}`.replaceAll(" ", "-"), href: url, "aria-current": isCurrent ? "true" : undefined,
  }, text));
  return element("nav", { class: "tabs", "aria-label": label }, element("span", { class: "muted" }, label), ...links);
}

/**
 * @param {"health" | "notice"} id
 * @param {string} text
 * @param {Tone} [tone]
 */
export function setStatusLine(id, text, tone) {
  const line = byId(id);
  // Screen readers announce every replacement of the text.
  if (line.textContent !== text) line.textContent = text;
  line.className = tone ?? "";
}

/**
 * Shows the result of the user's last action.
 * @param {string} text
 * @param {Tone} [tone]
 */
export function notify(text, tone) {
  setStatusLine("notice", text, tone);
  if (text) byId("notice").scrollIntoView({ block: "nearest" });
}
