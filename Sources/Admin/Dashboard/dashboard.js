// Baton's dashboard: a client of the admin API (ops/docs/http.md). The URL fragment selects the view.
//
// Addresses, subjects, replies and reasons are untrusted. They only ever become text nodes or attribute values;
// nothing is parsed as HTML.

"use strict";

// Responses of the admin API, limited to the keys that are used here.

/**
 * @typedef {object} ClusterStatus
 * @property {string} verdict
 * @property {string} summary
 * @property {number} warnings
 * @property {string} time
 * @property {string} from The node that responded.
 * @property {Problem[]} problems
 * @property {QueueStatus} queue
 * @property {Record<"accepted" | "delivered" | "deferred" | "bounced" | "uncertain", number>} recent5m
 * @property {UpstreamStatus[]} upstreams
 * @property {NodeStatus[]} nodes
 * @property {JournalStatus[]} journals
 * @property {{time: string, from: string, to: string, messages: number, uncertain: number}[]} takeovers
 */

/**
 * @typedef {{name: string, severity: string, summary: string, says?: string, effect: string, baton: string,
 *   you: string, action?: {label: string, path: string, body: object}}} Problem
 * @typedef {{messages: number, bytes: number, due: number, sending: number, retrying: number,
 *   waitingForUpstream: number, held: number, scheduled?: number, cancelled?: number, uncertain: number,
 *   oldest?: {id: string, ageSeconds: number, tries: number, to: string, lastReply: string}}} QueueStatus
 * @typedef {{name: string, state: string, share?: number, wantedShare: number, sentPerSecond: number,
 *   connections: number, maximumConnections: number, transientShare: number, permanentShare: number,
 *   medianSeconds?: number, trust: number, blind: boolean, failure?: string}} UpstreamStatus
 * @typedef {{name: string, state: string, version?: string, upSeconds?: number, silentSeconds?: number,
 *   acceptedPerSecond?: number, sentPerSecond?: number, journals: number, syncP99Seconds?: number,
 *   diskFreeBytes?: number, diskTotalBytes?: number, clientConnections?: number, seenBy: string[]}} NodeStatus
 * @typedef {{node: string, alive: boolean, lost: boolean, lagBytes?: number}} Replica
 * @typedef {{id: string, owner?: string, state: string, bytes: number, unfinished: number,
 *   copies: Replica[]}} JournalStatus
 * @typedef {{id: string, accepted: string, state: string, complained: boolean,
 *   opens?: number, clicks?: number, unsubscribed?: boolean, delaySeconds: number, sender: string,
 *   recipient: string, subject?: string, code?: number, reply?: string}} MailRecord
 * @typedef {{id: string, state: string, uncertain: boolean, ageSeconds: number, sender: string,
 *   recipients: {address: string, lastReply: string}[]}} QueuedMessage
 * @typedef {{key: string, state?: string, messages: number, recipients: number, bytes: number,
 *   oldestSeconds: number}} QueueGroup
 * @typedef {{id: string, sender: string, recipients: string[], bytes: number, messageId: string, delivered: number,
 *   takeovers: number, uncertain: boolean, message?: QueuedMessage, silent: string[],
 *   events: {time: string, node: string, text: string, mark?: string}[]}} Trace
 * @typedef {{node: string, upstream: string, remote: string, attempt: number,
 *   lines: {from: string, text: string}[]}} Transaction
 * @typedef {{key: string, accepted: number, delivered: number, deferred: number, bounced: number, complained: number,
 *   suppressed: number, waiting: number, p50Seconds?: number, p95Seconds?: number,
 *   rates?: Record<string, number>}} ReportRow
 * @typedef {{rows: ReportRow[], silent: string[], links?: {url: string, clicked: number, clicks: number}[],
 *   causes: {cause: string, bounced: number, deferred: number, example: string}[]}} DeliveryReport
 * @typedef {{time: string, by: string, from: string, action: string, count?: number, subject: string,
 *   reason: string}} AuditEntry
 */

/**
 * @typedef {Node | string | null} Child Null is skipped.
 * @typedef {"good" | "warn" | "bad"} Tone A CSS class that sets the colour.
 * @typedef {{label: string, color: Tone | "blue" | "amber", values: number[]}} Series
 * @typedef {(parameters: URLSearchParams, id: string) => Promise<Child[]>} View
 */

/**
 * A table column.
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => Child} value
 * @property {"number" | "time" | "nowrap"} [layout]
 * @property {(row: Row) => Tone | undefined} [tone]
 */

const REFRESH_MILLISECONDS = 2000;
/** The overview's charts hold ten minutes of samples. */
const SAMPLE_COUNT = 300;

const main = byId("main", HTMLElement);
const viewLinks = byId("views", HTMLElement);
const confirmation = byId("confirmation", HTMLDialogElement);

let token = sessionStorage.getItem("token") ?? "";
/** The user's role; empty until the token has been accepted. */
let role = "";
let refreshTimer = 0;
/** Counts calls of `render`, so that a slow response cannot replace a newer view. */
let renderCount = 0;
/** @type {{accepted: number, sent: number, queued: number}[]} */
const samples = [];

