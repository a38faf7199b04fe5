// The audit log.

import { get } from "../api.js";
import { element, heading, incompleteWarning, link, pageURL, section } from "../elements.js";
import { formatCount, formatTime } from "../format.js";
import { filterForm, valuesIn } from "../forms.js";
import { live } from "../live.js";
import { table } from "../table.js";

/**
 * @typedef {{id: string, time: string, by: string, from: string, action: string, count?: number, subject: string,
 *   reason: string}} AuditEntry
 */

const FIELDS = [
  { name: "text", label: "Contains" },
  { name: "by", label: "User" },
  { name: "since", label: "Since", placeholder: "7d, or a date" },
];
const PAGE_SIZE = 100;

/**
 * @param {import("../forms.js").Values} filter
 * @param {string | null} before
 */
async function load(filter, before) {
  /** @type {{entries: AuditEntry[], silent: string[]}} */
  const found = await get("audit", { ...filter, ...(before ? { before } : {}), limit: String(PAGE_SIZE) });
  const last = found.entries[PAGE_SIZE - 1];
  return [
    incompleteWarning(found),
    section(
      heading("Entries, newest first"),
      table("entries", found.entries, [
        { title: "Time", layout: "nowrap", value: row => formatTime(row.time) },
        { title: "User", value: row => row.by },
        { title: "Source", value: row => row.from },
        { title: "Action", layout: "nowrap", value: row => row.action },
        { title: "Count", layout: "number", value: row => row.count === undefined ? null : formatCount(row.count) },
        { title: "Target", layout: "text", value: row => row.subject },
        { title: "Reason", layout: "text", value: row => row.reason },
      ]),
      before || last ? element("nav", { class: "paging", "aria-label": "Paging" },
        before ? link("Newest", pageURL("changes", filter)) : null,
        last ? link("Older", pageURL("changes", { ...filter, before: last.id })) : null) : null),
  ];
}

/** @type {import("../elements.js").Page} */
export function auditPage(parameters) {
  const filter = valuesIn(parameters, FIELDS);
  return [
    section(filterForm("changes", FIELDS, filter, "Search")),
    live(() => load(filter, parameters.get("before")), 10),
  ];
}
