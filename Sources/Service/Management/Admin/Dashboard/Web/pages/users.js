// Who may send: keys, SMTP users, and the addresses that are banned from logging in.

import { actionButton, copyable, posting, shownOnce } from "../actions.js";
import { get, post } from "../api.js";
import { buttons, heading, note, properties, section, warning } from "../elements.js";
import { formatCount, formatDate, formatTime } from "../format.js";
import { filterForm, splitList } from "../forms.js";
import { live } from "../live.js";
import { table } from "../table.js";
import { PERMISSION_FIELDS, hourlyLimit, senderLink } from "./sender.js";

/**
 * @typedef {import("../actions.js").Prompt} Prompt
 * @typedef {import("./sender.js").Account} Account
 * @typedef {Account & {accessKeyId?: string, isUser?: boolean}} Row
 * @typedef {{address: string, reason: string, until: string}} Ban
 */

/** A users file may have 100,000 entries. */
const SHOWN = 100;

/** @type {import("../forms.js").Field[]} */
const ACCOUNT_FIELDS = [{ name: "name", label: "Name", required: true }, ...PERMISSION_FIELDS];

/** @type {import("../table.js").Column<Account>[]} */
const ACCOUNT_COLUMNS = [
  { title: "Name", value: row => senderLink(row.name) },
  { title: "May send as", layout: "text", value: row => row.senders.join(", ") },
  { title: "Hourly limit", value: hourlyLimit },
  { title: "Changed", value: row => row.at ? `${formatDate(row.at)} by ${row.by}` : "in the users file" },
];

/** @param {import("../forms.js").Values} values */
function accountRequest({ name, senders, messagesPerHour, recipientsPerHour, reason }) {
  /** @type {(text?: string) => number | undefined} */
  const limit = text => text ? Number(text) : undefined;
  return {
    name, senders: splitList(senders), messagesPerHour: limit(messagesPerHour),
    recipientsPerHour: limit(recipientsPerHour), reason,
  };
}

/**
 * @param {string} text
 * @param {{name: string, password: string, warning?: string}} response
 */
function passwordOutcome(text, response) {
  const credentials = properties({ "User": copyable(response.name), "Password": copyable(response.password) });
  return { text, details: [credentials, shownOnce(), response.warning ? warning(response.warning) : null] };
}

/** @param {Row} user */
function userActions({ name, source }) {
  if (source === "file") return null;
  const renew = actionButton("administer", "New password", () => ({
    title: `Give the user ${name} a new password?`,
    details: [note("The old password stops working on all nodes.")],
    confirm: "Replace the password",
    isDestructive: true,
    submit: async ({ reason }) => passwordOutcome(
      `The user ${name} has a new password`, await post("users", { name, replace: true, newPassword: true, reason })),
  }), `for ${name}`);
  return renew && buttons(renew, removeButton("user", name));
}

/** @returns {Prompt} */
function addKeyPrompt() {
  return {
    title: "Add a key",
    fields: [
      ...ACCOUNT_FIELDS,
      { name: "smtp", label: "Also as an SMTP password", type: "checkbox", hint: "The user name is the key's name." },
      { name: "ses", label: "For a client of Amazon SES", type: "checkbox" },
    ],
    confirm: "Add",
    async submit(values) {
      /** @type {{key: string, accessKeyId?: string, warning?: string}} */
      const { key, accessKeyId, warning: text } = await post(
        "keys", { ...accountRequest(values), ses: Boolean(values.ses), smtp: values.smtp ? true : undefined });
      const credentials = properties({ "Access key ID": accessKeyId && copyable(accessKeyId), "Key": copyable(key) });
      return { text: `Added the key ${values.name}`, details: [credentials, shownOnce(), text ? warning(text) : null] };
    },
  };
}

/**
 * @param {"user" | "key"} kind
 * @param {string} name
 */
function removeButton(kind, name) {
  return actionButton("administer", "Remove", () => ({
    title: `Remove the ${kind} ${name}?`,
    details: [note("All nodes reject it from now on.")],
    fields: [{ name: "hold", label: "Hold its queued mail", type: "checkbox", hint: "Otherwise it is delivered." }],
    confirm: "Remove",
    isDestructive: true,
    submit: ({ hold, ...values }) => posting(`${kind}s/remove`, { name, hold: Boolean(hold) })(values),
  }), `${kind} ${name}`);
}

/** @param {Row} row */
function protocols({ isUser, smtp }) {
  if (isUser) return "SMTP (a user)";
  return smtp ? "HTTP, SMTP" : "HTTP";
}

/** @param {string} match A part of the name. */
async function accounts(match) {
  /** @type {[{keys: Row[]}, {users: Row[]}]} */
  const [{ keys }, { users }] = await Promise.all([get("keys"), get("users")]);
  const rows = [...keys, ...users.map(user => ({ ...user, isUser: true }))]
    .filter(({ name }) => name.toLowerCase().includes(match.toLowerCase()));
  return [
    table("keys", rows.slice(0, SHOWN), [
      ...ACCOUNT_COLUMNS,
      { title: "Works over", value: protocols },
      ...(keys.some(key => key.accessKeyId)
        ? [{ title: "SES access key ID", value: (/** @type {Row} */ row) => row.accessKeyId }] : []),
      {
        title: "Actions", layout: "controls",
        value: (/** @type {Row} */ row) => row.isUser ? userActions(row) : removeButton("key", row.name),
      },
    ], match ? "No name matches." : "None."),
    rows.length > SHOWN ? note(`These are the first ${SHOWN} of ${formatCount(rows.length)}. Search by name.`) : null,
  ];
}

async function bans() {
  /** @type {{bans: Ban[]}} */
  const found = await get("bans");
  return [table("bans", found.bans, [
    { title: "Address", value: row => row.address },
    { title: "Reason", layout: "text", value: row => row.reason },
    { title: "Until", layout: "nowrap", value: row => formatTime(row.until) },
    {
      title: "Actions", layout: "controls",
      value: ({ address }) => actionButton("operate", "Lift", () => ({
        title: `Allow logins from ${address} again?`,
        confirm: "Lift",
        submit: posting("bans/lift", { addresses: [address] }),
      }), `the ban of ${address}`),
    },
  ], "No address is banned for failed logins.")];
}

/** @type {import("../elements.js").Page} */
export function usersPage(parameters) {
  const match = parameters.get("match") ?? "";
  return [
    section(filterForm("users", [{ name: "match", label: "Name contains" }], { match }, "Search")),
    section(heading("Keys", actionButton("administer", "Add key", addKeyPrompt)), live(() => accounts(match), 30)),
    section(heading("Banned addresses"), live(bans, 10)),
  ];
}