// Formatting

/** @param {number} [value] */
function formatCount(value) {
  return value === undefined ? "-" : Math.round(value).toLocaleString("en");
}

/** @param {number} [fraction] */
function formatPercent(fraction) {
  if (fraction === undefined) return "-";
  return `${(100 * fraction).toFixed(fraction > 0 && fraction < 0.1 ? 1 : 0)}%`;
}

/** @param {number} [seconds] */
function formatDuration(seconds) {
  if (seconds === undefined) return "-";
  if (seconds < 1) return `${Math.round(seconds * 1000)} ms`;
  if (seconds < 60) return `${seconds.toFixed(1)} s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return `${minutes} min ${Math.floor(seconds % 60)} s`;
  const hours = Math.floor(minutes / 60);
  return hours < 24 ? `${hours} h ${minutes % 60} min` : `${Math.floor(hours / 24)} d ${hours % 24} h`;
}

/** @param {number} bytes */
function formatSize(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  while (bytes >= 1024 && unit < units.length - 1) {
    bytes /= 1024;
    unit++;
  }
  return `${bytes.toFixed(bytes < 10 && unit > 0 ? 1 : 0)} ${units[unit]}`;
}

/** @param {string} time An RFC 3339 timestamp in UTC. */
function formatTime(time) {
  return `${time.slice(0, 10)} ${time.slice(11, 19)}`;
}

/** @param {string} sender Empty for the null sender. */
function formatSender(sender) {
  return sender || "<>";
}

/** @param {string[]} addresses */
function formatRecipients(addresses) {
  const shown = addresses.slice(0, 3).join(", ");
  return addresses.length > 3 ? `${shown} and ${addresses.length - 3} more` : shown;
}

/**
 * @param {string} state The state of a message or recipient.
 * @returns {Tone | undefined}
 */
function deliveryTone(state) {
  if (state === "delivered") return "good";
  if (state === "bounced" || state === "expired") return "bad";
  return state === "sending" ? undefined : "warn";
}

/**
 * @param {string} state The state of a node or upstream.
 * @returns {Tone}
 */
function serviceTone(state) {
  if (state === "up" || state === "serving") return "good";
  return state === "down" ? "bad" : "warn";
}

// Elements

/**
 * Returns an element of index.html.
 * @template {HTMLElement} T
 * @param {string} id
 * @param {new () => T} type
 */
function byId(id, type) {
  const found = document.getElementById(id);
  if (!(found instanceof type)) throw new Error(`The page has no element #${id}.`);
  return found;
}

/** @param {Child[]} children */
function withoutNulls(children) {
  return children.flatMap(child => child ?? []);
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string | undefined>} attributes Undefined values are skipped.
 * @param {Child[]} children
 */
function element(tag, attributes, ...children) {
  const result = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== undefined) result.setAttribute(name, value);
  }
  result.append(...withoutNulls(children));
  return result;
}

/** @param {Child[]} children */
function section(...children) {
  return element("section", {}, ...children);
}

/** @param {string} text */
function heading(text) {
  return element("h2", {}, text);
}

/** @param {Child[]} children */
function note(...children) {
  return element("p", { class: "muted" }, ...children);
}

/**
 * @param {string} label
 * @param {() => void} onClick
 * @param {Record<string, string>} attributes
 */
function button(label, onClick, attributes = {}) {
  const result = element("button", { type: "button", ...attributes }, label);
  result.addEventListener("click", onClick);
  return result;
}

/** @param {string} id */
function messageLink(id) {
  return element("a", { href: `#message/${id}` }, element("code", {}, id));
}

/** @param {string[]} nodes The nodes that did not respond. */
function incompleteWarning(nodes) {
  if (nodes.length === 0) return null;
  return element("p", { class: "warn" }, `This may be incomplete: no response from ${nodes.join(", ")}.`);
}

/** @param {Record<string, string>} values Keyed by label. */
function figures(values) {
  const items = Object.entries(values).map(([label, value]) =>
    element("div", {}, element("dt", {}, label), element("dd", {}, value)));
  return element("dl", { class: "figures" }, ...items);
}

/**
 * @template Row
 * @param {string} id
 * @param {string} title
 * @param {Row[]} rows
 * @param {Column<Row>[]} columns
 */
function table(id, title, rows, columns, emptyText = "None.") {
  if (rows.length === 0) return element("div", { id }, heading(title), note(emptyText));
  const headers = columns.map(column => element("th", { scope: "col", class: column.layout }, column.title));
  const body = rows.map(row => element("tr", {}, ...columns.map(column =>
    element("td", { class: column.tone?.(row) ?? column.layout, "data-label": column.title }, column.value(row)))));
  return element("table", { id },
    element("caption", {}, title),
    element("thead", {}, element("tr", {}, ...headers)),
    element("tbody", {}, ...body));
}

/**
 * Links that change one parameter of a view.
 * @param {string} label
 * @param {string} view
 * @param {Record<string, string>} current The current values of all parameters.
 * @param {string} parameter
 * @param {string[]} choices
 */
