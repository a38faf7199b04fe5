// The router: each upstream's share and reputation at each mailbox provider, the blocks, and where a message would go.

import { actionButton, posting } from "../actions.js";
import { errorText, get } from "../api.js";
import {
  badge, element, heading, incompleteWarning, meter, note, properties, section, upstreamState, warning, withDetail,
} from "../elements.js";
import { USER } from "../filters.js";
import { formatCount, formatDecimal, formatDuration, formatPercent, formatTime } from "../format.js";
import { filterForm, valuesIn } from "../forms.js";
import { live } from "../live.js";
import { latestStatus } from "../status.js";
import { table } from "../table.js";

/**
 * @typedef {import("../status.js").UpstreamStatus} UpstreamStatus
 * @typedef {import("../history.js").DeliveryReport} DeliveryReport
 * @typedef {{name: string, trust: number, state: string, returningPercent?: number, sinceSeconds?: number,
 *   refusedInBlock: number, resultsInBlock: number, nextProbeSeconds?: number, lastReply: string}} Reputation
 * @typedef {UpstreamStatus & {reputations: Reputation[], rows: Map<string, DeliveryReport["rows"][number]>}} Upstream
 *   Providers that hold nothing against the upstream have no entry in `reputations`.
 * @typedef {{route: string, provider: string, next?: string, opensAt?: string, rewrite?: string, mailHosts?: string[],
 *   upstreams: {name: string, tier: number, configured: number, health: number, reputation: number, headroom: number,
 *   cost: number, share: number, obstacle?: string}[]}} Explanation
 */

/** Providers with a block or a lowered reputation are always shown, and so many of the busiest. */
const BUSIEST_PROVIDERS = 20;
const EXPLAIN_FIELDS = [
  { name: "to", label: "Recipient", required: true },
  { name: "from", label: "Sender (optional)" },
  { ...USER, label: "User (optional)", placeholder: undefined },

];

/** @param {string} upstream */
function upstreamPath(upstream) {
  return `upstreams/${encodeURIComponent(upstream)}`;
}

/** @param {UpstreamStatus} upstream */
function switchButton({ name, state }) {
  const isOff = state === "disabled";
  const label = isOff ? "Enable" : "Disable";
  return actionButton("operate", label, () => ({
    title: `${label} the upstream ${name}?`,
    details: [isOff ? null : note("Its mail uses the route's other upstreams, or waits if there are none.")],
    confirm: label,
    submit: posting(`${upstreamPath(name)}/${label.toLowerCase()}`),
  }), name);
}

/** @param {UpstreamStatus} upstream */
function troubleWarning({ name, trouble }) {
  if (!trouble) return null;
  const { failureShare, reply, delaySeconds, usualSeconds, ejectedFor, ejectedSeconds, movedTo } = trouble;
  const usual = usualSeconds === undefined ? "" : ` (usually ${formatDuration(usualSeconds)})`;
  const symptoms = [
    failureShare > 0 ? `failed ${formatPercent(failureShare)} of its recent transactions` : "",
    delaySeconds === undefined ? "" : `takes ${formatDuration(delaySeconds)} or more to reply${usual}`,
  ].filter(Boolean);
  const next = ejectedSeconds ? `the next try is in ${formatDuration(ejectedSeconds)}` : "its share is being restored";
  return warning([
    `${name} ${symptoms.join(" and ") || "accepts less mail than is waiting"}.`,
    ejectedFor.length > 0 ? `It is ejected for ${ejectedFor.join(", ")}; ${next}.` : "",
    movedTo.length > 0 ? `The mail went to ${movedTo.join(" and ")}.` : "",
    reply ? `Last reply: ${reply}` : "",
  ].filter(Boolean).join(" "));
}

/**
 * A reputation begins at 100, which says nothing until results have confirmed it.
 * @param {UpstreamStatus} upstream
 */
function reputation({ trust, untested = [] }) {
  return trust === 100 && untested.includes("delivery") ? "untested" : formatCount(trust);
}

