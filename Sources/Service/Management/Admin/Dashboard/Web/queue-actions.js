// Queue actions on one message, a selection or a filter. A dry run comes first, so that the user confirms a count.

import { posting } from "./actions.js";
import { post } from "./api.js";
import { element, incompleteWarning, note, uncheckedText } from "./elements.js";
import { capitalized, countOf, formatCount, formatRecipients, formatSender } from "./format.js";
import { addGroups, groupLists } from "./groups.js";
import { queueWord } from "./states.js";
import { latestStatus } from "./status.js";
import { addStops, endedStops, remainingStops, remainingText } from "./stops.js";

/**
 * @typedef {{ids: string[]} | {filter: object} | {all: true}} Selection
 * @typedef {{matched: number, outcomes: Record<string, number>, remaining: number, silent: string[],
 *   next?: Record<string, string>, notResent?: number, stops?: import("./stops.js").StopReport,
 *   unchecked?: number, groups?: import("./groups.js").Groups,
 *   samples: {sender: string, recipients: {address: string}[], matchedRecipients?: string[]}[]}} ActionResult
 */

/** @type {Record<string, string>} */
export const QUEUE_VERBS = {
  retry: "Baton attempts delivery now. Held messages stay held.",
  hold: "Held messages are not sent until you release them.",
  release: "Held messages are sent now, unless something else stops them.",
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
  stopped: "unchanged, because something else stops them",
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
function describe(verb, { outcomes, remaining, silent, stops, notResent, unchecked }) {
  const parts = Object.entries(outcomes).map(([name, count]) => `${formatCount(count)} ${OUTCOMES[name] ?? name}`);
  if (stops?.stoppedMessages) parts.push(remainingText(stops));
  if (remaining > 0) parts.push(`${formatCount(remaining)} remaining (repeat the action)`);
  if (unchecked) parts.push(uncheckedText(unchecked));
  if (silent.length > 0) parts.push(`no response from ${silent.join(", ")}`);
  const isComplete = parts.length === 0 ? Boolean(notResent) : parts.length === 1 && "done" in outcomes;
  if (notResent) parts.push(`${countOf(notResent, "sent message")} will not be resent`);
  const text = `${capitalized(verb)}: ${parts.join("; ") || "no message matched"}.`;
  return { text, tone: isComplete ? "good" : "warn" };
}

/**
 * Continues a bulk action for as long as it makes progress, and sums up the responses.
 * @param {object} request
 */
async function performToEnd(request) {
  /** @type {ActionResult} */
  const all = await post("queue/actions", request);
  for (let left = Infinity; all.remaining > 0 && all.remaining < left;) {
    left = all.remaining;
    /** @type {ActionResult} */
    const { matched, outcomes, remaining, next, silent, stops, notResent, unchecked, groups } =
      await post("queue/actions", { ...request, after: all.next });
    all.matched += matched - left;
    if (all.groups && groups) addGroups(all.groups, groups);
    if (unchecked) all.unchecked = (all.unchecked ?? 0) + unchecked;
    if (notResent) all.notResent = (all.notResent ?? 0) + notResent;
    for (const [name, count] of Object.entries(outcomes)) all.outcomes[name] = (all.outcomes[name] ?? 0) + count;
    if (all.stops && stops) addStops(all.stops, stops);
    Object.assign(all, { remaining, next, silent: [...new Set([...all.silent, ...silent])] });
  }
  return all;
}

/**
 * Shows the groups of the mail that is held for its sender's reputation, and ends the hold.
 * @param {"release" | "cancel"} verb
 * @param {object} sender
 * @returns {Promise<import("./actions.js").Prompt>}
 */
export async function heldSenderPrompt(verb, sender) {
  /** @type {{holds: string[], samples: string[]} & Pick<ActionResult, "matched" | "stops" | "groups">} */
  const { holds, matched, samples, stops, groups } = await post(`reputation/${verb}`, { ...sender, dryRun: true });
  const label = `${capitalized(verb)} ${countOf(matched, "message")}`;
  return {
    title: `${label}?`,
    details: [
      ...holds.map(hold => element("p", {}, capitalized(hold))),
      // Unless subjects are recorded, only the samples show them.
      groups?.subject ? null : element("ul", {}, ...samples.map(sample => element("li", {}, sample))),
      ...groupLists(groups, matched),
      ...remainingStops(stops),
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
  const preview = await performToEnd({ verb, ...selection(), upstream: upstreams[0], dryRun: true });
  if (preview.matched === 0 && !preview.notResent) {
    return { title: `No messages to ${verb}`, details: [incompleteWarning(preview)] };
  }
  const samples = preview.samples.map(({ sender, recipients, matchedRecipients }) => element("li", {},
    `${formatSender(sender)} to ${formatRecipients(matchedRecipients ?? recipients.map(({ address }) => address))}`));
  const label = `${capitalized(verb)} ${countOf(preview.matched, "message")}`;
  return {
    title: `${label}?`,
    details: [
      incompleteWarning(preview),
      samples.length === preview.matched ? element("ul", {}, ...samples) : null,
      ...groupLists(preview.groups, preview.matched),
      ...endedStops(preview.stops),
      ...remainingStops(preview.stops),
      preview.notResent
        ? note(`${countOf(preview.notResent, "sent message")} will not be resent. This cannot be undone.`) : null,
      scopeNote(selection()),
      note(QUEUE_VERBS[verb]),
    ],
    fields: verb === "redirect" ? [{ name: "upstream", label: "Upstream", options: upstreams }] : [],
    confirm: label,
    isDestructive: verb === "cancel" || verb === "bounce",
    submit: async values => describe(verb, await performToEnd({ verb, ...selection(), ...values })),
  };
}