function tabs(label, view, current, parameter, choices) {
  const links = choices.map(choice => element("a", {
    href: `#${view}?${new URLSearchParams({ ...current, [parameter]: choice })}`,
    "aria-current": choice === current[parameter] ? "true" : undefined,
  }, choice));
  return element("nav", { "aria-label": label }, element("span", { class: "muted" }, `${label}:`), ...links);
}

/**
 * Sets one of the two status lines: the cluster's health, or the result of the user's last action.
 * @param {"health" | "notice"} id
 * @param {string} text
 * @param {Tone} [tone]
 */
function setStatusLine(id, text, tone) {
  const line = byId(id, HTMLElement);
  // Screen readers announce every replacement of the text.
  if (line.textContent !== text) line.textContent = text;
  line.className = tone ?? "";
}

// Charts

const CHART = { height: 130, baseline: 110, plotHeight: 92 };

/**
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @param {(Node | string)[]} children
 */
function svgElement(tag, attributes, ...children) {
  const result = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) result.setAttribute(name, String(value));
  result.append(...children);
  return result;
}

/**
 * Adds an axis, labels and a legend to a chart's shapes.
 * @param {{title: string, width: number, maximum: number, start: string, end: string, series: Series[]}} options
 * @param {SVGElement[]} shapes
 */
function chart({ title, width, maximum, start, end, series }, shapes) {
  const labelY = CHART.height - 4;
  const svg = svgElement("svg", { viewBox: `0 0 ${width} ${CHART.height}`, role: "img", "aria-label": title },
    svgElement("line", { class: "axis", x1: 0, x2: width, y1: CHART.baseline, y2: CHART.baseline }),
    svgElement("text", { x: 0, y: 10 }, formatCount(maximum)),
    svgElement("text", { x: 0, y: labelY }, start),
    svgElement("text", { x: width, y: labelY, "text-anchor": "end" }, end),
    ...shapes);
  const legend = series.map(({ label, color }) => element("span", {}, element("i", { class: color }), label));
  return section(heading(title), svg, element("p", { class: "legend" }, ...legend));
}

/**
 * Draws the overview's samples, with the newest at the right edge.
 * @param {string} title
 * @param {Series[]} series
 */
function lineChart(title, series) {
  const width = 480;
  const maximum = Math.max(1, ...series.flatMap(({ values }) => values));
  const lines = series.map(({ color, values }) => {
    const points = values.map((value, index) => {
      const x = width - (values.length - 1 - index) * width / (SAMPLE_COUNT - 1);
      const y = CHART.baseline - CHART.plotHeight * value / maximum;
      return `${x.toFixed(1)},${y.toFixed(1)}`;
    });
    return svgElement("polyline", { class: color, points: points.join(" ") });
  });
  return chart({ title, width, maximum, start: "10 min ago", end: "now", series }, lines);
}

/**
 * Draws one stacked bar for each key.
 * @param {string} title
 * @param {string[]} keys
 * @param {Series[]} series
 */
function barChart(title, keys, series) {
  const width = 960;
  const step = width / Math.max(keys.length, 12);
  const totals = keys.map((_, index) => series.reduce((sum, { values }) => sum + values[index], 0));
  const maximum = Math.max(1, ...totals);
  const bars = keys.flatMap((key, index) => {
    let y = CHART.baseline;
    return series.filter(({ values }) => values[index] > 0).map(({ label, color, values }) => {
      const height = CHART.plotHeight * values[index] / maximum;
      y -= height;
      return svgElement("rect", { class: color, x: index * step + 1, y, width: Math.max(1, step - 2), height },
        svgElement("title", {}, `${key}: ${formatCount(values[index])} ${label}`));
    });
  });
  // With few bars, the right edge of the chart is far from the last one.
  const end = keys.length >= 12 ? keys[keys.length - 1] : "";
  return chart({ title, width, maximum, start: keys[0] ?? "", end, series }, bars);
}

// The admin API

/** The token is missing or was rejected. */
class UnauthorizedError extends Error {}
/** The request got no response from the node. */
class NetworkError extends Error {}

/**
 * Sends a GET request, or a POST request if there is a body.
 * @param {string} path Relative to /api/v1/.
 * @param {object} [body]
 * @returns {Promise<any>}
 */
async function api(path, body) {
  const headers = new Headers(body ? { "Content-Type": "application/json" } : {});
  try {
    if (token) headers.set("Authorization", `Bearer ${token}`);
  } catch {
    // The token contains a character that is not allowed in a header.
    throw new UnauthorizedError();
  }
  const request = { method: body ? "POST" : "GET", headers, body: JSON.stringify(body) };
  const response = await fetch(`api/v1/${path}`, request).catch(() => {
    throw new NetworkError("This node is not responding.");
  });
  if (response.status === 401) throw new UnauthorizedError();
  if (response.ok) return response.json();
  const failure = await response.json().catch(() => ({}));
  if (failure.error) throw new Error(failure.error);
  // Baton's errors are JSON, so this one comes from a proxy.
  throw new NetworkError(`This node is not responding (HTTP status ${response.status}).`);
}

