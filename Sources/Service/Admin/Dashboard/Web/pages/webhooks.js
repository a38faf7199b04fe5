// Webhooks: their backlogs and errors, and adding, testing, replaying and removing them.

import { actionButton, copyable, posting, shownOnce } from "../actions.js";
import { get, post } from "../api.js";
import { badge, buttons, element, heading, note, properties, section } from "../elements.js";
import { formatCount, formatTime } from "../format.js";
import { splitList } from "../forms.js";
import { live } from "../live.js";

/**
 * @typedef {{name: string, url: string, format: string, users: string[], events: string[], delivered: number,
 *   waiting: number, dropped: number, failingSince?: string, lastError?: string}} Webhook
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

/** @param {Webhook} webhook */
function webhookSection({ name, url, format, users, events, delivered, waiting, dropped, failingSince, lastError }) {
  return element("section", { class: "webhook" },
    heading(name, ...actions(name)),
    properties({
      "State": badge(failingSince ? "failing" : "active"),
      "Failing since": failingSince && `${formatTime(failingSince)} UTC`,
      "Last error": lastError,
      "URL": url,
      "Format": format,
      "Mail of": users.join(", ") || "all users",
      "Events": events.join(", "),
      "Totals": `${formatCount(delivered)} delivered, ${formatCount(waiting)} waiting, ${formatCount(dropped)} dropped`,
    }));
}

async function load() {
  /** @type {{webhooks: Webhook[]}} */
  const { webhooks } = await get("webhooks");
  return webhooks.length > 0 ? webhooks.map(webhookSection) : [section(note("There are no webhooks."))];
}

/** @type {import("../elements.js").Page} */
export function webhooksPage() {
  return [
    note("A webhook tells an application about deliveries, bounces and complaints."),
    buttons(actionButton("administer", "Add webhook", addPrompt)),
    live(load, 5),
  ];
}
