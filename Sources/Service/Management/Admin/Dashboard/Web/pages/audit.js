// The audit log.

import { get } from "../api.js";
import { exportButton } from "../csv.js";
import { heading, incompleteWarning, pagingLinks, section } from "../elements.js";
import { formatCount, formatTime } from "../format.js";
import { filterForm, valuesIn } from "../forms.js";
import { live } from "../live.js";
import { table } from "../table.js";

/**
 * @typedef {{id: string, time: string, by: string, from: string, node: string, action: string, count?: number,
 *   subject: string, reason: string}} AuditEntry
 * @typedef {{entries: AuditEntry[], silent: string[], next?: string}} AuditPage
 */

const FIELDS = [
  { name: "text", label: "Contains" },
  { name: "by", label: "User" },
  { name: "since", label: "Since", placeholder: "7d, or a date" },
];
const PAGE_SIZE = 100;

/** @param {import("../forms.js").Values} filter */
async function exportRows(filter) {
  /** @type {AuditEntry[][]} */
  const pages = [];
  /** @type {string | undefined} */
  let before;
  do {
    /** @type {AuditPage} */
    const page = await get("audit", { ...filter, ...(before ? { before } : {}), limit: "10000" });
    pages.push(page.entries);
    before = page.next;
  } while (before);
  return pages.flat().map(({ id, time, by, from, node, action, subject, count, reason }) =>
    ({ id, time, by, from, node, action, subject, count, reason }));
}

/**
 * @param {import("../forms.js").Values} filter
 * @param {string | null} before
 */
async function load(filter, before) {
  /** @type {AuditPage} */
  const found = await get("audit", { ...filter, ...(before ? { before } : {}), limit: String(PAGE_SIZE) });
  return [
    incompleteWarning(found),
    section(
      heading("Entries, newest first", exportButton("audit", () => exportRows(filter))),
      table("entries", found.entries, [
        { title: "Time", layout: "nowrap", value: row => formatTime(row.time) },
        { title: "User", value: row => row.by },
        { title: "Source", value: row => row.from },
        { title: "Action", layout: "nowrap", value: row => row.action },
        { title: "Count", layout: "number", value: row => row.count === undefined ? null : formatCount(row.count) },
        { title: "Target", layout: "text", value: row => row.subject },
        { title: "Reason", layout: "text", value: row => row.reason },
      ]),
      pagingLinks("changes", filter, before, found.next)),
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