/** @param {unknown} error */
function showError(error) {
  if (error instanceof UnauthorizedError) showLogin();
  else if (error instanceof NetworkError) setStatusLine("health", error.message, "bad");
  else setStatusLine("notice", error instanceof Error ? error.message : String(error), "bad");
}

/** Fetches the cluster's status and shows its summary in the page header. */
async function loadStatus() {
  /** @type {ClusterStatus} */
  const status = await api("status");
  const isFine = status.verdict === "healthy" && status.warnings === 0;
  if (isFine) setStatusLine("health", status.summary, "good");
  else setStatusLine("health", status.summary, status.verdict === "degraded" ? "bad" : "warn");
  byId("updated", HTMLElement).textContent = `Node ${status.from}, ${status.time.slice(11, 19)} UTC`;
  document.title = `${isFine ? "" : "! "}Baton ${status.from}`;
  return status;
}

// Actions

/**
 * Results of a queue action, other than "done".
 * @type {Record<string, string | undefined>}
 */
const ACTION_OUTCOMES = {
  sent: "The message has already been sent.",
  unanswered: "Done, but an upstream may already have accepted the message.",
  notFound: "The message is no longer in the queue.",
  nothingToDo: "The action does not apply to the message in its current state.",
  tryAgain: "The message cannot be changed at the moment. Try again.",
  undecided: "The action is not confirmed, but may still take effect.",
  noAnswer: "The node that owns the message did not respond.",
};

/**
 * @param {string} path
 * @param {object} body
 */
async function performAction(path, body) {
  try {
    /** @type {{text?: string, outcomes?: Record<string, number>}} */
    const result = await api(path, body);
    const exceptions = Object.keys(result.outcomes ?? {}).filter(outcome => outcome !== "done");
    if (exceptions.length === 0) setStatusLine("notice", result.text || "Done.", "good");
    else setStatusLine("notice", exceptions.map(outcome => ACTION_OUTCOMES[outcome] ?? outcome).join(" "), "warn");
  } catch (error) {
    if (error instanceof NetworkError) setStatusLine("notice", "No response. The action may have taken effect.", "bad");
    else showError(error);
  }
  await render();
}

/**
 * A button that asks for confirmation and a reason, then posts the action. Null for read-only users.
 * @param {string} label
 * @param {string} question
 * @param {string} path
 * @param {object} body
 */
function actionButton(label, question, path, body) {
  if (role === "read") return null;
  return button(label, () => {
    const reason = byId("reason", HTMLInputElement);
    reason.value = "";
    byId("confirmation-text", HTMLElement).textContent = question;
    confirmation.returnValue = "";
    confirmation.onclose = () => {
      if (confirmation.returnValue === "confirm") performAction(path, { ...body, reason: reason.value || undefined });
    };
    confirmation.showModal();
  }, { class: "action" });
}

// Overview

/** @param {Problem} problem */
function problemCard(problem) {
  const details = {
    "Server reply": problem.says,
    "Effect": problem.effect,
    "What Baton does": problem.baton,
    "What to do": problem.you,
  };
  const items = Object.entries(details).flatMap(([label, text]) =>
    text ? [element("dt", {}, label), element("dd", {}, text)] : []);
  const { action } = problem;
  return element("div", { class: `problem ${problem.severity === "degraded" ? "bad" : "warn"}` },
    element("b", {}, `${problem.name}: ${problem.summary}`),
    element("dl", {}, ...items),
    action ? actionButton(action.label, `${action.label}?`, action.path, action.body) : null);
}

/** @param {QueueStatus} queue */
function queueSection(queue) {
  const { oldest } = queue;
  return section(
    heading("Queue"),
    figures({
      messages: formatCount(queue.messages),
      size: formatSize(queue.bytes),
      due: formatCount(queue.due),
      sending: formatCount(queue.sending),
      "waiting to retry": formatCount(queue.retrying),
      "waiting for upstream": formatCount(queue.waitingForUpstream),
      held: formatCount(queue.held),
      scheduled: formatCount(queue.scheduled ?? 0),
      cancelled: formatCount(queue.cancelled ?? 0),
      uncertain: formatCount(queue.uncertain),
    }),
    oldest ? note("Oldest message: ", messageLink(oldest.id),
      ` to ${oldest.to}, age ${formatDuration(oldest.ageSeconds)}, tries: ${oldest.tries}`,
      oldest.lastReply ? `, last reply: ${oldest.lastReply}` : null) : null);
}

/** @param {UpstreamStatus[]} upstreams */
function upstreamTable(upstreams) {
  return table("upstreams", "Upstreams", upstreams, [
    { title: "Name", layout: "nowrap", value: row => row.name },
    { title: "State", value: row => row.state, tone: row => serviceTone(row.state) },
    { title: "Share", layout: "number", value: row => formatPercent(row.share) },
    { title: "Target share", layout: "number", value: row => formatPercent(row.wantedShare) },
    { title: "Sent/s", layout: "number", value: row => formatCount(row.sentPerSecond) },
    { title: "Connections", layout: "number", value: row => `${row.connections}/${row.maximumConnections}` },
    { title: "4xx", layout: "number", value: row => formatPercent(row.transientShare) },
    { title: "5xx", layout: "number", value: row => formatPercent(row.permanentShare) },
    { title: "Median time", layout: "number", value: row => formatDuration(row.medianSeconds) },
    { title: "Trust", layout: "number", value: row => row.blind ? "no feedback" : String(row.trust) },
    { title: "Last failure", value: row => row.failure ?? null },
  ]);
}

