// Labelled form fields, and forms that put their values into the page's URL.

import { errorText } from "./api.js";
import { element, link, pageURL } from "./elements.js";
import { refreshRegions } from "./live.js";

/**
 * @typedef {object} Field
 * @property {string} name
 * @property {string} label
 * @property {"text" | "search" | "password" | "number" | "date" | "datetime-local" | "checkbox" | "textarea"} [type]
 * @property {string[]} [options] Makes it a menu. The empty option is shown as `placeholder`, or as "any".
 * @property {(option: string) => string} [optionText]
 * @property {() => Promise<string[]>} [choices] Loads more options for a menu, or suggestions for a text field.
 * @property {string} [value]
 * @property {string} [placeholder]
 * @property {string} [hint]
 * @property {string} [autocomplete]
 * @property {boolean} [required]
 */

/** @typedef {Record<string, string>} Values Lacks the fields that are empty. */

const MAXIMUM_CHOICES = 1000;

let suggestionLists = 0;

/**
 * @param {HTMLSelectElement | HTMLDataListElement} list
 * @param {() => Promise<string[]>} choices
 */
async function addChoices(list, choices) {
  try {
    const names = new Set(await choices());
    for (const option of list.options) names.delete(option.value);
    list.append(...[...names].slice(0, MAXIMUM_CHOICES).map(name => new Option(name, name)));
  } catch (error) {
    list.append(element("option", { disabled: "" }, errorText(error)));
  }
}

/**
 * Loads the suggestions only when the user turns to the field, because some take a scan of the history.
 * @param {HTMLElement} input
 * @param {() => Promise<string[]>} choices
 */
function suggestions(input, choices) {
  const list = element("datalist", { id: `suggestions-${++suggestionLists}` });
  input.setAttribute("list", list.id);
  input.onfocus = input.onpointerenter = () => {
    input.onfocus = input.onpointerenter = null;
    addChoices(list, choices);
  };
  return list;
}

/**
 * @param {Field} specification
 * @param {string} [id]
 */
export function field(specification, id) {
  const { name, label, type, value = "", placeholder, hint, autocomplete, required } = specification;
  const { options, optionText = String, choices } = specification;
  const common = { id, name, required: required ? "" : undefined };
  const text = { ...common, placeholder, autocomplete: autocomplete ?? "off", spellcheck: "false" };
  const small = hint ? element("small", {}, hint) : null;
  if (type === "checkbox") {
    const box = element("input", { ...common, type, checked: value ? "" : undefined });
    return element("label", { class: "checkbox" }, box, element("span", {}, label, small));
  }
  let control;
  if (options) {
    const all = value && !options.includes(value) ? [...options, value] : options;
    control = element("select", common, ...all.map(option =>
      element("option", { value: option, selected: option === value ? "" : undefined },
        option ? optionText(option) : placeholder ?? "any")));
    if (choices) addChoices(control, choices);
  } else if (type === "textarea") {
    control = element("textarea", { ...text, rows: "4" }, value);
  } else {
    control = element("input", { ...text, type, value, min: type === "number" ? "1" : undefined });
  }
  return element("label", {}, label, control, choices && !options ? suggestions(control, choices) : null, small);
}

/**
 * @param {HTMLFormElement} form
 * @returns {Values}
 */
export function formValues(form) {
  const entries = [...new FormData(form)].map(([name, value]) => [name, String(value).trim()]);
  return Object.fromEntries(entries.filter(([, value]) => value));
}

/**
 * Splits a list that is separated by commas or white space.
 * @param {string} [text]
 */
export function splitList(text = "") {
  return text.split(/[\s,]+/).filter(Boolean);
}

/**
 * The address in a pasted `Name <address>` or mailto: link. Other text is unchanged.
 * @param {string} text
 */
export function bareAddress(text) {
  const address = /^[^<>]+<([^<>]+@[^<>]+)>$/.exec(text)?.[1] ?? text;
  const linked = /^mailto:([^?]+)/i.exec(address)?.[1];
  return linked?.replace(/%[2-7][\da-f]/gi, decodeURIComponent) ?? address;
}

/**
 * The values of these fields in the page's URL.
 * @param {URLSearchParams} parameters
 * @param {Field[]} fields
 * @returns {Values}
 */
export function valuesIn(parameters, fields) {
  return Object.fromEntries([...parameters].filter(([name, value]) => value && fields.some(one => one.name === name)));
}

/**
 * A form that opens `page` with the entered values as its parameters.
 * @param {string} page
 * @param {Field[]} fields
 * @param {Values} values
 * @param {string} label The label of its button.
 * @param {Values} kept Other parameters of the page.
 */
export function filterForm(page, fields, values, label, kept = {}) {
  const form = element("form", { class: "filter", role: "search" }, ...filled(fields, values), submitButton(label));
  return navigating(form, page, kept);
}

/**
 * A `filterForm` with one large field. The others are folded away unless they have values.
 * @param {string} page
 * @param {Field[]} fields
 * @param {Values} values
 */
export function searchForm(page, [first, ...others], values) {
  const count = others.filter(({ name }) => values[name]).length;
  const form = element("form", { role: "search" },
    element("div", { class: "search" }, ...filled([first], values), submitButton("Search")),
    element("details", { id: "more-filters", open: count > 0 ? "" : undefined },
      element("summary", {}, count > 0 ? `More filters (${count} in use)` : "More filters"),
      element("div", { class: "filter" },
        ...filled(others, values), count > 0 ? link("Clear all", pageURL(page)) : null)));
  return navigating(form, page, {});
}

/**
 * @param {Field[]} fields
 * @param {Values} values
 */
function filled(fields, values) {
  return fields.map(one => field({ ...one, value: values[one.name] }, `filter-${one.name}`));
}

/** @param {string} label */
function submitButton(label) {
  return element("button", { id: "filter-submit", class: "primary" }, label);
}

/**
 * @param {HTMLFormElement} form
 * @param {string} page
 * @param {Values} kept
 */
function navigating(form, page, kept) {
  form.onsubmit = event => {
    event.preventDefault();
    const url = pageURL(page, { ...kept, ...formValues(form) });
    if (location.hash === url) refreshRegions();
    else location.hash = url;
  };
  return form;
}
