// Sending domains: SPF, DKIM and DMARC as the DNS has them, the records to publish, and the DKIM keys.

import { actionButton, posting, withCopyButton } from "../actions.js";
import { errorText, get, post } from "../api.js";
import {
  badge, button, buttons, element, heading, incompleteWarning, link, note, pageURL, properties, section, warning,
} from "../elements.js";
import { recentValues } from "../filters.js";
import { formatDate } from "../format.js";
import { filterForm } from "../forms.js";
import { live, refreshRegions } from "../live.js";

/**
 * @typedef {{selector: string, type: string, source: string, subdomains: boolean, state: string, dns: string,
 *   dnsDetail?: string, record: {name: string, type: string, value: string}, by?: string, at?: string}} Key
 * @typedef {{name: string, keys: Key[]}} Domain The newest key is the first.
 * @typedef {{check: string, result: string, text: string, unknown?: boolean, untested?: boolean,
 *   record?: Key["record"]}} Finding
 */

/** Each check takes several DNS queries, so further domains are checked on request. */
const CHECKED_DOMAINS = 10;
/** @type {Record<string, import("../elements.js").Tone>} */
const RESULT_TONES = { pass: "good", warn: "warn", fail: "bad" };
const PUBLISH = "Publish this record. Baton signs with the key once the DNS has it.";
/** @type {Record<string, {text: string, tone: import("../elements.js").Tone} | undefined>} */
const DNS_STATES = {
  published: { text: "DNS record published", tone: "good" },
  missing: { text: "DNS record missing", tone: "bad" },
  wrong: { text: "DNS record wrong", tone: "bad" },
  failed: { text: "DNS lookup failed", tone: "warn" },
  unchecked: { text: "DNS not checked", tone: "muted" },
};
/** @type {Record<string, {tone: import("../elements.js").Tone, advice?: string} | undefined>} */
const KEY_STATES = {
  signing: { tone: "good" },
  pending: { tone: "warn", advice: PUBLISH },
  retired: { tone: "muted", advice: "Delete this record a week after the newer key began signing." },
};

/** @param {{record: Key["record"]}} owner */
function recordProperties({ record }) {
  return {
    "Record name": withCopyButton(record.name, "record name"),
    [`${record.type} value`]: withCopyButton(record.value, "record value"),
  };
}

/** @param {Key} key */
function keyCard(key) {
  const { tone, advice } = KEY_STATES[key.state] ?? {};
  const dns = DNS_STATES[key.dns];
  const origin = key.at ? `added on ${formatDate(key.at)} by ${key.by}` : "from a configuration file";
  return element("div", { class: "key" },
    element("div", { class: "badges" },
      element("h3", {}, `DKIM key ${key.selector}`),
      badge(key.state, tone),
      // Only a key that signs needs its record.
      badge(dns?.text ?? key.dns, key.state !== "signing" && key.dns === "missing" ? tone : dns?.tone)),
    properties({
      "Next step": advice,
      "DNS": key.dnsDetail,
      "Key": `${key.type === "rsa" ? "RSA" : "Ed25519"}${key.subdomains ? ", also for subdomains" : ""}, ${origin}`,
      ...recordProperties(key),
    }));
}

/**
 * A `submit` function that creates a key and shows its record.
 * @param {string} path
 * @returns {import("../actions.js").Prompt["submit"]}
 */
function creatingKey(path) {
  return async ({ name, subdomains, reason }) => {
    /** @type {Domain} */
    const domain = await post(path, { name, subdomains: subdomains ? true : undefined, reason });
    const pending = domain.keys.filter(({ state }) => state === "pending");
    return {
      text: `Created a key for ${domain.name}`,
      details: [
        note(PUBLISH),
        ...pending.map(key => properties(recordProperties(key))),
        note("In a zone file, split the value into quoted strings of at most 255 characters."),
      ],
    };
  };
}

