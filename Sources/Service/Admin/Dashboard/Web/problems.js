// The cluster's problems, each with the buttons that solve it and links to the pages that show it.

import { actionButton, posting } from "./actions.js";
import { buttons, element, heading, link, pageURL, properties, section } from "./elements.js";
import { localizeTimes } from "./format.js";
import { heldSenderPrompt, queueActionPrompt } from "./queue-actions.js";
import { latestStatus } from "./status.js";

/** @typedef {import("./status.js").Problem} Problem */

const ROUTER = { "Upstreams": "#router" };
const QUEUE = { "Queued mail": pageURL("queue", { by: "reply" }) };
const BOUNCES = { "Bounced mail": pageURL("mail", { state: "bounced", since: "1d" }) };
const DOMAINS = { "Domains": "#domains" };
const NODES = { "Nodes": "#cluster" };

/**
 * @param {Problem} problem
 * @returns {Record<string, string>} URLs by the texts of their links.
 */
function relatedPages({ name, subject = "", summary }) {
  switch (name) {
    case "mail-refused":
      return { "Refused mail": pageURL("mail", { state: "refused", user: subject }), "Users and keys": "#users" };
    case "submissions-deferred": return { "Refused mail": pageURL("mail", { state: "refused" }), ...NODES };
    case "credential-expiring":
    case "foreign-from": return { [`Settings of ${subject}`]: pageURL("sender", { name: subject }) };
    case "complaint-rate":
    case "sender-reputation": return { "Rates by user": pageURL("report", { by: "user", since: "1d" }), ...BOUNCES };
    case "sender-held":
    case "mail-rescued": return { "Held mail": pageURL("queue", { state: "held" }) };
    case "sender-rejected": return { ...BOUNCES, ...QUEUE, ...DOMAINS };
    case "bounce-storm":
    case "bounces-dropped": return BOUNCES;
    case "dkim-unpublished": return DOMAINS;
    case "check-failed": return /^(SPF|DKIM|DMARC) /.test(summary) ? DOMAINS : { ...ROUTER, ...NODES };
    case "suspended":
    case "redirected": return { "Rules for future mail": "#queue" };
    case "records-full": return { "Suppressions": "#suppressions", "Rules for future mail": "#queue" };
    case "queue-full":
    case "destination-deferred":
    case "provider-outage": return QUEUE;
    case "webhook-failing":
    case "events-lost": return { "Webhooks": "#webhooks" };
    case "alert-failing": return { "Alert channels": "#alerts" };
    case "broadcast-stalled": return { "The broadcast": `#broadcast/${encodeURIComponent(subject)}` };
    case "quarantined":
    case "node-crashed": return { "Quarantine": "#cluster" };
    case "canary-failed":
    case "mailbox-unreadable":
    case "feedback-failing": return ROUTER;
    case "upstream-silent":
      return { "Unconfirmed mail": pageURL("queue", { state: "unconfirmed", upstream: subject }), ...ROUTER };
    default: return /upstream|^(delivery|oauth|source)-/.test(name) ? { ...ROUTER, ...QUEUE } : NODES;
  }
}

/**
 * Gives each step a line, and sets off the command that ends it.
 * @param {string} advice
 */
function steps(advice) {
  return element("div", {}, ...advice.split(" · ").map(step => {
    const [, text = step, command] = /^(|.*: )(baton [^,;:(]+)$/.exec(step) ?? [];
    return element("div", {}, text, command ? element("code", {}, command) : null);
  }));
}

/**
 * @param {Problem} problem
 * @param {string} time
 */
function problemCard(problem, time) {
  const { name, severity, summary, says, effect, baton, you, action, subject, includes = [] } = problem;
  const mail = includes.filter(part => /^(delivery|submissions)-/.test(part.name));
  const effects = [effect, ...mail.map(part => `${part.summary}: ${part.effect}`)];
  return element("div", { class: `problem ${severity === "degraded" ? "bad" : "warn"}` },
    element("h3", {}, `${name}: ${localizeTimes(summary, time)}`),
    properties({
      "Server reply": says,
      "Effect": localizeTimes(effects.join("; "), time),
      "What Baton does": localizeTimes(baton, time),
      "What to do": steps(you),
    }),
    buttons(
      name === "upstream-silent" ? resendButton(subject) : null,
      action ? remedy(name, action, `(${summary})`) : null,
      ...Object.entries(relatedPages(problem)).map(([text, url]) => link(text, url))));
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

export async function problems() {
  const status = await latestStatus();
  const cards = status.problems.map(problem => problemCard(problem, status.time));
  return cards.length > 0 ? [section(heading("Problems"), ...cards)] : [];
}
