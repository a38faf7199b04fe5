// One message: its state, its history and its SMTP transcripts.

import { actionButton } from "../actions.js";
import { get } from "../api.js";
import { badge, buttons, element, heading, incompleteWarning, note, properties, section } from "../elements.js";
import { capitalized, formatCount, formatRecipients, formatSender, formatSize, formatTime } from "../format.js";
import { live } from "../live.js";
import { queueActionPrompt } from "../queue-actions.js";

/**
 * @typedef {{id: string, accepted: string, sender: string, recipients: string[], bytes: number, messageId: string,
 *   delivered: number, takeovers: number, uncertain: boolean, labels?: string[], message?: {state: string},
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
const USUAL_VERBS = ["retry", "hold", "redirect", "cancel", "bounce"];

/**
 * The final states of a finished message's recipients.
 * @param {Trace} trace
 */
async function outcomes(trace) {
  const hasFailed = trace.events.some(event => event.mark === "failed");
  if (!hasFailed && trace.delivered === trace.recipients.length) return ["delivered"];
  // The history tells a bounce from an expiry or a cancellation, but it may be turned off or lag behind.
  /** @type {{mail: {state: string}[]}} */
  const { mail } = await get("mail", { id: trace.id, limit: "10000" }).catch(() => ({ mail: [] }));
  const states = mail.map(row => row.state).filter(state => !["waiting", "deferred", "held"].includes(state));
  return states.length > 0 ? [...new Set(states)].sort() : [hasFailed ? "failed" : "not delivered"];
}

/** @param {string} id */
async function history(id) {
  /** @type {Trace} */
  const trace = await get(`trace/${encodeURIComponent(id)}`);
  const state = trace.message?.state;
  const states = state ? [state] : await outcomes(trace);
  const verbs = state ? VERBS_BY_STATE[state] ?? USUAL_VERBS : [];
  const events = trace.events.map(event => element("li", {},
    element("time", { datetime: event.time }, formatTime(event.time) + event.time.slice(19, 23)),
    element("span", { class: "muted" }, event.node),
    element("p", { class: EVENT_TONES[event.mark ?? ""] }, event.text)));
  return [
    incompleteWarning(trace),
    section(
      properties({
        "From": formatSender(trace.sender),
        "To": formatRecipients(trace.recipients),
        "State": element("span", {}, ...states.flatMap(one => [badge(one), " "])),
        "Delivered": `${trace.delivered} of ${trace.recipients.length}`,
        "Possible duplicate": trace.uncertain ? badge("yes") : null,
        "Takeovers": trace.takeovers > 0 ? formatCount(trace.takeovers) : null,
        "Size": formatSize(trace.bytes),
        "Queue ID": element("code", {}, trace.id),
        "Message-ID": trace.messageId,
        "Labels": trace.labels?.join(", "),
      }),
      buttons(...verbs.map(verb =>
        actionButton("operate", capitalized(verb), () => queueActionPrompt(verb, () => ({ ids: [trace.id] })))))),
    section(heading("History (UTC)"), element("ol", { class: "history" }, ...events)),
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
  // A trace reads the journals on every node, which is too much work to repeat at intervals.
  return [live(() => history(id)), section(transcript)];
}
