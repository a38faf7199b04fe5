// Tables. One that does not fit is stacked: each row becomes a list of labelled values.

import { element, note, wrappable } from "./elements.js";

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => import("./elements.js").Child | undefined} value
 * @property {"number" | "nowrap" | "text" | "line" | "controls"} [layout] Sentences are "text". A "line" is cut off
 *   instead of wrapped, and has its whole text as a tooltip. "controls" hides the title.
 */

/** Stacks the tables that are wider than their sections, and only those. CSS alone cannot tell which they are. */
export function fitTables() {
  for (const wrapper of /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll(".table"))) {
    // The page would scroll if it became shorter during the measurement.
    wrapper.style.minHeight = `${wrapper.offsetHeight}px`;
    wrapper.removeAttribute("data-stacked");
    wrapper.toggleAttribute("data-stacked", wrapper.scrollWidth > wrapper.clientWidth);
    wrapper.style.minHeight = "";
  }
}

addEventListener("resize", fitTables);

/**
 * @param {import("./elements.js").Child} value
 * @param {string} [layout]
 */
function cellContent(value, layout) {
  if (!value) return null;
  if (layout !== "line") return element("div", {}, wrappable(value));
  return element("div", { title: typeof value === "string" ? value : value.textContent ?? "" }, value);
}

/**
 * Leaves out a column of controls that has none, as for a read-only user.
 * @template Row
 * @param {string} id
 * @param {Row[]} rows
 * @param {Column<Row>[]} columns
 */
export function table(id, rows, columns, emptyText = "None.") {
  if (rows.length === 0) return element("div", { id }, note(emptyText));
  const shown = columns
    .map(column => ({ ...column, values: rows.map(row => column.value(row) || null) }))
    .filter(({ layout, values }) => layout !== "controls" || values.some(Boolean));
  const headers = shown.map(({ title, layout }) =>
    element("th", { scope: "col", class: layout }, element("span", {}, title)));
  const body = rows.map((_, index) => element("tr", {}, ...shown.map(({ title, layout, values }) =>
    element("td", { class: layout, "data-label": title }, cellContent(values[index], layout)))));
  return element("div", { id, class: "table" },
    element("table", {}, element("thead", {}, element("tr", {}, ...headers)), element("tbody", {}, ...body)));
}
