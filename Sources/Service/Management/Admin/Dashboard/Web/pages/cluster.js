// The cluster: nodes, journals with their replicas, takeovers, and the quarantine.

import { actionButton, posting } from "../actions.js";
import { get } from "../api.js";
import {
  badge, buttons, element, figures, heading, incompleteWarning, link, messageURL, note, section, warning, withDetail,
} from "../elements.js";
import {
  countOf, formatCount, formatDecimal, formatDuration, formatPercent, formatSize, formatTime,
} from "../format.js";
import { live } from "../live.js";
import { latestStatus } from "../status.js";
import { table } from "../table.js";

/** @typedef {import("../status.js").ClusterStatus} ClusterStatus */

/**
 * @param {string} name
 * @param {boolean} isDrained
 */
function drainButton(name, isDrained) {
  const path = `nodes/${encodeURIComponent(name)}`;
  if (isDrained) {
    return actionButton("operate", "Resume", () => ({
      title: `Put node ${name} back in service?`, confirm: "Resume", submit: posting(`${path}/resume`),
    }), name);
  }
  return actionButton("operate", "Drain", async () => {
    /** @type {{safe: boolean, reasons: string[], messages: number}} */
    const { safe, reasons, messages } = await get(`${path}/drain`);
    return {
      title: `Drain node ${name}?`,
      details: [
        note(`It stops accepting mail, and hands over its journals with ${countOf(messages, "message")}.`),
        ...reasons.map(reason => warning(`Not safe: ${reason}`)),
      ],
      confirm: safe ? "Drain" : "Drain anyway",
      isDestructive: !safe,
      submit: posting(`${path}/drain`),
    };
  }, name);
}

/** @param {ClusterStatus} status */
function nodeTable({ nodes, drainedNodes }) {
  return table("nodes", nodes, [
    { title: "Name", value: row => withDetail(element("b", {}, row.name), row.version) },
    {
      title: "State", layout: "nowrap",
      value: row => withDetail(badge(row.state), row.upSeconds === undefined
        ? `silent for ${formatDuration(row.silentSeconds)}` : `up for ${formatDuration(row.upSeconds)}`),
    },
    { title: "Accepted/s", layout: "number", value: row => formatDecimal(row.acceptedPerSecond) },
    { title: "Delivered/s", layout: "number", value: row => formatDecimal(row.sentPerSecond) },
    { title: "Clients", layout: "number", value: row => formatCount(row.clientConnections) },
    { title: "Sync p99", layout: "number", value: row => formatDuration(row.syncP99Seconds) },
    {
      title: "Disk free", layout: "number",
      value: ({ diskFreeBytes = 0, diskTotalBytes }) => diskTotalBytes
        ? withDetail(formatPercent(diskFreeBytes / diskTotalBytes), formatSize(diskFreeBytes)) : formatPercent(),
    },
    { title: "Reachable from", value: row => row.seenBy.join(", ") || "no other node" },
    { title: "Actions", layout: "controls", value: row => drainButton(row.name, drainedNodes.includes(row.name)) },
  ]);
}

/** @param {import("../status.js").Replica} replica */
function replicaBadge({ node, alive, lost, lagBytes }) {
  if (lost || !alive) return badge(`${node} ${lost ? "lost" : "down"}`, "bad");
  return lagBytes ? badge(`${node} ${formatSize(lagBytes)} behind`, "muted") : badge(node, "good");
}

async function load() {
  const status = await latestStatus();
  const { copies, nodes, journals, takeovers } = status;
  return [
    incompleteWarning(status),
    section(figures({
      "Cluster": status.cluster,
      "Live nodes": `${copies.liveNodes} of ${copies.nodes}`,
      "Nodes that may fail": formatCount(copies.mayFail),
      ...status.zones && { "Zones that may fail": status.zones.mayFail ? "1" : "0" },
      "Copies of the queue": `${copies.fewest} of ${copies.wanted}`,
      "Accepted/s": formatDecimal(nodes.reduce((sum, node) => sum + (node.acceptedPerSecond ?? 0), 0)),
      "Delivered/s": formatDecimal(nodes.reduce((sum, node) => sum + (node.sentPerSecond ?? 0), 0)),
    })),
    section(heading("Nodes"), nodeTable(status)),
    section(heading("Journals"), table("journals", journals, [
      { title: "Journal", value: row => element("code", { title: row.id }, row.id.slice(-4)) },
      { title: "Owner", value: row => row.owner ?? badge("none", "bad") },
      { title: "State", value: row => row.state },
      { title: "Size", layout: "number", value: row => formatSize(row.bytes) },
      { title: "Messages", layout: "number", value: row => formatCount(row.unfinished) },
      { title: "Replicas", value: row => element("div", { class: "badges" }, ...row.copies.map(replicaBadge)) },
    ])),
    section(heading("Recent takeovers"), table("takeovers", takeovers, [
      { title: "Time", layout: "nowrap", value: row => formatTime(row.time) },
      { title: "From", value: row => row.from },
      { title: "To", value: row => row.to },
      { title: "Messages", layout: "number", value: row => formatCount(row.messages) },
      { title: "Uncertain", layout: "number", value: row => formatCount(row.uncertain) },
    ])),
  ];
}

/** @param {{id: string}} item */
function quarantineActions({ id }) {
  /** @type {(label: string, effect: string) => HTMLElement | null} */
  const action = (label, effect) => actionButton("operate", label, () => ({
    title: `${label} the quarantined item?`,
    details: [note(effect)],
    confirm: `${label} the item`,
    isDestructive: true,
    submit: posting(`quarantine/${id}/${label.toLowerCase()}`),
  }), id);
  const release = action("Release", "Baton processes it again. If the fault remains, a node crashes again.");
  return release && buttons(release, action("Cancel", "Its mail is not delivered."));
}

async function quarantine() {
  /** @type {{items: {id: string, kind: string, cancelled: boolean, crashes: {node: string, at: string}[]}[]}} */
  const { items } = await get("quarantine");
  if (items.length === 0) return [];
  return [section(heading("Quarantine"), table("quarantine", items, [
    { title: "Item", value: row => row.kind === "message" ? link(row.id, messageURL(row.id)) : row.id },
    { title: "Kind", value: row => withDetail(row.kind, row.cancelled ? "cancelled" : "") },
    {
      title: "Crashes", layout: "text",
      value: row => row.crashes.map(({ node, at }) => `${node} at ${formatTime(at)}`).join(", "),
    },
    { title: "Actions", layout: "controls", value: quarantineActions },
  ]))];
}

/** @type {import("../elements.js").Page} */
export function clusterPage() {
  return [live(quarantine, 5), live(load, 1)];
}
