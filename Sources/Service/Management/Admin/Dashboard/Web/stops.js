// What stops mail, who set each stop and why, and how to end it.

import { element, note } from "./elements.js";
import { capitalized, countOf, formatRecipients } from "./format.js";

/**
 * @typedef {{kind: string, text: string, by?: string, reason?: string, remedy?: string, messages?: number}} Stop
 * @typedef {{ended: Stop[], remaining: Stop[], stoppedMessages: number}} StopReport
 */

/** @param {Stop} stop */
function describe({ text, by, reason }) {
  return `${text}${by ? `, by ${by}` : ""}${reason ? `: ${reason}` : ""}`;
}

/**
 * @param {string} lead
 * @param {Stop} stop
 */
function item(lead, stop) {
  return element("li", {}, `${lead}${describe(stop)}`,
    ...stop.remedy ? [". To end it: ", element("code", {}, stop.remedy)] : []);
}

/**
 * The stops of a message, each once; null if it has none.
 * @param {{address: string, stops?: Stop[]}[]} recipients
 */
export function stopList(recipients) {
  /** @type {Map<string, {stop: Stop, addresses: string[]}>} */
  const groups = new Map();
  for (const { address, stops = [] } of recipients) {
    for (const stop of stops) {
      const group = groups.get(describe(stop)) ?? { stop, addresses: [] };
      group.addresses.push(address);
      groups.set(describe(stop), group);
    }
  }
  const items = [...groups.values()].map(({ stop, addresses }) =>
    item(addresses.length === recipients.length ? "" : `${formatRecipients(addresses)}: `, stop));
  return items.length > 0 ? element("ul", {}, ...items) : null;
}

/**
 * Adds the report of a further response.
 * @param {StopReport} all
 * @param {StopReport} more
 */
export function addStops(all, more) {
  all.stoppedMessages += more.stoppedMessages;
  for (const [stops, added] of [[all.ended, more.ended], [all.remaining, more.remaining]]) {
    for (const stop of added) {
      const known = stops.find(other => describe(other) === describe(stop));
      if (known) known.messages = (known.messages ?? 0) + (stop.messages ?? 0);
      else stops.push(stop);
    }
  }
}

/** @param {Stop} stop */
function countLead({ messages = 0 }) {
  return `${countOf(messages, "message")}: `;
}

/**
 * What a release would override.
 * @param {StopReport | undefined} report
 */
export function endedStops(report) {
  if (!report?.ended.length) return [];
  const items = report.ended.map(stop => element("li", {}, countLead(stop) + describe(stop)));
  return [note("This overrides:"), element("ul", {}, ...items)];
}

/** @param {StopReport} report */
export function remainingText({ stoppedMessages }) {
  return `${countOf(stoppedMessages, "message")} ${stoppedMessages === 1 ? "stays" : "stay"} stopped`;
}

/**
 * What a release would leave stopped.
 * @param {StopReport | undefined} report
 */
export function remainingStops(report) {
  if (!report?.stoppedMessages) return [];
  const items = report.remaining.map(stop => item(countLead(stop), stop));
  return [note(`${capitalized(remainingText(report))}:`), element("ul", {}, ...items)];
}
