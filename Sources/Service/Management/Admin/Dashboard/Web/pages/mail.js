// Searches the message history.

import { get } from "../api.js";
import { exportButton } from "../csv.js";
import {
  badge, element, heading, incompleteWarning, link, messageURL, note, pageURL, pagingLinks, section, warning,
} from "../elements.js";
import { permitted, SELECTION, usualAges } from "../filters.js";
import { formatDate, formatDuration, formatSender, formatTime } from "../format.js";
import { bareAddress, searchForm, valuesIn } from "../forms.js";
import { live } from "../live.js";
import { historyWord, rowWord } from "../states.js";
import { table } from "../table.js";
import { moreRefusals, refusalSection } from "./sender.js";

/**
 * @typedef {{id: string, accepted: string, state: string, complained: boolean, opens?: number, clicks?: number,
 *   unsubscribed?: boolean, delaySeconds: number, sender: string, recipient: string, subject?: string, user?: string,
 *   confirmed?: string, resentFrom?: string[], uncertain?: string, delayed?: string, delayedReply?: string,
 *   upstream?: string, queueId?: string, messageId: string, code?: number, reply?: string}} MailRecord
 * @typedef {{mail: MailRecord[], since?: string, endedAt?: string, silent: string[], damaged?: string[],
 *   completeUpTo?: string, next?: string, moreRefused?: boolean,
 *   refused?: import("./sender.js").Refusal[], notes?: string[]}} Results
 */

/** @type {import("../forms.js").Field[]} */
const FIELDS = [
  { name: "text", label: "Address, part of one, or any ID", type: "search", placeholder: "ann@example.net" },
  {
    name: "state", label: "State", optionText: historyWord,
    options: ["", "delivered", "delayed", "deferred", "waiting", "held", "bounced", "expired", "suppressed",
      "cancelled", "refused"],
  },
  ...SELECTION,
  { name: "until", label: "Until", placeholder: "2h, or a date", choices: usualAges },
  { name: "reply", label: "Reply contains" },
  { name: "messageId", label: "Message-ID" },
  { name: "queueId", label: "Upstream's queue ID" },
  { name: "uncertain", label: "May have arrived twice", type: "checkbox" },
];
const SHOWN = 100;
/** The API's largest page. */
const EXPORTED = 10000;

/**
 * The last thing that an upstream said about the recipient.
 * @param {MailRecord} row
 */
export function lastReply({ delayed, delayedReply, upstream, code, reply }) {
  if (!delayed) return [code, reply].filter(Boolean).join(" ");
  const text = `${upstream} accepted it, and reported a delay at ${formatTime(delayed)}`;
  return delayedReply ? `${text}: ${delayedReply}` : text;
}

/** @param {MailRecord} row */
function outcome(row) {
  const events = [row.confirmed && "confirmed", row.resentFrom && "resent", row.complained && "complained",
    row.opens && "opened", row.clicks && "clicked", row.unsubscribed && "unsubscribed", row.uncertain && "uncertain"];
  const delay = row.state === "waiting" ? null : `after ${formatDuration(row.delaySeconds)}`;
  const way = row.delayed ? null : [row.upstream && `via ${row.upstream}`, delay].filter(Boolean).join(" ");
  const joined = (/** @type {unknown[]} */ ...parts) => [...events, ...parts].filter(Boolean).join(" · ");
  // Only the reply to a successful delivery may be cut off.
  return rowWord(row) === "delivered" ? joined(way, lastReply(row))
    : element("span", { class: "whole" }, joined(lastReply(row), way));
}

/** @param {Record<string, string>} filter */
async function allMail(filter) {
  /** @type {MailRecord[][]} */
  const pages = [];
  /** @type {string | undefined} */
  let before;
  do {
    /** @type {Results} */
    const page = await get("mail", { ...filter, ...(before ? { before } : {}), limit: String(EXPORTED) });
    if (page.completeUpTo) throw new Error("The history is not complete, so the export would not be. Try again later.");
    if (page.endedAt) throw new Error("The search timed out. Narrow it, or export with: baton find --all --csv");
    pages.push(page.mail);
    before = page.next;
  } while (before);
  return pages.flat();
}

/** @param {Record<string, string>} filter */
async function exportRows(filter) {
  return (await allMail(filter)).map(row => ({
    accepted: row.accepted, id: row.id, state: row.state, sender: row.sender, recipient: row.recipient,
    subject: row.subject, user: row.user, upstream: row.upstream, code: row.code, reply: row.reply,
    delaySeconds: row.delaySeconds, messageId: row.messageId, queueId: row.queueId, uncertain: row.uncertain,
    delayed: row.delayed, delayedReply: row.delayedReply,
  }));
}

/**
 * @param {Record<string, string>} filter
 * @param {string | null} before
 */
async function results(filter, before) {
  /** @type {Results} */
  const found = await get("mail", { ...filter, ...(before ? { before } : {}), limit: String(SHOWN) });
  const { mail, since, endedAt } = found;
  const paging = pagingLinks("mail", filter, before, found.next);
  /** @type {import("../table.js").Column<MailRecord>} */
  const subject = { title: "Subject", layout: "line", value: row => row.subject };
  return [
    incompleteWarning(found),
    endedAt ? warning(`The search timed out. It went back to ${formatTime(endedAt)}.`) : null,
    ...(found.notes ?? []).map(warning),
    mail.length > 0 && found.refused?.length
      ? note("Some mail was ", link("refused", pageURL("mail", { ...filter, state: "refused" })), ".") : null,
    filter.state === "refused" || mail.length === 0 && found.refused?.length ? null : section(
      heading("Recipients, newest first", exportButton("mail", () => exportRows(filter))),
      table("results", mail, [
        { title: "Time", layout: "nowrap", value: row => formatTime(row.accepted) },
        { title: "State", layout: "nowrap", value: row => badge(rowWord(row)) },
        { title: "To", layout: "line", value: row => link(row.recipient, messageURL(row.id)) },
        ...(mail.some(row => row.subject) ? [subject] : []),
        { title: "From", layout: "line", value: row => formatSender(row.sender) },
        { title: "Result", layout: "line", value: outcome },
      ], found.completeUpTo ? "No matches so far."
        : since ? `No matches. The history begins on ${formatDate(since)}.` : "The history is empty."),
      mail.length > 0 && !mail.some(row => row.subject)
        ? note("Subjects appear here if the setting history.subjects is on.") : null,
      paging),
    filter.state === "refused" ? refusalSection(found.refused, paging)
      : found.refused ? refusalSection(found.refused, moreRefusals(found, filter)) : null,
  ];
}

/** @type {import("../elements.js").Page} */
export function mailPage(parameters) {
  const filter = valuesIn(parameters, FIELDS), before = parameters.get("before");
  for (const name of ["text", "to", "from"]) {
    if (/^mailto:/i.test(filter[name] ?? "")) filter[name] = bareAddress(filter[name]);
  }
  return [section(searchForm("mail", permitted(FIELDS), filter)), live(() => results(filter, before))];
}
