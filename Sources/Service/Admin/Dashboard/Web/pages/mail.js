// Searches the message history.

import { get } from "../api.js";
import { exportButton } from "../csv.js";
import { badge, heading, incompleteWarning, link, messageURL, note, pageURL, section, warning } from "../elements.js";
import { permitted, SELECTION, usualAges } from "../filters.js";
import { formatCount, formatDate, formatDuration, formatSender, formatTime } from "../format.js";
import { bareAddress, searchForm, valuesIn } from "../forms.js";
import { live } from "../live.js";
import { historyWord } from "../states.js";
import { table } from "../table.js";
import { refusalSection } from "./sender.js";

/**
 * @typedef {{id: string, accepted: string, state: string, complained: boolean, opens?: number, clicks?: number,
 *   unsubscribed?: boolean, delaySeconds: number, sender: string, recipient: string, subject?: string, user?: string,
 *   confirmed?: string, resentFrom?: string[], uncertain?: string,
 *   upstream?: string, queueId?: string, messageId: string, code?: number, reply?: string}} MailRecord
 * @typedef {{mail: MailRecord[], since?: string, endedAt?: string, silent: string[], damaged?: string[],
 *   completeUpTo?: string,
 *   refused?: import("./sender.js").Refusal[], notes?: string[]}} Results
 */

/** @type {import("../forms.js").Field[]} */
const FIELDS = [
  { name: "text", label: "Address, part of one, or any ID", type: "search", placeholder: "ann@example.net" },
  {
    name: "state", label: "State", optionText: historyWord,
    options: ["", "delivered", "deferred", "waiting", "held", "bounced", "expired", "suppressed", "cancelled",
      "refused"],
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

/** @param {MailRecord} row */
function outcomeText(row) {
  const events = [row.confirmed && "confirmed", row.resentFrom && "resent", row.complained && "complained",
    row.opens && "opened", row.clicks && "clicked", row.unsubscribed && "unsubscribed", row.uncertain && "uncertain"];
  const delay = row.state === "waiting" ? null : `after ${formatDuration(row.delaySeconds)}`;
  const way = [row.upstream && `via ${row.upstream}`, delay].filter(Boolean).join(" ");
  const reply = [row.code, row.reply].filter(Boolean).join(" ");
  // The end may be cut off, and the reply matters most for a failure.
  return [...events, ...(row.state === "delivered" ? [way, reply] : [reply, way])].filter(Boolean).join(" · ");
}

/** @param {Record<string, string>} filter */
async function exportRows(filter) {
  /** @type {Results} */
  const { mail, endedAt, completeUpTo } = await get("mail", { ...filter, limit: String(EXPORTED) });
  if (completeUpTo) throw new Error("The history is catching up, so the export would be incomplete. Try again later.");
  if (mail.length === EXPORTED || endedAt) {
    throw new Error(`Too much mail to export: narrow the search to fewer than ${formatCount(EXPORTED)} recipients.`);
  }
  return mail.map(row => ({
    accepted: row.accepted, id: row.id, state: row.state, sender: row.sender, recipient: row.recipient,
    subject: row.subject, user: row.user, upstream: row.upstream, code: row.code, reply: row.reply,
    delaySeconds: row.delaySeconds, messageId: row.messageId, queueId: row.queueId, uncertain: row.uncertain,
  }));
}

/** @param {Record<string, string>} filter */
async function results(filter) {
  /** @type {Results} */
  const found = await get("mail", { ...filter, limit: String(SHOWN) });
  const { mail, since, endedAt } = found;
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
        { title: "State", layout: "nowrap", value: row => badge(historyWord(row.state)) },
        { title: "To", layout: "line", value: row => link(row.recipient, messageURL(row.id)) },
        ...(mail.some(row => row.subject) ? [subject] : []),
        { title: "From", layout: "line", value: row => formatSender(row.sender) },
        { title: "Result", layout: "line", value: outcomeText },
      ], found.completeUpTo ? "No matches so far."
        : since ? `No matches. The history begins on ${formatDate(since)}.` : "The history is empty."),
      mail.length > 0 && !mail.some(row => row.subject)
        ? note("Subjects appear here if the setting history.subjects is on.") : null,
      mail.length === SHOWN ? note(`These are the newest ${SHOWN}. The export has more.`) : null),
    found.refused || filter.state === "refused" ? refusalSection(found.refused) : null,
  ];
}

/** @type {import("../elements.js").Page} */
export function mailPage(parameters) {
  const filter = valuesIn(parameters, FIELDS);
  for (const name of ["text", "to", "from"]) {
    if (/^mailto:/i.test(filter[name] ?? "")) filter[name] = bareAddress(filter[name]);
  }
  return [section(searchForm("mail", permitted(FIELDS), filter)), live(() => results(filter))];
}