/** @param {NodeStatus[]} nodes */
function nodeTable(nodes) {
  return table("nodes", "Nodes", nodes, [
    { title: "Name", layout: "nowrap", value: row => row.name },
    {
      title: "State",
      value: row => row.state === "down" ? `down for ${formatDuration(row.silentSeconds)}` : row.state,
      tone: row => serviceTone(row.state),
    },
    { title: "Version", value: row => row.version ?? "-" },
    { title: "Uptime", layout: "number", value: row => formatDuration(row.upSeconds) },
    { title: "Accepted/s", layout: "number", value: row => formatCount(row.acceptedPerSecond) },
    { title: "Sent/s", layout: "number", value: row => formatCount(row.sentPerSecond) },
    { title: "Journals", layout: "number", value: row => formatCount(row.journals) },
    { title: "Sync p99", layout: "number", value: row => formatDuration(row.syncP99Seconds) },
    {
      title: "Disk free",
      layout: "number",
      value: row => row.diskTotalBytes ? formatPercent((row.diskFreeBytes ?? 0) / row.diskTotalBytes) : "-",
    },
    { title: "Clients", layout: "number", value: row => formatCount(row.clientConnections) },
    { title: "Reachable from", value: row => nodes.length === 1 ? "-" : row.seenBy.join(", ") || "none" },
  ]);
}

/** @param {Replica} replica */
function formatReplica(replica) {
  const words = [replica.node];
  if (replica.lost) words.push("lost");
  else if (!replica.alive) words.push("down");
  if (replica.lagBytes) words.push(`${formatSize(replica.lagBytes)} behind`);
  return words.join(" ");
}

/** @param {ClusterStatus} status */
function journalSection({ journals, takeovers }) {
  return section(
    table("journals", "Journals", journals, [
      { title: "Journal", value: row => row.id.slice(-4) },
      { title: "Owner", value: row => row.owner ?? "none", tone: row => row.owner ? undefined : "bad" },
      { title: "State", value: row => row.state },
      { title: "Size", layout: "number", value: row => formatSize(row.bytes) },
      { title: "Messages", layout: "number", value: row => formatCount(row.unfinished) },
      { title: "Replicas", value: row => row.copies.map(formatReplica).join(" · ") },
    ]),
    ...takeovers.map(({ time, from, to, messages, uncertain }) => note(
      `Takeover at ${formatTime(time)} from ${from} to ${to}: `,
      `${formatCount(messages)} messages, ${formatCount(uncertain)} uncertain`)));
}

/** @type {View} */
async function overviewView() {
  const status = await loadStatus();
  const { problems, nodes, recent5m: recent } = status;
  samples.push({
    accepted: nodes.reduce((sum, node) => sum + (node.acceptedPerSecond ?? 0), 0),
    sent: nodes.reduce((sum, node) => sum + (node.sentPerSecond ?? 0), 0),
    queued: status.queue.messages,
  });
  if (samples.length > SAMPLE_COUNT) samples.shift();
  return [
    section(heading("Problems"), ...problems.map(problemCard), problems.length === 0 ? note("None.") : null),
    element("div", { class: "columns" },
      lineChart("Messages per second", [
        { label: "accepted", color: "blue", values: samples.map(sample => sample.accepted) },
        { label: "sent", color: "good", values: samples.map(sample => sample.sent) },
      ]),
      lineChart("Queue length", [{ label: "messages", color: "amber", values: samples.map(sample => sample.queued) }])),
    queueSection(status.queue),
    section(heading("Last 5 minutes"), figures({
      accepted: formatCount(recent.accepted),
      delivered: formatCount(recent.delivered),
      deferred: formatCount(recent.deferred),
      bounced: formatCount(recent.bounced),
      uncertain: formatCount(recent.uncertain),
    })),
    section(upstreamTable(status.upstreams)),
    section(nodeTable(nodes)),
    journalSection(status),
  ];
}

// Message search

const SEARCH_FIELDS = [
  { name: "to", label: "To", placeholder: "address or @domain" },
  { name: "from", label: "From", placeholder: "address or @domain" },
  { name: "subject", label: "Subject" },
  { name: "user", label: "User" },
  { name: "upstream", label: "Upstream" },
  { name: "reply", label: "Reply contains" },
  { name: "messageId", label: "Message-ID" },
  { name: "since", label: "Since", placeholder: "duration or date" },
];
const SEARCH_STATES = ["delivered", "deferred", "waiting", "held", "bounced", "expired", "suppressed", "cancelled"];

