// Webhooks: their backlogs and recent requests, and adding, testing, replaying and removing them.

import { actionButton, copyable, posting, shownOnce } from "../actions.js";
import { errorText, get, post } from "../api.js";
import {
  badge, buttons, element, heading, incompleteWarning, link, messageURL, note, properties, section,
} from "../elements.js";
import { formatCount, formatDuration, formatTime } from "../format.js";
import { splitList } from "../forms.js";
import { live } from "../live.js";
import { table } from "../table.js";

/**
 * @typedef {{name: string, url: string, format: string, users: string[], events: string[], delivered: number,
 *   waiting: number, dropped: number, failingSince?: string, lastError?: string}} Webhook
 * @typedef {{time: string, node: string, seconds: number, events: number, kinds: string[], message?: string,
 *   error?: string}} SentRequest
 */

/** @returns {import("../actions.js").Prompt} */
function addPrompt() {
  return {
    title: "Add a webhook",
    fields: [
      { name: "name", label: "Name", required: true },
      { name: "url", label: "URL", placeholder: "https://shop.example.com/events", required: true },
      { name: "format", label: "Format", options: ["standard", "sendgrid", "mailgun", "postmark", "resend", "ses"] },
      { name: "events", label: "Events (optional)", hint: "For example: bounced, complained. The default is all." },
      { name: "users", label: "Users or keys (optional)", hint: "Whose mail it reports. The default is all." },
      { name: "allowPrivate", label: "Allow a private address or plain HTTP", type: "checkbox" },
    ],
    confirm: "Add",
    async submit({ events, users, allowPrivate, ...values }) {
      /** @type {{name: string, secret?: string}} */
      const { name, secret } = await post("webhooks",
        { ...values, events: splitList(events), users: splitList(users), allowPrivate: Boolean(allowPrivate) });
      return {
        text: `Added the webhook ${name}`,
        details: secret ? [properties({ "Verification key": copyable(secret) }), shownOnce()] : undefined,
      };
    },
  };
}

/** @param {string} name */
function actions(name) {
  const path = `webhooks/${encodeURIComponent(name)}`;
  return [
    actionButton("operate", "Test",
      () => ({ title: `Send a sample event to ${name}?`, confirm: "Send", submit: posting(`${path}/test`) }), name),
    actionButton("operate", "Replay", () => ({
      title: `Send past events to ${name} again?`,
      fields: [
        { name: "since", label: "Since", hint: "A duration such as 2h, or a date.", required: true },
        { name: "until", label: "Until (optional)" },
      ],
      confirm: "Replay",
      submit: posting(`${path}/replay`),
    }), name),
    actionButton("administer", "Remove", () => ({
      title: `Remove the webhook ${name}?`,
      details: [note("Events that are still waiting for it are not sent.")],
      confirm: "Remove",
      isDestructive: true,
      submit: posting(`${path}/remove`),
    }), name),
  ];
}

/** @param {SentRequest} request */
function eventsCell({ events, kinds, message }) {
  if (!message) return `${kinds[0]} (test)`;
  return events === 1 ? link(kinds[0], messageURL(message)) : `${formatCount(events)} events: ${kinds.join(", ")}`;
}

/** @param {string} name */
async function recentRequests(name) {
  /** @type {{requests: SentRequest[], silent: string[]}} */
  const found = await get(`webhooks/${encodeURIComponent(name)}/requests`);
  return [
    incompleteWarning(found),
    table(`requests-${name}`, found.requests, [
      { title: "Time", layout: "nowrap", value: row => formatTime(row.time) },
      { title: "Events", value: eventsCell },
      { title: "Result", value: row => badge(row.error ?? "accepted", row.error ? "bad" : "good") },
      { title: "Duration", layout: "number", value: row => formatDuration(row.seconds) },
      { title: "Node", value: row => row.node },
    ], "None since the nodes started."),
  ];
}

/** @param {Webhook} webhook */
async function webhookSection(webhook) {
  const { name, url, format, users, events, delivered, waiting, dropped, failingSince, lastError } = webhook;
  const requests = await recentRequests(name).catch(error => [note(errorText(error))]);
  return element("section", { class: "webhook" },
    heading(name, ...actions(name)),
    properties({
      "State": badge(failingSince ? "failing" : "active"),
      "Failing since": failingSince && formatTime(failingSince),
      "Last error": lastError,
      "URL": url,
      "Format": format,
      "Mail of": users.join(", ") || "all users",
      "Events": events.join(", "),
      "Totals": `${formatCount(delivered)} delivered, ${formatCount(waiting)} waiting, ${formatCount(dropped)} dropped`,
    }),
    element("h3", {}, "Recent requests"),
    ...requests);
}

async function load() {
  /** @type {{webhooks: Webhook[]}} */
  const { webhooks } = await get("webhooks");
  return webhooks.length > 0 ? Promise.all(webhooks.map(webhookSection)) : [section(note("There are no webhooks."))];
}

/** @type {import("../elements.js").Page} */
export function webhooksPage() {
  return [
    note("A webhook tells an application about deliveries, bounces and complaints."),
    buttons(actionButton("administer", "Add webhook", addPrompt)),
    live(load, 5),
  ];
}