async function upstreamSections() {
  const { upstreams } = await latestStatus();
  const limits = upstreams.flatMap(({ name, limits }) => limits.map(limit => ({ upstream: name, ...limit })));
  return [
    section(
      heading("Upstreams"),
      table("upstreams", upstreams, [
        { title: "Name", value: row => row.name },
        { title: "State", value: upstreamState },
        { title: "Share", layout: "number", value: row => formatPercent(row.share) },
        { title: "Target", layout: "number", value: row => formatPercent(row.wantedShare) },
        { title: "Reputation", layout: "number", value: reputation },
        { title: "Delivered/s", layout: "number", value: row => formatDecimal(row.sentPerSecond) },
        { title: "Connections", layout: "number", value: row => `${row.connections}/${row.maximumConnections}` },
        { title: "4xx", layout: "number", value: row => formatPercent(row.transientShare) },
        { title: "5xx", layout: "number", value: row => formatPercent(row.permanentShare) },
        { title: "Median time", layout: "number", value: row => formatDuration(row.medianSeconds) },
        { title: "Actions", layout: "controls", value: switchButton },
      ]),
      ...upstreams.map(troubleWarning),
      ...upstreams.map(({ name, silentSeconds }) =>
        silentSeconds ? warning(`${name} has reported on no mail for ${formatDuration(silentSeconds)}.`) : null),
      ...upstreams.map(({ name, failure }) => failure ? warning(`Last failure of ${name}: ${failure}`) : null),
      note("Shares and replies cover the last 5 minutes.", blindNote(upstreams))),
    limits.length === 0 ? null : section(heading("Limits"), table("limits", limits, [
      { title: "Upstream", value: row => row.upstream },
      { title: "Limit", value: row => row.name },
      {
        title: "Used",
        value: ({ used, limit }) => element("div", { class: "gauge" },
          meter(limit > 0 ? used / limit : 1, "Used"), `${formatDecimal(used)} of ${formatDecimal(limit)}`),
      },
    ])),
  ];
}

/** @param {UpstreamStatus[]} upstreams */
function blindNote(upstreams) {
  const names = upstreams.filter(({ blind }) => blind).map(({ name }) => name);
  if (names.length === 0) return null;
  return ` There is no delivery feedback from ${names.join(", ")}, so reputation is based on SMTP replies alone.`;
}

/**
 * @param {Upstream} upstream
 * @param {string} provider
 * @param {number} total The recipients that all upstreams delivered to the provider.
 */
function matrixCell(upstream, provider, total) {
  const { trust = 100, state = "open" } = upstream.reputations.find(({ name }) => name === provider) ?? {};
  const { delivered = 0, confirmation } = upstream.rows.get(provider) ?? {};
  const share = total > 0 ? delivered / total : undefined;
  const time = confirmation?.p50Seconds === undefined ? "" : `, median ${formatDuration(confirmation.p50Seconds)}`;
  const obstacle = ["down", "disabled", "refusing"].includes(upstream.state) ? upstream.state : state;
  return element("div", { class: "pair" },
    element("div", { class: "gauge" }, meter(share ?? 0, "Share"), element("b", {}, formatPercent(share))),
    element("small", { class: trust < 50 ? "bad" : trust < 90 ? "warn" : undefined },
      `reputation ${trust === 100 && delivered === 0 ? "untested" : trust}`),
    confirmation
      ? element("div", {}, element("small", {}, `${formatPercent(confirmation.share)} confirmed${time}`)) : null,
    obstacle === "open" ? null : badge(obstacle));
}

/** @param {Upstream[]} upstreams */
function matrix(upstreams) {
  const notable = new Set(upstreams.flatMap(({ reputations }) => reputations.map(({ name }) => name)));
  const names = new Set([...notable, ...upstreams.flatMap(({ rows }) => [...rows.keys()])]);
  const providers = [...names]
    .map(name => ({ name, total: upstreams.reduce((sum, { rows }) => sum + (rows.get(name)?.delivered ?? 0), 0) }))
    .sort((a, b) => b.total - a.total || a.name.localeCompare(b.name))
    .filter(({ name }, rank) => rank < BUSIEST_PROVIDERS || notable.has(name));
  return table("matrix", providers, [
    {
      title: "Provider",
      value: ({ name, total }) => withDetail(element("b", {}, name), `${formatCount(total)} delivered`),
    },
    ...upstreams.map(upstream => ({
      title: upstream.name,
      value: (/** @type {{name: string, total: number}} */ { name, total }) => matrixCell(upstream, name, total),
    })),
  ], "No mail was delivered in this time.");
}

/** @param {Reputation} reputation */
function blockProgress({ state, returningPercent, sinceSeconds, nextProbeSeconds }) {
  if (state === "returning") return `at ${returningPercent}% of its share`;
  const probe = nextProbeSeconds ? `next probe in ${formatDuration(nextProbeSeconds)}` : "the next message is a probe";
  return `for ${formatDuration(sinceSeconds)}; ${probe}`;
}

