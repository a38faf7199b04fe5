// Queue actions on one message, a selection or a filter. A dry run comes first, so that the user confirms a count.

import { posting } from "./actions.js";
import { post } from "./api.js";
import { element, incompleteWarning, note } from "./elements.js";
import { capitalized, countOf, formatCount, formatRecipients, formatSender } from "./format.js";
import { queueWord } from "./states.js";
import { latestStatus } from "./status.js";

/**
 * @typedef {{ids: string[]} | {filter: object} | {all: true}} Selection
 * @typedef {{matched: number, outcomes: Record<string, number>, remaining: number, silent: string[],
 *   samples: {sender: string, recipients: {address: string}[], matchedRecipients?: string[]}[]}} ActionResult
 */

/** @type {Record<string, string>} */
export const QUEUE_VERBS = {
  retry: "Baton attempts delivery now. Held messages stay held.",
  hold: "Held messages are not sent until you release them.",
  release: "Held messages are sent now.",
  redirect: "The next delivery attempt goes through the upstream that you choose.",
  cancel: "The sender is not notified. You can restore a cancelled message for 24 hours.",
  restore: "Cancelled messages return to the queue.",
  bounce: "The sender gets a bounce. This cannot be undone.",
  resend: "They go through another upstream. If the first has delivered them without reporting it, they arrive twice.",
};

/** @type {Record<string, string | undefined>} */
const OUTCOMES = {
  sent: "already delivered",
  unanswered: "done, but may have arrived already",
  notFound: "no longer in the queue",
  nothingToDo: "unchanged, because the action does not apply",
  quarantined: "unchanged, because quarantined (see the Cluster page)",
  tryAgain: "unchanged for now (try again)",
  scheduled: "unchanged, because scheduled mail can only be sent early to all of its recipients",
  undecided: "not confirmed, but may still take effect",
  noAnswer: "not confirmed, because a node did not respond",
};

/**
 * @param {string} verb
 * @param {ActionResult} result
 * @returns {import("./actions.js").Outcome}
 */
function describe(verb, { outcomes, remaining, silent }) {
  const parts = Object.entries(outcomes).map(([name, count]) => `${formatCount(count)} ${OUTCOMES[name] ?? name}`);
  if (remaining > 0) parts.push(`${formatCount(remaining)} remaining (repeat the action)`);
  if (silent.length > 0) parts.push(`no response from ${silent.join(", ")}`);
  const isComplete = parts.length === 1 && "done" in outcomes;
  const text = `${capitalized(verb)}: ${parts.join("; ") || "no message matched"}.`;
  return { text, tone: isComplete ? "good" : "warn" };
}

/**
 * Shows a sample of the mail that is held for its sender's reputation, and ends the hold.
 * @param {"release" | "cancel"} verb
 * @param {object} sender
 * @returns {Promise<import("./actions.js").Prompt>}
 */
export async function heldSenderPrompt(verb, sender) {
  /** @type {{holds: string[], matched: number, samples: string[]}} */
  const { holds, matched, samples } = await post(`reputation/${verb}`, { ...sender, dryRun: true });
  const label = `${capitalized(verb)} ${countOf(matched, "message")}`;
  return {
    title: `${label}?`,
    details: [
      ...holds.map(hold => element("p", {}, capitalized(hold))),
      element("ul", {}, ...samples.map(sample => element("li", {}, sample))),
      note(`${QUEUE_VERBS[verb]} The hold ends, so new mail is delivered.`),
      verb === "cancel" ? note("A broadcast that the hold has stopped is cancelled permanently.") : null,
    ],
    confirm: label,
    isDestructive: verb === "cancel",
    submit: posting(`reputation/${verb}`, sender),
  };
}

/** @param {Selection} selection */
function scopeNote(selection) {
  if ("ids" in selection) return null;
  const conditions = Object.entries("filter" in selection ? selection.filter : {}).filter(([, value]) => value)
    .map(([name, value]) => [name, name === "state" ? queueWord(value) : value]);
  const scope = conditions.length === 0
    ? "the whole queue" : `the filter ${conditions.map(([name, value]) => `${name}=${value}`).join(", ")}`;
  return note(`This applies to ${scope}, including mail that arrives before you confirm.`);
}

/**
 * @param {string} verb
 * @param {() => Selection} selection Called again on confirmation, because selected messages may have left the queue.
 * @returns {Promise<import("./actions.js").Prompt>}
 */
export async function queueActionPrompt(verb, selection) {
  const upstreams = verb === "redirect" ? (await latestStatus()).upstreams.map(({ name }) => name) : [];
  /** @type {ActionResult} */
  const preview = await post("queue/actions", { verb, ...selection(), upstream: upstreams[0], dryRun: true });
  if (preview.matched === 0) return { title: `No messages to ${verb}`, details: [incompleteWarning(preview)] };
  const samples = preview.samples.map(({ sender, recipients, matchedRecipients }) => element("li", {},
    `${formatSender(sender)} to ${formatRecipients(matchedRecipients ?? recipients.map(({ address }) => address))}`));
  const others = preview.matched - samples.length;
  const label = `${capitalized(verb)} ${countOf(preview.matched, "message")}`;
  return {
    title: `${label}?`,
    details: [
      incompleteWarning(preview),
      element("ul", {}, ...samples, others > 0 ? element("li", {}, `and ${formatCount(others)} more`) : null),
      scopeNote(selection()),
      note(QUEUE_VERBS[verb]),
    ],
    fields: verb === "redirect" ? [{ name: "upstream", label: "Upstream", options: upstreams }] : [],
    confirm: label,
    isDestructive: verb === "cancel" || verb === "bounce",
    submit: async values => describe(verb, await post("queue/actions", { verb, ...selection(), ...values })),
  };
}
