// The suppression list: search, paging, export, adding and removing.

import { actionButton } from "../actions.js";
import { NotFoundError, get, post } from "../api.js";
import { exportButton } from "../csv.js";
import { element, heading, link, note, pageURL, section, tabs } from "../elements.js";
import { capitalized, countOf, formatDate, formatTime } from "../format.js";
import { filterForm, valuesIn } from "../forms.js";
import { live } from "../live.js";
import { table } from "../table.js";

/**
 * @typedef {import("../forms.js").Values} Values
 * @typedef {{address: string, cause: string, reason: string, by: string, upstream?: string, at: string,
 *   until?: string}} Suppression
 * @typedef {{added: number, changed: number, removed: number, refused: {address: string, text: string}[]}} Change
 */

const FIELDS = [
  { name: "match", label: "Address contains" },
  { name: "cause", label: "Cause", options: ["", "bounce", "complaint", "hand"] },
  { name: "olderThan", label: "Older than", placeholder: "60d" },
];
const PAGE_SIZE = 50;
/** The API's largest page. */
const LARGEST_REQUEST = 10000;

/**
 * Without a count of all matches, a request is fast but may return a short page, so this repeats it.
 * @param {Values} filter
 * @param {string} after
 * @param {number} wanted
 */
async function list(filter, after, wanted) {
  /** @type {Suppression[]} */
  const rows = [];
  /** @type {string | undefined} */
  let next = after;
  while (next !== undefined && rows.length < wanted) {
    const limit = String(Math.min(LARGEST_REQUEST, wanted - rows.length));
    /** @type {{suppressions: Suppression[], next?: string}} */
    const page = await get("suppressions", { ...filter, after: next, limit, count: "false" });
    rows.push(...page.suppressions);
    next = page.next;
  }
  return { rows, next };
}

/** @param {Change} change */
function requireAllAccepted({ refused }) {
  const problems = refused.slice(0, 5).map(({ address, text }) => `${address}: ${text}`);
  if (refused.length > problems.length) problems.push(`and ${refused.length - problems.length} more`);
  if (problems.length > 0) throw new Error(problems.join("\n"));
}

/** @returns {import("../actions.js").Prompt} */
function addPrompt() {
  return {
    title: "Suppress addresses",
    fields: [
      {
        name: "addresses", label: "Addresses", type: "textarea", required: true,
        hint: "One on each line. Write a whole domain as @example.net.",
      },
      { name: "until", label: "Expires (optional)", hint: "A duration such as 30d, or a date." },
    ],
    confirm: "Suppress",
    async submit({ addresses = "", until, reason }) {
      const suppressions = addresses.split(/\s*\n\s*/).map(address => ({ address }));
      // The dry run keeps one mistyped line from leaving the list half added.
      requireAllAccepted(await post("suppressions", { suppressions, until, reason, dryRun: true }));
      /** @type {Change} */
      const { added, changed } = await post("suppressions", { suppressions, until, reason });
      const updates = changed > 0 ? ` and updated ${changed}` : "";
      return { text: `Added ${countOf(added, "address", "addresses")}${updates}.` };
    },
  };
}

/** @param {Suppression} entry */
function removeButton({ address }) {
  return actionButton("operate", "Remove", () => ({
    title: `Allow mail to ${address} again?`,
    confirm: "Remove",
    async submit({ reason }) {
      requireAllAccepted(await post("suppressions/remove", { suppressions: [{ address }], reason }));
      return { text: `Removed ${address}.` };
    },
  }), address);
}

/** @type {import("../table.js").Column<Suppression>[]} */
const COLUMNS = [
  { title: "Address", value: row => row.address },
  { title: "Cause", value: row => row.cause },
  { title: "Reason", layout: "text", value: row => row.reason },
  { title: "Added", layout: "nowrap", value: row => formatTime(row.at) },
  { title: "By", value: row => row.upstream ?? row.by },
  { title: "Expires", layout: "nowrap", value: row => row.until ? formatDate(row.until) : "never" },
  { title: "Actions", layout: "controls", value: removeButton },
];

/**
 * The entry that stops a recipient's mail, which may be that of the whole domain.
 * @param {string} recipient
 */
async function loadEntry(recipient) {
  const rows = await get(`suppressions/${encodeURIComponent(recipient)}`).then(entry => [entry], error => {
    if (error instanceof NotFoundError) return [];
    throw error;
  });
  return [section(heading(`The entry for ${recipient}`), table("suppressions", rows, COLUMNS, "Not suppressed now."))];
}

/**
 * @param {Values} filter
 * @param {string[]} cursors The `after` of each page up to this one, except the first.
 */
async function load(filter, cursors) {
  /** @type {[Awaited<ReturnType<list>>, {matched: number}]} */
  const [{ rows, next }, { matched: total }] = await Promise.all(
    [list(filter, cursors.at(-1) ?? "", PAGE_SIZE), get("suppressions", { limit: "1" })]);
  /** @type {(text: string, afters: string[]) => Node} */
  const pageLink = (text, afters) =>
    link(text, pageURL("suppressions", [...Object.entries(filter), ...afters.map(after => ["after", after])]));
  const exportRows = async () => (await list(filter, "", Infinity)).rows.map(
    ({ address, cause, reason, by, upstream, at, until }) => ({ address, cause, reason, by, upstream, at, until }));
  return [section(
    heading(`${countOf(total, "entry", "entries")} in all`,
      exportButton("suppressions", exportRows), actionButton("operate", "Add", addPrompt, "suppressions")),
    table("suppressions", rows, COLUMNS, total > 0 ? "No entry matches." : "No address is suppressed."),
    cursors.length === 0 && next === undefined ? null : element("nav", { class: "paging", "aria-label": "Paging" },
      cursors.length > 0 ? pageLink("Previous", cursors.slice(0, -1)) : null,
      note(`Page ${cursors.length + 1}`),
      next === undefined ? null : pageLink("Next", [...cursors, next])))];
}

/** @param {"suppressions" | "unsubscribes"} current */
export function blockListTabs(current) {
  return tabs("Show", ["suppressions", "unsubscribes"].map(page =>
    ({ text: capitalized(page), url: pageURL(page), isCurrent: page === current })));
}

/** @type {import("../elements.js").Page} */
export function suppressionsPage(parameters) {
  const filter = valuesIn(parameters, FIELDS), recipient = parameters.get("for");
  return [
    blockListTabs("suppressions"),
    section(filterForm("suppressions", FIELDS, filter, "Search")),
    live(() => recipient ? loadEntry(recipient) : load(filter, parameters.getAll("after"))),
  ];
}
