// One message: its state, its content, its history and its SMTP transcripts.

import { actionButton } from "../actions.js";
import { get, hasRole } from "../api.js";
import { contentSection } from "../content/viewer.js";
import {
  badge, buttons, element, heading, incompleteWarning, link, note, pageURL, properties, section,
} from "../elements.js";
import {
  capitalized, formatCount, formatRecipients, formatSender, formatSize, formatTime, localizeTimes,
} from "../format.js";
import { live } from "../live.js";
import { queueActionPrompt } from "../queue-actions.js";
import { queueWord, rowWord } from "../states.js";
import { stopList } from "../stops.js";
import { lastReply } from "./mail.js";

/**
 * @typedef {{id: string, accepted: string, sender: string, recipients: string[], bytes: number, messageId: string,
 *   delivered: number, takeovers: number, uncertain: boolean, labels?: string[], delayed?: number,
 *   fromHistory?: boolean, message?: import("./queue.js").QueuedMessage,
 *   silent: string[], events: {time: string, node: string, text: string, mark?: string}[]}} Trace
 * @typedef {{node: string, upstream: string, remote: string, attempt: number,
 *   lines: {from: string, text: string}[]}} Transaction
 */

/** @type {Record<string, string | undefined>} */
const EVENT_TONES = { delivered: "good", confirmed: "good", failed: "bad", complained: "bad", uncertain: "warn" };
/** @type {Record<string, string | undefined>} */
const TRANSCRIPT_PREFIXES = { baton: "> ", upstream: "< " };
/** @type {Record<string, string[] | undefined>} */
const VERBS_BY_STATE = { held: ["release", "cancel", "bounce"], cancelled: ["restore"] };
const SHOWN_SUPPRESSED = 20;
const USUAL_VERBS = ["retry", "hold", "redirect", "cancel", "bounce"];

/**
 * The final states of a finished message's recipients.
 * @param {Trace} trace
 * @param {import("./mail.js").MailRecord[]} mail Its rows in the history, which tell a bounce from an expiry or a
 *   cancellation.
 */
function outcomes(trace, mail) {
  const hasFailed = trace.events.some(event => event.mark === "failed");
  if (!hasFailed && trace.delivered === trace.recipients.length) {
    const delayed = trace.delayed ?? 0;
    return [...(delayed > 0 ? ["delayed"] : []), ...(delayed < trace.delivered ? ["delivered"] : [])];
  }
  const states = mail.map(rowWord).filter(state => !["pending", "deferred", "held"].includes(state));
  return states.length > 0 ? [...new Set(states)].sort() : [hasFailed ? "bounced" : "not delivered"];
}

/** @param {Trace["events"][number]} event */
function eventItem({ time, node, text, mark }) {
  // The node writes this time of day in UTC, but without the Z.
  const localized = text.replace(/, next try [\d:.]{12}$/, next => localizeTimes(`${next}Z`, time));
  return element("li", {},
    element("time", { datetime: time }, formatTime(time) + time.slice(19, 23)),
    element("span", { class: "muted" }, node),
    mark === "durable" ? element("p", { title: text }, "stored on disk")
      : element("p", { class: EVENT_TONES[mark ?? ""] }, localized));
}

/** @param {Trace} trace */
function history({ events, fromHistory }) {
  return [section(heading("History"), element("ol", { class: "history" }, ...events.map(eventItem)),
    fromHistory ? note("The full trace is gone. The message history has each recipient's last result.") : null)];
}

/** @param {Trace} trace */
function contentNote({ message }) {
  if (!message) return note("The content can be viewed only while a message is in the queue.");
  return hasRole("operate") ? null : note("Viewing the content needs the role operate.");
}

/** @param {import("./mail.js").MailRecord} row */
function entryURL({ recipient, reply }) {
  // The text of `Unsubscription.refusal`.
  const isUnsubscribed = reply?.endsWith("The recipient has unsubscribed from this list");
  return isUnsubscribed ? pageURL("unsubscribes", { match: recipient }) : pageURL("suppressions", { for: recipient });
}

