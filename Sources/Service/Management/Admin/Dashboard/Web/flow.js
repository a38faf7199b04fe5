// The overview's picture of the mail's way: from the nodes through the queue to the upstreams.

import { get } from "./api.js";
import {
  badge, element, heading, incompleteWarning, link, messageURL, note, pageURL, section, upstreamState, withDetail,
} from "./elements.js";
import { countOf, formatCount, formatDecimal, formatDuration, formatPercent } from "./format.js";
import { latestStatus } from "./status.js";
import { table } from "./table.js";

/**
 * @typedef {import("./elements.js").Child} Child
 * @typedef {import("./elements.js").Tone} Tone
 * @typedef {import("./status.js").ClusterStatus} ClusterStatus
 */

const SHOWN_DESTINATIONS = 4;
/** The states in which a node or an upstream passes no mail at all. */
const STOPPED = ["down", "stalled", "refusing", "disabled", "drained"];

/**
 * @param {Node} title
 * @param {Tone} tone
 * @param {string} headline
 * @param {Child[]} details
 */
function stage(title, tone, headline, ...details) {
  return element("li", { class: tone },
    element("h3", {}, title), element("strong", {}, headline), element("div", {}, ...details));
}

/** @param {(number | undefined)[]} rates */
function flowRate(rates, idle = "Idle") {
  const total = rates.map(rate => rate ?? 0).reduce((sum, rate) => sum + rate, 0);
  return total === 0 ? idle : `${formatDecimal(total)} a second`;
}

/**
 * @param {{state: string}[]} members
 * @param {string} working The state of a member that works.
 * @param {number} successShare
 * @returns {Tone}
 */
function stageTone(members, working, successShare) {
  if (members.every(({ state }) => STOPPED.includes(state)) || successShare < 0.5) return "bad";
  return members.some(({ state }) => state !== working) || successShare < 0.99 ? "warn" : "good";
}

/** @param {ClusterStatus} status */
function accepting({ nodes, outcome: { acceptedShare } }) {
  return stage(link("Accepting", "#cluster"), stageTone(nodes, "serving", acceptedShare),
    flowRate(nodes.map(node => node.acceptedPerSecond)),
    table("nodes", nodes, [
      { title: "Node", value: row => row.name },
      { title: "State", value: row => badge(row.state) },
    ]),
    acceptedShare < 1 ? note(`${formatPercent(acceptedShare)} accepted in the last minute. `,
      link("Refused mail", pageURL("mail", { state: "refused" }))) : null);
}

/** @param {ClusterStatus} status */
function queued({ queue }) {
  /** @type {[string, number | undefined, Record<string, string>][]} */
  const states = [
    ["waiting for an upstream", queue.waitingForUpstream, { state: "waiting" }],
    ["deferred", queue.retrying, { state: "retrying" }],
    ["held", queue.held, { state: "held" }],
    ["due", queue.due, { state: "due" }],
    ["sending", queue.sending, { state: "sending" }],
    ["scheduled", queue.scheduled, { state: "scheduled" }],
    ["cancelled", queue.cancelled, { state: "cancelled" }],
    ["uncertain", queue.uncertain, { uncertain: "on" }],
  ];
  const { oldest } = queue;
  const tone = queue.waitingForUpstream > 0 ? "bad" : queue.retrying + queue.held > 0 ? "warn" : "good";
  return stage(link("Queue", "#queue"), tone, queue.messages > 0 ? countOf(queue.messages, "message") : "Empty",
    table("queued", states.filter(([, count]) => count), [
      { title: "State", value: ([text, , filter]) => link(text, pageURL("queue", filter)) },
      { title: "Count", layout: "number", value: ([, count]) => formatCount(count) },
    ], "No mail is waiting."),
    oldest ? note("The ", link("oldest", messageURL(oldest.id)),
      ` has waited ${formatDuration(oldest.ageSeconds)}.`) : null);
}

/**
 * What to say while no mail leaves.
 * @param {ClusterStatus["queue"]} queue
 */
function idleReason({ waitingForUpstream, retrying, due, sending }) {
  if (waitingForUpstream > 0) return "Waiting";
  if (retrying > 0) return "Deferred";
  return due > 0 || sending > 0 ? "Trying" : "Idle";
}

/** @param {ClusterStatus} status */
function delivering({ upstreams, queue, outcome: { inTimeShare } }) {
  const tone = stageTone(upstreams, "up", inTimeShare);
  const isStopped = upstreams.every(({ state }) => STOPPED.includes(state));
  const rates = upstreams.map(upstream => upstream.sentPerSecond);
  const isDelayed = !rates.some(Boolean) && queue.waitingForUpstream + queue.retrying > 0;
  return stage(link("Delivering", "#router"), isDelayed && tone === "good" ? "warn" : tone,
    isStopped ? "Stopped" : flowRate(rates, idleReason(queue)),
    table("upstreams", upstreams, [
      { title: "Upstream", value: row => row.name },
      { title: "State", value: upstreamState },
      { title: "Share", layout: "number", value: row => formatPercent(row.share) },
    ], "No upstream is configured."),
    inTimeShare < 1 ? note(`${formatPercent(inTimeShare)} of due mail left in time in the last minute.`) : null);
}

export async function mailFlow() {
  const status = await latestStatus();
  return [
    incompleteWarning(status),
    element("ol", { id: "flow", "aria-label": "Mail flow" }, accepting(status), queued(status), delivering(status)),
  ];
}

export async function waitingDestinations() {
  const { queue } = await latestStatus();
  if (queue.retrying + queue.waitingForUpstream + queue.held + queue.due === 0) return [];
  /** @type {{rows: import("./pages/queue.js").QueueGroup[]}} */
  const { rows } = await get("queue/summary", { by: "destination" });
  if (rows.length === 0) return [];
  const destinations = rows.slice(0, SHOWN_DESTINATIONS).map(({ key, messages, oldestSeconds }) => withDetail(
    link(key, pageURL("queue", { to: `@${key}` })),
    `${countOf(messages, "message")}, up to ${formatDuration(oldestSeconds)}`));
  return [section(
    heading("Where mail waits", link("By reply", pageURL("queue", { by: "reply" }))),
    element("div", { id: "destinations" }, ...destinations),
    rows.length > SHOWN_DESTINATIONS
      ? note(link(`All ${formatCount(rows.length)} destinations`, pageURL("queue", { by: "destination" }))) : null)];
}