/** @param {Domain} domain */
function domainActions({ name, keys }) {
  if (keys.every(({ source }) => source === "file")) return [];
  const path = `domains/${encodeURIComponent(name)}`;
  const next = keys.some(({ state }) => state === "pending")
    ? actionButton("administer", "Sign now", () => ({
      title: `Sign mail from ${name} with the pending key now?`,
      details: [note("Until recipients can look up its DNS record, the signatures fail.")],
      confirm: "Sign now",
      submit: posting(`${path}/activate`),
    }), `for ${name}`)
    : actionButton("administer", "Rotate", () => ({
      title: `Create a new key for ${name}?`,
      details: [note("The current key keeps signing until the new key's DNS record is published.")],
      confirm: "Rotate",
      submit: creatingKey(`${path}/rotate`),
    }), name);
  return [next, actionButton("administer", "Remove", () => ({
    title: `Remove ${name} and its keys?`,
    details: [note("Baton stops signing with these keys. This cannot be undone.")],
    confirm: "Remove",
    isDestructive: true,
    submit: posting(`${path}/remove`),
  }), name)];
}

/** @param {Finding} finding */
function findingItem({ check, result, text, unknown, untested, record }) {
  return element("li", { "data-check": check },
    element("b", {}, check.toUpperCase()),
    untested ? badge("untested") : badge(unknown ? "unknown" : result, RESULT_TONES[result]),
    element("div", {}, text.replace(/^(unknown|untested): /, ""),
      record ? properties(recordProperties({ record })) : null));
}

/** @param {Domain} domain */
async function findings({ name, keys }) {
  try {
    /** @type {{lines: Finding[], silent: string[]}} */
    const found = await get(`domains/${encodeURIComponent(name)}/check`);
    const lines = found.lines.map(line => keys.some(key => key.record.value === line.record?.value)
      ? { ...line, text: line.text.replace(/:$/, " the record below."), record: undefined } : line);
    return [incompleteWarning(found), element("ul", { class: "findings" }, ...lines.map(findingItem))];
  } catch (error) {
    return [warning(`SPF and DMARC are not checked: ${errorText(error)}`)];
  }
}

/**
 * @param {Domain} domain
 * @param {number} index
 */
async function domainSection(domain, index) {
  const { name, keys } = domain;
  const checks = index < CHECKED_DOMAINS
    ? await findings(domain) : [link("Check SPF and DMARC", pageURL("domains", { name }))];
  return element("section", { class: "domain" }, heading(name, ...domainActions(domain)), ...checks,
    ...keys.map(keyCard));
}

/** Mail needs SPF and DMARC even where the upstream does the signing. */
async function recentSenderDomains() {
  // The history may be turned off.
  const senders = await recentValues("sender", "1d").catch(() => []);
  const names = senders.map(sender => sender.slice(sender.lastIndexOf("@") + 1).toLowerCase());
  return [...new Set(names)].filter(name => /^[a-z\d-]+(\.[a-z\d-]+)+$/.test(name)).slice(0, CHECKED_DOMAINS);
}

/**
 * @param {string[]} names Shown even if they have no key.
 * @param {boolean} includesOthers
 */
async function load(names, includesOthers) {
  /** @type {{domains: Domain[]}} */
  const { domains } = await get("domains");
  const shown = [
    ...domains.filter(({ name }) => includesOthers || names.includes(name)),
    ...names.filter(name => !domains.some(domain => domain.name === name)).map(name => ({ name, keys: [] })),
  ];
  if (shown.length === 0) return [section(note("No domain has a DKIM key or has sent mail in the last day."))];
  return Promise.all(shown.map(domainSection));
}

/** @param {string} text A domain, or a pasted URL or address. */
function domainIn(text) {
  const [authority] = text.toLowerCase().replace(/^([a-z]+:)?\/+/, "").split(/[/?#]/);
  return authority.slice(authority.lastIndexOf("@") + 1).replace(/:\d+$|>$|\.+$/, "");
}

/** @type {import("../elements.js").Page} */
export function domainsPage(parameters) {
  const name = domainIn(parameters.get("name") ?? "");
  const names = name ? [name] : recentSenderDomains();
  const add = actionButton("administer", "Add domain", () => ({
    title: "Add a domain",
    fields: [
      { name: "name", label: "Domain", placeholder: "example.com", required: true },
      { name: "subdomains", label: "Also sign mail from its subdomains", type: "checkbox" },
    ],
    confirm: "Add",
    submit: creatingKey("domains"),
  }));
  return [
    note("The domains that have a DKIM key or have sent mail in the last day, as receiving servers see them."),
    buttons(add, button("Check DNS now", refreshRegions)),
    live(async () => load(await names, !name), 60),
    section(filterForm("domains", [{ name: "name", label: "Any domain" }], { name }, "Check")),
  ];
}
