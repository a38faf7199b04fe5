// Labelled form fields, and forms that put their values into the page's URL.

import { element, pageURL } from "./elements.js";
import { refreshRegions } from "./live.js";

/**
 * @typedef {object} Field
 * @property {string} name
 * @property {string} label
 * @property {"text" | "password" | "number" | "date" | "checkbox" | "textarea"} [type]
 * @property {string[]} [options] Makes it a menu. The empty option is shown as `placeholder`, or as "any".
 * @property {string} [value]
 * @property {string} [placeholder]
 * @property {string} [hint]
 * @property {string} [autocomplete]
 * @property {boolean} [required]
 */

/** @typedef {Record<string, string>} Values Lacks the fields that are empty. */

/**
 * @param {Field} specification
 * @param {string} [id]
 */
export function field({ name, label, type, options, value = "", placeholder, hint, autocomplete, required }, id) {
  const common = { id, name, required: required ? "" : undefined };
  const text = { ...common, placeholder, autocomplete: autocomplete ?? "off", spellcheck: "false" };
  const small = hint ? element("small", {}, hint) : null;
  if (type === "checkbox") {
    const box = element("input", { ...common, type, checked: value ? "" : undefined });
    return element("label", { class: "checkbox" }, box, element("span", {}, label, small));
  }
  let control;
  if (options) {
    control = element("select", common, ...options.map(option =>
      element("option", { value: option, selected: option === value ? "" : undefined },
        option || (placeholder ?? "any"))));
  } else if (type === "textarea") {
    control = element("textarea", { ...text, rows: "4" }, value);
  } else {
    control = element("input", { ...text, type, value, min: type === "number" ? "1" : undefined });
  }
  return element("label", {}, label, control, small);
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
  const form = element("form", { class: "filter", role: "search" },
    ...fields.map(one => field({ ...one, value: values[one.name] }, `filter-${one.name}`)),
    element("button", { id: "filter-submit", class: "primary" }, label));
  form.onsubmit = event => {
    event.preventDefault();
    const url = pageURL(page, { ...kept, ...formValues(form) });
    if (location.hash === url) refreshRegions();
    else location.hash = url;
  };
  return form;
}
