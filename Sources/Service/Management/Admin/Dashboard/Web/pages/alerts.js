// Alert channels: where Baton reports its problems.

import { actionButton, copyable, posting, shownOnce } from "../actions.js";
import { get, post } from "../api.js";
import { buttons, heading, note, properties, section } from "../elements.js";
import { splitList } from "../forms.js";
import { live } from "../live.js";
import { table } from "../table.js";

/** @typedef {{name: string, format: string, target: string, severity: string}} Channel */

/** @type {import("../forms.js").Field[]} */
const URL_FIELDS = [
  { name: "url", label: "URL", required: true },
  { name: "format", label: "Format", options: ["json", "slack", "alertmanager", "heartbeat"] },
  { name: "allowPrivate", label: "Allow a private address or plain HTTP", type: "checkbox" },
];
const MAIL_FIELDS = [
  { name: "from", label: "From", required: true },
  { name: "to", label: "To", hint: "Mail cannot report that no mail leaves, so add a URL too.", required: true },
];

/** @param {string} severity */
function severityText(severity) {
  return severity === "degraded" ? "only degraded service" : "all problems";
}

/**
 * @param {string} label
 * @param {import("../forms.js").Field[]} fields
 */
function addButton(label, fields) {
  return actionButton("administer", label, () => ({
    title: "Add an alert channel",
    fields: [
      { name: "name", label: "Name", required: true },
      ...fields,
      { name: "severity", label: "Reports", options: ["warning", "degraded"], optionText: severityText },
    ],
    confirm: "Add",
    async submit({ to, allowPrivate, ...values }) {
      const { secret } = await post("alerts", { ...values, to: splitList(to), allowPrivate: Boolean(allowPrivate) });
      return {
        text: `Added the alert channel ${values.name}`,
        details: secret ? [properties({ "Verification key": copyable(secret) }), shownOnce()] : undefined,
      };
    },
  }));
}

/** @param {Channel} channel */
function actions({ name }) {
  const path = `alerts/${encodeURIComponent(name)}`;
  const test = actionButton("operate", "Test",
    () => ({ title: `Send a test alert to ${name}?`, confirm: "Send", submit: posting(`${path}/test`) }), name);
  return test && buttons(test, actionButton("administer", "Remove", () => ({
    title: `Remove the alert channel ${name}?`,
    confirm: "Remove",
    isDestructive: true,
    submit: posting(`${path}/remove`),
  }), name));
}

async function load() {
  /** @type {{channels: Channel[]}} */
  const { channels } = await get("alerts");
  return [table("channels", channels, [
    { title: "Name", value: row => row.name },
    { title: "Format", value: row => row.format },
    { title: "Target", layout: "text", value: row => row.target },
    { title: "Reports", value: row => severityText(row.severity) },
    { title: "Actions", layout: "controls", value: actions },
  ], "There are no alert channels.")];
}

/** @type {import("../elements.js").Page} */
export function alertsPage() {
  return [
    note("Baton tells these channels when a problem begins and ends."),
    section(heading("Channels", addButton("Add URL", URL_FIELDS), addButton("Add mail", MAIL_FIELDS)), live(load, 30)),
  ];
}
