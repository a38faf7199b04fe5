// One sender: its key or user with their secrets, its usage and rates, and its refused mail.

import { actionButton, copyable, posting, shownOnce } from "../actions.js";
import { get, post } from "../api.js";
import { badge, buttons, heading, link, note, pageURL, properties, section, warning, withDetail } from "../elements.js";
import { countOf, formatCount, formatSender, formatSize, formatTime } from "../format.js";
import { splitList } from "../forms.js";
import { loadTimeline, periodTabs, recentPeriod, timelineSections } from "../history.js";
import { live } from "../live.js";
import { table } from "../table.js";

/**
 * @typedef {{state: string, expires?: string, lastUsed?: string, lastClient?: string}} Secret
 * @typedef {{name: string, senders: string[], messagesPerHour?: number, recipientsPerHour?: number, by?: string,
 *   at?: string, networks?: string[], priority?: string, tracking?: string, smtp?: boolean, source?: string,
 *   maximumMessageSize?: number, providerHeaders?: boolean, bounceMail?: string, secrets: Secret[]}} Account
 * @typedef {{user?: string, client: string, sender?: string, recipient?: string, code: number, reply: string,
 *   count: number, at: string}} Refusal
 */

/** @param {string} name */
export function senderLink(name) {
  return link(name, pageURL("sender", { name }));
}

/** @param {Account} account */
export function hourlyLimit({ messagesPerHour, recipientsPerHour }) {
  return [
    messagesPerHour && countOf(messagesPerHour, "message"),
    recipientsPerHour && countOf(recipientsPerHour, "recipient"),
  ].filter(Boolean).join(", ") || "none";
}

/** @param {Refusal} refusal */
function refusedRecipient({ recipient, reply }) {
  // The text of `Suppression.refusal`.
  const isSuppressed = recipient && reply.includes("has been on the suppression list");
  return isSuppressed ? link(recipient, pageURL("suppressions", { for: recipient })) : recipient;
}

/**
 * @param {{moreRefused?: boolean}} found
 * @param {Record<string, string>} filter The search that found it.
 */
export function moreRefusals({ moreRefused }, filter) {
  const url = pageURL("mail", { ...filter, state: "refused" });
  return moreRefused ? note("These are the newest. ", link("Show all", url)) : null;
}

/**
 * @param {Refusal[] | undefined} refused
 * @param {Node | null} more Leads to further refusals.
 */
export function refusalSection(refused, more) {
  return section(heading("Refused mail, newest first"), table("refused", refused ?? [], [
    { title: "Last", layout: "nowrap", value: row => formatTime(row.at) },
    { title: "Times", layout: "number", value: row => formatCount(row.count) },
    { title: "Sender", value: row => row.user ? withDetail(senderLink(row.user), row.client) : row.client },
    { title: "From", value: row => row.sender === undefined ? null : formatSender(row.sender) },
    { title: "To", value: refusedRecipient },
    { title: "Reply", layout: "text", value: row => row.reply },
  ], "No refused mail."), more);
}

/** @type {import("../forms.js").Field[]} */
export const PERMISSION_FIELDS = [
  { name: "senders", label: "May send as", hint: "A list of addresses or domains, or * for any.", required: true },
  { name: "messagesPerHour", label: "Messages per hour (optional)", type: "number" },
  { name: "recipientsPerHour", label: "Recipients per hour (optional)", type: "number" },
];
const SETTING_FIELDS = [
  ...PERMISSION_FIELDS,
  { name: "networks", label: "Networks (optional)", hint: "Where it may connect from, such as 10.0.0.0/8." },
  { name: "priority", label: "Priority", options: ["default", "low", "normal", "high"] },
  { name: "tracking", label: "Tracking", options: ["default", "all", "opens", "clicks", "none"] },
];

/** @param {Account} account */
function settingFields(account) {
  /** @type {Record<string, unknown>} */
  const current = { ...account, senders: account.senders.join(", "), networks: account.networks?.join(", ") };
  return SETTING_FIELDS.map(one => ({ ...one, value: String(current[one.name] ?? one.options?.[0] ?? "") }));
}

/**
 * The defaults remove a restriction whose field was emptied.
 * @param {import("../forms.js").Values} values
 * @returns {Record<string, unknown>}
 */
function parseSettings({ senders, networks = "*", messagesPerHour = "0", recipientsPerHour = "0", ...values }) {
  return {
    ...values, senders: splitList(senders), networks: splitList(networks),
    messagesPerHour: Number(messagesPerHour), recipientsPerHour: Number(recipientsPerHour),
  };
}

/**
 * Saves only the edited fields, so that it undoes no change that was made in the meantime.
 * @param {string} kind
 * @param {Account} account
 */
function editButton(kind, account) {
  const { name } = account, fields = settingFields(account);
  return actionButton("administer", "Edit", () => ({
    title: `Edit the ${kind} ${name}`,
    fields,
    confirm: "Save",
    async submit(values) {
      const edited = fields.filter(one => (values[one.name] ?? "") !== one.value);
      if (edited.length === 0) return { text: "Nothing was changed." };
      const [latest] = await accountsNamed(kind, name);
      // The request would create the account again.
      if (!latest) throw new Error(`The ${kind} ${name} has been removed.`);
      const stale = settingFields(latest)
        .find(now => edited.some(one => one.name === now.name && one.value !== now.value));
      if (stale) throw new Error(`"${stale.label}" was changed in the meantime. Go back and edit it again.`);
      const settings = parseSettings(values);
      const changes = Object.fromEntries(edited.map(one => [one.name, settings[one.name]]));
      await post(`${kind}s`, { ...changes, name, replace: true, reason: values.reason });
      return { text: `Saved the ${kind} ${name}.` };
    },
  }), `${kind} ${name}`);
}

