// The overview: current problems, charts of recent mail, and a summary of the queue, upstreams and nodes.

import { actionButton, posting } from "../actions.js";
import {
  badge, buttons, columns, element, figures, heading, incompleteWarning, link, messageLink, note, pageURL, properties,
  section, upstreamState,
} from "../elements.js";
import { formatDecimal, formatDuration, formatPercent, formatShortCount, formatSize } from "../format.js";
import { loadTimeline, periodTabs, recentPeriod, timelineSections } from "../history.js";
import { live } from "../live.js";
import { heldSenderPrompt, queueActionPrompt } from "../queue-actions.js";
import { latestStatus } from "../status.js";
import { table } from "../table.js";

/** @param {import("../status.js").Problem} problem */
function problemCard({ name, severity, summary, says, effect, baton, you, action, subject, includes = [] }) {
  const mail = includes.filter(part => /^(delivery|submissions)-/.test(part.name));
  const effects = [effect, ...mail.map(part => `${part.summary}: ${part.effect}`)];
  return element("div", { class: `problem ${severity === "degraded" ? "bad" : "warn"}` },
    element("h3", {}, `${name}: ${summary}`),
    properties({ "Server reply": says, "Effect": effects.join("; "), "What Baton does": baton, "What to do": you }),
    name === "upstream-silent" ? resendButton(subject) : null,
    action ? remedy(name, action, `(${summary})`) : null);
}

/**
 * @param {string} name
 * @param {{label: string, path: string, body: object}} action
 * @param {string} target
 */
function remedy(name, { label, path, body }, target) {
  if (name !== "sender-held") {
    return actionButton("operate", label, () => ({ title: `${label}?`, submit: posting(path, body) }), target);
  }
  return buttons(
    actionButton("operate", label, () => heldSenderPrompt("release", body), target),
    actionButton("operate", "Cancel held mail", () => heldSenderPrompt("cancel", body), target));
}

/** @param {string | undefined} upstream */
function resendButton(upstream) {
  // The reports on younger mail are not overdue yet.
  const filter = { upstream, olderThan: "15s" };
  return actionButton("operate", "Resend unconfirmed mail",
    () => queueActionPrompt("resend", () => ({ filter })), `of ${upstream}`);
}

/** @param {import("../status.js").QueueStatus} queue */
function queueSection(queue) {
  /** @type {(count: number | undefined, filter: Record<string, string>) => Node | string} */
  const listed = (count, filter) => count ? link(formatShortCount(count), pageURL("queue", filter)) : "0";
  const { oldest } = queue;
  return section(
    heading("Queue now"),
    figures({
      "Messages": listed(queue.messages, {}),
      "Size": formatSize(queue.bytes),
      "Due": listed(queue.due, { state: "due" }),
      "Sending": listed(queue.sending, { state: "sending" }),
      "Retrying": listed(queue.retrying, { state: "retrying" }),
      "No upstream": listed(queue.waitingForUpstream, { state: "waiting" }),
      "Held": listed(queue.held, { state: "held" }),
      "Scheduled": listed(queue.scheduled, { state: "scheduled" }),
      "Cancelled": listed(queue.cancelled, { state: "cancelled" }),
      "Uncertain": listed(queue.uncertain, { uncertain: "on" }),
    }),
    oldest ? note("Oldest: ", messageLink(oldest.id),
      ` to ${oldest.to}, queued for ${formatDuration(oldest.ageSeconds)}.`,
      oldest.lastReply ? ` Last reply: ${oldest.lastReply}` : null) : null);
}

async function problems() {
  const status = await latestStatus();
  return status.problems.length > 0 ? [section(heading("Problems"), ...status.problems.map(problemCard))] : [];
}

async function summary() {
  const status = await latestStatus();
  return [
    incompleteWarning(status),
    note(`In the last minute, ${formatPercent(status.outcome.acceptedShare)} of submissions were accepted, and `,
      `${formatPercent(status.outcome.inTimeShare)} of due mail left in time.`),
    queueSection(status.queue),
    columns(
      section(heading("Upstreams", link("Router", "#router")), table("upstreams", status.upstreams, [
        { title: "Name", value: row => row.name },
        { title: "State", value: upstreamState },
        { title: "Share", layout: "number", value: row => formatPercent(row.share) },
      ])),
      section(heading("Nodes", link("Cluster", "#cluster")), table("nodes", status.nodes, [
        { title: "Name", value: row => row.name },
        { title: "State", value: row => badge(row.state) },
        { title: "Sent/s", layout: "number", value: row => formatDecimal(row.sentPerSecond) },
      ]))),
  ];
}

/** @type {import("../elements.js").Page} */
export function overviewPage(parameters) {
  const since = parameters.get("since") ?? "1h";
  const period = recentPeriod(since);
  const charts = async () => timelineSections(await loadTimeline(period), period.interval);
  return [
    live(problems, 1),
    periodTabs("overview", since),
    live(charts, period.interval === "minute" ? 5 : 60),
    live(summary, 1),
  ];
}