/** @param {URLSearchParams} values */
function searchForm(values) {
  const inputs = SEARCH_FIELDS.map(({ name, placeholder }) =>
    element("input", { name, placeholder, value: values.get(name) ?? "", autocomplete: "off" }));
  const state = element("select", { name: "state" },
    element("option", { value: "" }, "any"), ...SEARCH_STATES.map(name => element("option", {}, name)));
  state.value = values.get("state") ?? "";
  const form = element("form", { class: "fields", role: "search" },
    ...inputs.map((input, index) => element("label", {}, SEARCH_FIELDS[index].label, input)),
    element("label", {}, "State", state),
    element("button", { class: "primary" }, "Search"));
  form.addEventListener("submit", event => {
    event.preventDefault();
    const filled = [...inputs, state].map(field => [field.name, field.value.trim()]).filter(([, value]) => value);
    // Without any parameter the view would show only the form.
    const hash = `#mail?${new URLSearchParams(filled.length > 0 ? filled : { limit: "100" })}`;
    if (location.hash === hash) onNavigation();
    else location.hash = hash;
  });
  return form;
}

/** @param {URLSearchParams} parameters */
async function searchResults(parameters) {
  /** @type {{mail: MailRecord[], since?: string, endedAt?: string, silent: string[]}} */
  const { mail, since, endedAt, silent } = await api(`mail?${parameters}`);
  /** @type {Column<MailRecord>[]} */
  const subject = mail.some(row => row.subject) ? [{ title: "Subject", value: row => row.subject ?? null }] : [];
  const emptyText = since ? `No matches. The history begins on ${since.slice(0, 10)}.` : "The history is empty.";
  return section(
    table("results", "Results, newest first", mail, [
      { title: "Accepted (UTC)", layout: "time", value: row => formatTime(row.accepted) },
      { title: "Message", value: row => messageLink(row.id) },
      {
        title: "State",
        value: row => [
          row.state, row.complained && "complaint", row.opens && "opened", row.clicks && "clicked",
          row.unsubscribed && "unsubscribed",
        ].filter(Boolean).join(", "),
        tone: row => deliveryTone(row.state),
      },
      {
        title: "Delay",
        layout: "number",
        value: row => row.state === "waiting" ? "-" : formatDuration(row.delaySeconds),
      },
      { title: "From", value: row => formatSender(row.sender) },
      { title: "To", value: row => row.recipient },
      ...subject,
      { title: "Reply", value: row => [row.code, row.reply].filter(Boolean).join(" ") || null },
    ], emptyText),
    endedAt ? element("p", { class: "warn" }, `The search timed out; it went back to ${formatTime(endedAt)}.`) : null,
    incompleteWarning(silent));
}

/** @type {View} */
async function mailView(parameters) {
  const hasQuery = parameters.toString() !== "";
  // The form stays after a rejected query, so that the user can correct it.
  const results = hasQuery ? await searchResults(parameters).catch(showError) : null;
  return [
    element("h1", {}, "Search mail"),
    section(searchForm(hasQuery ? parameters : new URLSearchParams({ since: "2d" }))),
    results ?? null,
  ];
}

// Queue

/** @type {View} */
async function queueView(parameters) {
  const by = parameters.get("by") ?? "destination";
  /** @type {[{rows: QueueGroup[], silent: string[]}, {matched: number, messages: QueuedMessage[]}]} */
  const [summary, list] = await Promise.all(
    [api(`queue/summary?${new URLSearchParams({ by })}`), api("queue?limit=50")]);
  const title = list.matched > list.messages.length
    ? `Oldest ${list.messages.length} of ${formatCount(list.matched)} messages`
    : "Messages, oldest first";
  return [
    element("h1", {}, "Queue"),
    tabs("Group by", "queue", { by }, "by", ["destination", "from", "upstream", "state", "reply"]),
    section(
      table("groups", "Summary", summary.rows.slice(0, 30), [
        { title: by, value: row => row.state ? `${row.key} · ${row.state}` : row.key },
        { title: "Messages", layout: "number", value: row => formatCount(row.messages) },
        { title: "Recipients", layout: "number", value: row => formatCount(row.recipients) },
        { title: "Size", layout: "number", value: row => formatSize(row.bytes) },
        { title: "Oldest", layout: "number", value: row => formatDuration(row.oldestSeconds) },
      ], "The queue is empty."),
      incompleteWarning(summary.silent)),
    section(table("messages", title, list.messages, [
      { title: "Message", value: row => messageLink(row.id) },
      {
        title: "State",
        value: row => row.uncertain ? `${row.state}, uncertain` : row.state,
        tone: row => deliveryTone(row.state),
      },
      { title: "Age", layout: "number", value: row => formatDuration(row.ageSeconds) },
      { title: "From", value: row => formatSender(row.sender) },
      { title: "To", value: row => formatRecipients(row.recipients.map(recipient => recipient.address)) },
      { title: "Last reply", value: row => row.recipients.find(recipient => recipient.lastReply)?.lastReply ?? null },
    ])),
  ];
}

// One message

/** @type {Record<string, Tone | undefined>} */
const EVENT_TONES = { delivered: "good", failed: "bad", uncertain: "warn" };
/** @type {Record<string, string | undefined>} */
const TRANSCRIPT_PREFIXES = { baton: "> ", upstream: "< " };