/**
 * @param {string} kind
 * @param {string} name
 */
async function accountsNamed(kind, name) {
  /** @type {Account[]} */
  const all = (await get(`${kind}s`))[`${kind}s`];
  return all.filter(account => account.name === name);
}

/**
 * @param {string} kind
 * @param {Account} account
 */
function rotationButtons(kind, { name, secrets }) {
  const rotate = actionButton("administer", "Rotate", () => ({
    title: `Give the ${kind} ${name} a new secret?`,
    fields: [
      { name: "keep", label: "Keep the old secret for", options: ["7d", "24h", "1h", "0"], hint: "0 after a leak." },
    ],
    confirm: "Rotate",
    async submit(values) {
      const { key, password, accessKeyId } = await post(`${kind}s/rotate`, { name, ...values });
      const secret = { "Access key ID": accessKeyId && copyable(accessKeyId), "Secret": copyable(key ?? password) };
      return { text: `The ${kind} ${name} has a new secret`, details: [properties(secret), shownOnce()] };
    },
  }), `${kind} ${name}`);
  const finish = actionButton("administer", "End old secrets", () => ({
    title: `End the old secrets of the ${kind} ${name}?`,
    details: [note("Applications that still use one can no longer send.")],
    isDestructive: true,
    async submit({ reason }) {
      await post(`${kind}s/rotate`, { name, finish: true, reason });
      return { text: `Only the current secret of ${name} is valid` };
    },
  }), `of ${kind} ${name}`);
  return [rotate, secrets.some(secret => secret.state === "old") ? finish : null];
}

/**
 * @param {"key" | "user"} kind
 * @param {string} name
 */
async function credential(kind, name) {
  return (await accountsNamed(kind, name)).map(account => section(
    heading(kind === "key" ? "API key" : "SMTP user",
      ...(account.source === "file" ? [] : [editButton(kind, account), ...rotationButtons(kind, account)])),
    properties({
      "May send as": account.senders.join(", "),
      "Hourly limit": hourlyLimit(account),
      "Networks": account.networks?.join(", ") ?? "any",
      "Priority": account.priority,
      "Tracking": account.tracking,
      "SMTP login": account.smtp ? "allowed" : null,
      "Maximum size": account.maximumMessageSize ? formatSize(account.maximumMessageSize) : null,
      "Provider headers": account.providerHeaders === undefined ? null : account.providerHeaders ? "on" : "off",
      "Bounce mail": kind === "key" ? account.bounceMail ?? "default" : null,
    }),
    table(`${kind}-secrets`, account.secrets, [
      { title: "Secret", value: row => badge(row.state, row.state === "current" ? "good" : undefined) },
      { title: "Expires", layout: "nowrap", value: row => row.expires ? formatTime(row.expires) : "never" },
      { title: "Last used", layout: "nowrap", value: row => row.lastUsed && formatTime(row.lastUsed) },
      { title: "From", value: row => row.lastClient },
    ])));
}

/** @param {string} name */
async function state(name) {
  /** @type {{rules: import("../status.js").Rule[]}} */
  const { rules } = await get("rules");
  const rule = rules.find(one => one.mail === "user" && one.value === name && !one.provider)
    ?? rules.find(({ sender }) => sender?.user === name && Object.keys(sender).length === 1);
  const subject = { mail: "user", value: name };
  const action = rule
    ? actionButton("operate", "Resume", () => ({
      title: `Accept mail from ${name} again?`,
      details: [note("Afterwards, check its queued mail for messages that are still held.")],
      submit: posting("rules/remove", { ...subject, action: rule.action }),
    }), name)
    : actionButton("operate", "Suspend", () => ({
      title: `Suspend ${name}?`,
      fields: [
        { name: "action", label: "New mail", options: ["hold", "reject"], hint: "Held mail is kept in the queue." },
        { name: "until", label: "Until (optional)", placeholder: "2h, or a date" },
      ],
      confirm: "Suspend",
      isDestructive: true,
      submit: posting("rules", subject),
    }), name);
  return [section(
    heading(name, action),
    rule ? warning(`Suspended by ${rule.by}: new mail is ${rule.action === "hold" ? "held" : "rejected"}.`) : null,
    buttons(...Object.entries({ mail: "Its mail", queue: "Queued mail", report: "Full report" })
      .map(([page, text]) => link(text, pageURL(page, { user: name })))))];
}

/** @type {import("../elements.js").Page} */
export function senderPage(parameters) {
  const name = parameters.get("name") ?? "", since = parameters.get("since") ?? "1d";
  async function credentials() {
    const found = (await Promise.all([credential("key", name), credential("user", name)])).flat();
    return found.length > 0 ? found : [warning("No key or user has this name.")];
  }
  async function usage() {
    const period = recentPeriod(since);
    return timelineSections(await loadTimeline(period, { user: name }), period.interval);
  }
  async function refusals() {
    const found = await get("mail", { state: "refused", user: name, limit: "20" });
    return [refusalSection(found.refused, moreRefusals(found, { user: name }))];
  }
  return [
    live(() => state(name), 10), live(credentials, 30), live(refusals, 30),
    periodTabs("sender", since, { name }), live(usage, 60),
  ];
}