/** @param {Upstream[]} upstreams */
function blocksSection(upstreams) {
  const blocks = upstreams.flatMap(({ name, reputations }) =>
    reputations.filter(({ state }) => state !== "open").map(reputation => ({ upstream: name, ...reputation })));
  return section(heading("Blocks"), table("blocks", blocks, [
    { title: "Upstream", value: row => row.upstream },
    { title: "Provider", value: row => row.name },
    { title: "State", value: row => withDetail(badge(row.state), blockProgress(row)) },
    { title: "Rejected", layout: "number", value: row => `${row.refusedInBlock} of ${row.resultsInBlock}` },
    { title: "Reason", layout: "text", value: row => row.lastReply },
    {
      title: "Actions", layout: "controls",
      value: row => actionButton("operate", "Reset", () => ({
        title: `Use ${row.upstream} for ${row.name} again?`,
        details: [note("Baton forgets the rejections on all nodes. If they continue, the block returns.")],
        confirm: "Reset",
        submit: posting(`${upstreamPath(row.upstream)}/reset?at=${encodeURIComponent(row.name)}`),
      }), `${row.upstream} at ${row.name}`),
    },
  ], "No mailbox provider blocks an upstream."));
}

/** @param {UpstreamStatus[]} upstreams */
function canariesSection(upstreams) {
  if (upstreams.every(({ canaries }) => !canaries)) return null;
  const rows = upstreams.flatMap(({ name, canaries = [] }) => canaries.map(canary => ({ upstream: name, ...canary })));
  return section(heading("Canaries"), table("canaries", rows, [
    { title: "Upstream", value: row => row.upstream },
    { title: "Provider", value: row => withDetail(row.provider, row.seed) },
    { title: "Result", value: row => withDetail(badge(row.result, row.passed ? "good" : "warn"), row.reason) },
    { title: "Delay", layout: "number", value: row => formatDuration(row.delaySeconds) },
    { title: "SPF", value: row => row.spf },
    { title: "DKIM", value: row => row.dkim },
    { title: "DMARC", value: row => row.dmarc },
    { title: "Share kept", layout: "number", value: row => formatPercent(row.keptShare ?? 1) },
    { title: "Sent", value: row => formatTime(row.time) },
  ], "No canary has a result yet."));
}

async function providerSections() {
  const status = await latestStatus();
  // Reputation is still worth showing if the history is off.
  /** @type {Promise<DeliveryReport[] | string>} */
  const history = Promise.all(status.upstreams.map(({ name }) =>
    get("report", { by: "provider", upstream: name, since: "1h" }))).catch(errorText);
  /** @type {[DeliveryReport[] | string, ...{providers: Reputation[]}[]]} */
  const [result, ...trusts] = await Promise.all(
    [history, ...status.upstreams.map(({ name }) => get(`${upstreamPath(name)}/trust`))]);
  const reports = typeof result === "string" ? [] : result;
  const upstreams = status.upstreams.map((upstream, index) => ({
    ...upstream,
    reputations: trusts[index].providers,
    rows: new Map(reports[index]?.rows.map(row => [row.key, row])),
  }));
  return [
    typeof result === "string" ? warning(`The shares are not available: ${result}`) : null,
    reports[0] ? incompleteWarning(reports[0]) : null,
    section(
      heading("Upstreams by mailbox provider"),
      matrix(upstreams),
      note(reports[0] ? `Shares of the recipients delivered since ${formatTime(reports[0].since)}. ` : null,
        "Reputation is the current score from 0 to 100.")),
    canariesSection(upstreams),
    blocksSection(upstreams),
  ];
}

/** @param {import("../forms.js").Values} message */
async function explanation(message) {
  /** @type {Explanation} */
  const found = await get("upstreams/explain", message);
  return [
    properties({
      "Next upstream": found.next ?? "none is usable now",
      "Provider": found.provider,
      "Route": found.route === "none" ? "no route matches, so all upstreams are used" : found.route,
      "Route opens": found.opensAt && formatTime(found.opensAt),
      "Rewrite": found.rewrite,
      "Mail hosts": found.mailHosts?.join("; "),
    }),
    table("explanation", found.upstreams, [
      { title: "Upstream", value: row => row.tier > 0 ? `${row.name} (fallback ${row.tier})` : row.name },
      { title: "Share now", layout: "number", value: row => formatPercent(row.share) },
      { title: "Weight", layout: "number", value: row => String(row.configured) },
      { title: "Health", layout: "number", value: row => formatPercent(row.health) },
      { title: "Reputation", layout: "number", value: row => formatPercent(row.reputation) },
      { title: "Headroom", layout: "number", value: row => formatPercent(row.headroom) },
      { title: "Cost", layout: "number", value: row => formatPercent(row.cost) },
      { title: "Not used because", value: row => row.obstacle && badge(row.obstacle) },
    ]),
    note("The weight is multiplied by the factors for health, reputation, headroom within limits, and cost."),
  ];
}

/** @type {import("../elements.js").Page} */
export function routerPage(parameters) {
  const message = valuesIn(parameters, EXPLAIN_FIELDS);
  return [
    section(
      heading("Where would a message go?"),
      filterForm("router", EXPLAIN_FIELDS, message, "Explain"),
      message.to ? live(() => explanation(message), 5) : null),
    live(providerSections, 5),
    live(upstreamSections, 1),
  ];
}