/** @param {QueuedMessage} message */
function messageActions({ id, state }) {
  let labels = ["Retry", "Hold", "Cancel"];
  if (state === "held") labels = ["Release", "Cancel", "Bounce"];
  if (state === "cancelled") labels = ["Restore"];
  return element("p", { class: "buttons" }, ...labels.map(label =>
    actionButton(label, `${label} this message?`, "queue/actions", { verb: label.toLowerCase(), ids: [id] })));
}

/** @param {string} id */
function transcriptSection(id) {
  const output = element("div", { id: "transcript", "aria-live": "polite" });
  async function load() {
    /** @type {{transactions: Transaction[]}} */
    const { transactions } = await api(`trace/${id}/dialogue`);
    output.replaceChildren(...transactions.flatMap(({ node, upstream, remote, attempt, lines }) => [
      heading(`Attempt ${attempt}: node ${node} to ${upstream} (${remote})`),
      element("pre", {}, lines.map(line => (TRANSCRIPT_PREFIXES[line.from] ?? "  ") + line.text).join("\n")),
    ]));
    if (transactions.length === 0) output.append(note("No node has a transcript for this message."));
  }
  return section(button("Show SMTP transcript", () => load().catch(showError), { id: "show-transcript" }), output);
}

/** @type {View} */
async function messageView(_, id) {
  /** @type {Trace} */
  const trace = await api(`trace/${encodeURIComponent(id)}`);
  const events = trace.events.map(event => element("li", {},
    element("time", { datetime: event.time, title: formatTime(event.time) }, event.time.slice(11, 23)),
    element("span", {}, event.node),
    element("p", { class: EVENT_TONES[event.mark ?? ""] }, event.text)));
  return [
    element("h1", {}, `${formatSender(trace.sender)} to ${formatRecipients(trace.recipients)}`),
    note([trace.id, formatSize(trace.bytes), trace.messageId].filter(Boolean).join(" · ")),
    section(
      figures({
        delivered: `${trace.delivered} of ${trace.recipients.length}`,
        state: trace.message?.state ?? "finished",
        takeovers: formatCount(trace.takeovers),
        "possible duplicate": trace.uncertain ? "yes" : "no",
      }),
      trace.message ? messageActions(trace.message) : null),
    section(heading("History (UTC)"), element("ol", { class: "history" }, ...events), incompleteWarning(trace.silent)),
    transcriptSection(trace.id),
  ];
}

// Report

const REPORT_GROUPS = ["provider", "upstream", "user", "domain", "sender", "tag", "node", "cause"];
const RATES = ["Delivery", "Bounce", "Complaint", "Open", "Click", "Unsubscribe"];

/** @type {(share: number | undefined) => string} */
const formatRate = share => share === undefined ? "-" : `${(100 * share).toFixed(share < 0.01 ? 2 : 1)} %`;

/** @type {View} */
async function reportView(parameters) {
  const by = parameters.get("by") ?? "provider";
  const since = parameters.get("since") ?? "7d";
  const interval = since === "1d" ? "hour" : "day";
  /** @type {DeliveryReport[]} */
  const [report, timeline] = await Promise.all(
    [by, interval].map(group => api(`report?${new URLSearchParams({ by: group, since })}`)));
  // A message has neither an upstream nor a cause when it is accepted.
  const hasAccepted = by !== "upstream" && by !== "cause";
  return [
    element("h1", {}, "Delivery report"),
    tabs("Group by", "report", { by, since }, "by", REPORT_GROUPS),
    tabs("Period", "report", { by, since }, "since", ["1d", "7d", "30d"]),
    barChart(`Recipients per ${interval}`, timeline.rows.map(row => row.key), [
      { label: "delivered", color: "good", values: timeline.rows.map(row => row.delivered) },
      { label: "waiting", color: "amber", values: timeline.rows.map(row => row.waiting) },
      { label: "bounced or suppressed", color: "bad", values: timeline.rows.map(row => row.bounced + row.suppressed) },
    ]),
    section(
      table("totals", `Recipients by ${by}`, report.rows.slice(0, 50), [
        { title: by, value: row => row.key || "(none)" },
        { title: "Accepted", layout: "number", value: row => hasAccepted ? formatCount(row.accepted) : "-" },
        { title: "Delivered", layout: "number", value: row => formatCount(row.delivered) },
        { title: "Deferred", layout: "number", value: row => formatCount(row.deferred) },
        { title: "Bounced", layout: "number", value: row => formatCount(row.bounced) },
        { title: "Complaints", layout: "number", value: row => formatCount(row.complained) },
        { title: "Waiting", layout: "number", value: row => formatCount(row.waiting) },
        { title: "Median delay", layout: "number", value: row => formatDuration(row.p50Seconds) },
        { title: "p95 delay", layout: "number", value: row => formatDuration(row.p95Seconds) },
      ], "No mail in this period."),
      incompleteWarning(report.silent)),
    section(table("rates", `Rates by ${by}`, by === "cause" ? [] : report.rows.slice(0, 50), [
      { title: by, value: row => row.key || "(none)" },
      ...RATES.map(title => ({
        title, layout: /** @type {const} */ ("number"),
        value: (/** @type {ReportRow} */ row) => formatRate(row.rates?.[title.toLowerCase()]),
      })),
    ])),
    section(table("links", "Top links", report.links ?? [], [
      { title: "Link", value: row => row.url },
      { title: "Recipients", layout: "number", value: row => formatCount(row.clicked) },
      { title: "Clicks", layout: "number", value: row => formatCount(row.clicks) },
    ])),
    section(table("causes", "Causes of bounces and deferrals", report.causes, [
      { title: "Cause", layout: "nowrap", value: row => row.cause },
      { title: "Bounced", layout: "number", value: row => formatCount(row.bounced) },
      { title: "Deferred", layout: "number", value: row => formatCount(row.deferred) },
      { title: "Last reply", value: row => row.example },
    ])),
  ];
}

