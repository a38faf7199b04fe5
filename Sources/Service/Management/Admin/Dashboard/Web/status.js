// Polls the cluster's status on every page, and shows the verdict in the header and in the tab's title.

import { NetworkError, errorText, get } from "./api.js";
import { byId, setStatusLine } from "./elements.js";
import { formatClock } from "./format.js";
import { markRegionsStale, refreshRegions } from "./live.js";

/**
 * The keys of `GET status` that the pages use.
 * @typedef {object} ClusterStatus
 * @property {string} verdict
 * @property {string} summary
 * @property {number} warnings
 * @property {string} time
 * @property {string} from The node that responded.
 * @property {string} cluster
 * @property {string[]} silent
 * @property {Problem[]} problems
 * @property {{acceptedShare: number, inTimeShare: number}} outcome
 * @property {QueueStatus} queue
 * @property {{wanted: number, fewest: number, mayFail: number, nodes: number, liveNodes: number}} copies
 * @property {{mayFail: boolean}} [zones]
 * @property {UpstreamStatus[]} upstreams
 * @property {NodeStatus[]} nodes
 * @property {string[]} drainedNodes
 * @property {Rule[]} [rules]
 * @property {JournalStatus[]} journals
 * @property {{time: string, from: string, to: string, messages: number, uncertain: number}[]} takeovers
 */

/**
 * @typedef {{name: string, severity: string, summary: string, says?: string, effect: string, baton: string,
 *   steps: {text?: string, command?: string}[], links: {label: string, url: string}[], upstream?: string,
 *   action?: {label: string, path: string, body: object}, consequences?: string[]}} Problem
 * @typedef {{messages: number, bytes: number, due: number, sending: number, retrying: number,
 *   waitingForUpstream: number, held: number, scheduled?: number, cancelled?: number, uncertain: number,
 *   oldest?: {id: string, ageSeconds: number, to: string, lastReply: string}}} QueueStatus
 * @typedef {{failureShare: number, reply?: string, delaySeconds?: number, usualSeconds?: number,
 *   ejectedFor: string[], ejectedSeconds?: number, movedTo: string[]}} Trouble
 * @typedef {{name: string, state: string, share?: number, wantedShare: number, sentPerSecond: number,
 *   connections: number, maximumConnections: number, transientShare: number, permanentShare: number,
 *   medianSeconds?: number, trust: number, blind: boolean, failure?: string, trouble?: Trouble, silentSeconds?: number,
 *   untested?: string[], limits: {name: string, limit: number, used: number}[], canaries?: Canary[]}} UpstreamStatus
 * @typedef {{provider: string, seed?: string, result: string, passed: boolean, time: string, reason?: string,
 *   delaySeconds?: number, spf?: string, dkim?: string, dmarc?: string, keptShare?: number}} Canary
 * @typedef {{name: string, state: string, version?: string, upSeconds?: number, silentSeconds?: number,
 *   acceptedPerSecond?: number, sentPerSecond?: number, syncP99Seconds?: number, diskFreeBytes?: number,
 *   diskTotalBytes?: number, clientConnections?: number, seenBy: string[]}} NodeStatus
 * @typedef {{mail: string, value: string, provider?: string, action: string, upstream?: string, by: string,
 *   reason: string, until?: string, sender?: Record<string, string | undefined>}} Rule
 * @typedef {{node: string, alive: boolean, lost: boolean, lagBytes?: number}} Replica
 * @typedef {{id: string, owner?: string, state: string, bytes: number, unfinished: number,
 *   copies: Replica[]}} JournalStatus
 */

const POLL_SECONDS = 2;
/** A hidden tab still keeps its title up to date. */
const HIDDEN_POLL_SECONDS = 15;
/** A node responds within a second even if its peers do not, so a longer wait means that it hangs. */
const TIMEOUT_SECONDS = 5;

/** @type {Promise<ClusterStatus> | null} Null while nobody is signed in. */
let latest = null;
/** @type {ClusterStatus | null} */
let lastSuccess = null;
let isUnreachable = false;
let timer = 0;

/** The result of the latest poll, so that pages need no request of their own. */
export function latestStatus() {
  return latest ?? Promise.reject(new Error("You are signed out."));
}

/** Polls now, and from then on at intervals. */
export async function startMonitor() {
  clearTimeout(timer);
  const poll = latest = get("status", {}, TIMEOUT_SECONDS);
  const [result] = await Promise.allSettled([poll]);
  if (poll !== latest) return;
  if (result.status === "fulfilled") showVerdict(result.value);
  else showFailure(result.reason);
  byId("verdict").hidden = false;
  timer = setTimeout(startMonitor, 1000 * (document.hidden ? HIDDEN_POLL_SECONDS : POLL_SECONDS));
}

export function stopMonitor() {
  clearTimeout(timer);
  latest = lastSuccess = null;
  isUnreachable = false;
  byId("verdict").hidden = true;
  byId("health").textContent = byId("updated").textContent = "";
  document.title = "Baton";
}

/** @param {ClusterStatus} status */
function showVerdict(status) {
  const isFine = status.verdict === "healthy" && status.warnings === 0;
  setStatusLine("health", status.summary, isFine ? "good" : status.verdict === "degraded" ? "bad" : "warn");
  byId("updated").textContent = formatClock(status.time);
  // Behind a load balancer the node changes with every request, which would distract.
  byId("updated").title = `From node ${status.from}`;
  document.title = `${isFine ? "" : "! "}Baton${status.cluster === "baton" ? "" : ` ${status.cluster}`}`;
  if (isUnreachable) refreshRegions();
  lastSuccess = status;
  isUnreachable = false;
}

/** @param {unknown} error */
function showFailure(error) {
  const node = lastSuccess ? `node ${lastSuccess.from}` : "the node";
  const reason = error instanceof NetworkError
    ? `${node} is not responding. Try the dashboard of another node.`
    : errorText(error);
  setStatusLine("health", `unknown: ${reason}`, "bad");
  byId("updated").textContent = lastSuccess ? `Last response at ${formatClock(lastSuccess.time)}` : "";
  document.title = "! Baton is not responding";
  isUnreachable = true;
  markRegionsStale(error);
}

document.addEventListener("visibilitychange", () => {
  if (latest && !document.hidden) startMonitor();
});