/** @param {import("./mail.js").MailRecord[]} mail */
function suppressionLinks(mail) {
  const suppressed = mail.filter(row => row.state === "suppressed");
  const links = suppressed.slice(0, SHOWN_SUPPRESSED).flatMap(row => [link(row.recipient, entryURL(row)), " "]);
  const rest = suppressed.length - SHOWN_SUPPRESSED;
  return links.length > 0 ? element("span", {}, ...links, rest > 0 ? `and ${formatCount(rest)} more` : null) : null;
}

/** @param {Trace} trace */
async function summary(trace) {
  // The history may be turned off or lag behind.
  /** @type {{mail: import("./mail.js").MailRecord[]}} */
  const { mail } = await get("mail", { id: trace.id, limit: "10000" }).catch(() => ({ mail: [] }));
  const state = trace.message?.state;
  const states = state ? [queueWord(state)] : outcomes(trace, mail);
  const undelivered = mail.find(row => rowWord(row) !== "delivered" && lastReply(row));
  const verbs = state ? VERBS_BY_STATE[state] ?? USUAL_VERBS : [];
  return [
    incompleteWarning(trace),
    section(
      properties({
        "Subject": mail[0]?.subject,
        "From": formatSender(trace.sender),
        "To": formatRecipients(trace.recipients),
        "State": element("span", {}, ...states.flatMap(one => [badge(one), " "])),
        "Stopped by": stopList(trace.message?.recipients ?? []),
        "Route limit": trace.message?.recipients.find(one => one.routeLimit)?.routeLimit,
        "Suppressed": suppressionLinks(mail),
        "Last reply": trace.message?.recipients.find(one => one.state !== "delivered" && one.lastReply)?.lastReply
          ?? (undelivered && lastReply(undelivered)),
        "Delivered": `${trace.delivered} of ${trace.recipients.length}`
          + (trace.delayed ? `, ${trace.delayed} of them delayed at the upstream` : ""),
        "Possible duplicate": trace.uncertain ? badge("yes") : null,
        "Takeovers": trace.takeovers > 0 ? formatCount(trace.takeovers) : null,
        "Size": formatSize(trace.bytes),
        "Queue ID": element("code", {}, trace.id),
        "Message-ID": trace.messageId,
        "Labels": trace.labels?.join(", "),
      }),
      contentNote(trace),
      buttons(...verbs.map(verb =>
        actionButton("operate", capitalized(verb), () => queueActionPrompt(verb, () => ({ ids: [trace.id] })))))),
  ];
}

/** @param {string} id */
async function transcripts(id) {
  /** @type {{transactions: Transaction[], silent: string[]}} */
  const found = await get(`trace/${encodeURIComponent(id)}/dialogue`);
  return [
    incompleteWarning(found),
    ...found.transactions.flatMap(({ node, upstream, remote, attempt, lines }) => [
      element("h3", {}, `Attempt ${attempt}: node ${node} to ${upstream} (${remote})`),
      element("pre", {}, lines.map(line => (TRANSCRIPT_PREFIXES[line.from] ?? "  ") + line.text).join("\n")),
    ]),
    found.transactions.length === 0 ? note("No node has a transcript for this message.") : null,
  ];
}

/** @type {import("../elements.js").Page} */
export function messagePage(_, id) {
  const transcript = element("details", { id: "transcript" }, element("summary", {}, "SMTP transcript"));
  transcript.addEventListener("toggle", () => transcript.append(live(() => transcripts(id))), { once: true });
  const content = element("div", {});
  /** @type {Promise<Trace>} */
  let latest;
  async function load() {
    latest = get(`trace/${encodeURIComponent(id)}`);
    const trace = await latest;
    if (!trace.message) content.replaceChildren();
    else if (hasRole("operate") && !content.hasChildNodes()) content.append(contentSection(trace.id));
    return summary(trace);
  }
  // A trace reads the journals on every node, which is too much work to repeat at intervals. Both regions share one,
  // and the first shows its error.
  return [live(load, 0), content, live(() => latest.then(history, () => [])), section(transcript)];
}