// Audit log

/** @type {View} */
async function auditView() {
  /** @type {{entries: AuditEntry[], silent: string[]}} */
  const { entries, silent } = await api("audit?limit=200");
  return [
    element("h1", {}, "Audit log"),
    section(
      table("entries", "Changes, newest first", entries, [
        { title: "Time (UTC)", layout: "time", value: row => formatTime(row.time) },
        { title: "User", value: row => row.by },
        { title: "Source", layout: "nowrap", value: row => row.from },
        { title: "Action", layout: "nowrap", value: row => row.action },
        { title: "Count", layout: "number", value: row => formatCount(row.count) },
        { title: "Target", value: row => row.subject },
        { title: "Reason", value: row => row.reason },
      ]),
      incompleteWarning(silent)),
  ];
}

// Login and navigation

/** @type {Record<string, View>} */
const VIEWS = {
  overview: overviewView,
  mail: mailView,
  queue: queueView,
  message: messageView,
  report: reportView,
  changes: auditView,
};

/** Parses the URL fragment: `#VIEW`, `#VIEW/ID` or `#VIEW?PARAMETERS`. */
function currentRoute() {
  const [path, query] = location.hash.slice(1).split(/\?(.*)/s);
  const [name, id = ""] = path.split("/");
  return { name: Object.hasOwn(VIEWS, name) ? name : "overview", id, parameters: new URLSearchParams(query) };
}

/** Shows the login form, and forgets the token if there was one. */
function showLogin() {
  clearTimeout(refreshTimer);
  // Requests that ran in parallel fail one after the other.
  if (document.getElementById("login")) return;
  setStatusLine("health", "");
  setStatusLine("notice", token ? "The token is not valid." : "", "bad");
  token = role = "";
  sessionStorage.removeItem("token");
  const input = element("input", { name: "token", type: "password", autocomplete: "current-password", required: "" });
  const form = element("form", { id: "login", class: "fields" },
    element("label", {}, "Admin token", input), element("button", { class: "primary" }, "Log in"));
  form.addEventListener("submit", event => {
    event.preventDefault();
    token = input.value.trim();
    sessionStorage.setItem("token", token);
    main.replaceChildren();
    onNavigation();
  });
  viewLinks.hidden = true;
  main.replaceChildren(section(form, note("Use the token from admin.tokenFile, or your own from admin.users.")));
  input.focus();
}

/**
 * Loads and shows the view that the URL selects. The overview then refreshes itself.
 * @param {boolean} isRefresh Whether the timer called it, and not the user.
 */
async function render(isRefresh = false) {
  clearTimeout(refreshTimer);
  if (document.getElementById("login")) return;
  const thisRender = ++renderCount;
  const isObsolete = () => thisRender !== renderCount || document.getElementById("login") !== null;
  const { name, id, parameters } = currentRoute();
  for (const link of viewLinks.querySelectorAll("a")) {
    if (link.hash === `#${name === "message" ? "mail" : name}`) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  main.setAttribute("aria-busy", String(!isRefresh));
  try {
    if (!role) role = (await api("me")).role;
    viewLinks.hidden = false;
    if (name !== "overview") loadStatus().catch(showError);
    const content = await VIEWS[name](parameters, id);
    if (isObsolete()) return;
    // A refresh would take the keyboard focus away from a link or button.
    if (!isRefresh || !main.querySelector(":focus-visible")) main.replaceChildren(...withoutNulls(content));
  } catch (error) {
    if (isObsolete()) return;
    if (!isRefresh) main.replaceChildren();
    showError(error);
  } finally {
    if (thisRender === renderCount) main.setAttribute("aria-busy", "false");
  }
  if (!isObsolete() && (name === "overview" || !role)) scheduleRefresh();
}

/** A hidden tab sends no requests. */
function scheduleRefresh() {
  refreshTimer = setTimeout(() => document.hidden ? scheduleRefresh() : render(true), REFRESH_MILLISECONDS);
}

function onNavigation() {
  setStatusLine("notice", "");
  main.focus({ preventScroll: true });
  render();
}

byId("dismiss", HTMLElement).addEventListener("click", () => confirmation.close());
byId("skip", HTMLElement).addEventListener("click", event => {
  // Following the link would change the fragment, and with it the view.
  event.preventDefault();
  main.focus();
});
addEventListener("hashchange", onNavigation);
render();
