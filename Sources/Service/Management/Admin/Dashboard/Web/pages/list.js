// One list: its saved segments, and the preview of a segment or a filter.

import { get, hasRole } from "../api.js";
import { heading, link, note, pageURL, section } from "../elements.js";
import { countOf, formatCount, formatDate } from "../format.js";
import { filterForm, valuesIn } from "../forms.js";
import { live } from "../live.js";
import { table } from "../table.js";

/** @typedef {{email: string, attributes: Record<string, string>, opened?: string, clicked?: string}} Contact */

const FIELDS = [{ name: "segment", label: "Segment or filter", placeholder: 'country = "DE" and clicked within 90d' }];

/**
 * @param {string} name
 * @param {string} key
 */
async function loadSegments(name, key) {
  /** @type {import("./broadcasts.js").List} */
  const list = await get(`lists/${encodeURIComponent(name)}`, { key });
  return [section(
    heading(`${list.name}: ${countOf(list.contacts, "contact")}`),
    table("segments", list.segments, [
      { title: "Segment", value: row => link(row.name, pageURL("list", { name, key, segment: row.name })) },
      { title: "Filter", layout: "text", value: row => row.filter },
    ], "It has no saved segments."))];
}

/**
 * @param {string} name
 * @param {Record<string, string>} query
 */
async function loadPreview(name, query) {
  /** @type {{matched: number, unsubscribed: number, sample: Contact[]}} */
  const { matched, unsubscribed, sample } = await get(`lists/${encodeURIComponent(name)}/preview`, query);
  return [section(
    heading(`${countOf(matched, "match", "matches")}, ${formatCount(unsubscribed)} of them unsubscribed`),
    table("sample", sample, [
      { title: "Sample", value: row => row.email },
      {
        title: "Attributes",
        layout: "text",
        value: row => Object.entries(row.attributes).sort().map(pair => pair.join(": ")).join(", "),
      },
      { title: "Last open", layout: "nowrap", value: row => row.opened && formatDate(row.opened) },
      { title: "Last click", layout: "nowrap", value: row => row.clicked && formatDate(row.clicked) },
    ]))];
}

/** @type {import("../elements.js").Page} */
export function listPage(parameters) {
  const name = parameters.get("name") ?? "", key = parameters.get("key") ?? "";
  const segments = live(() => loadSegments(name, key), 10);
  if (!hasRole("operate")) return [segments, note("Seeing contacts needs the role operate.")];
  const filter = valuesIn(parameters, FIELDS);
  return [
    segments,
    section(filterForm("list", FIELDS, filter, "Preview", { name, key })),
    live(() => loadPreview(name, { key, ...filter, limit: "20" })),
  ];
}
