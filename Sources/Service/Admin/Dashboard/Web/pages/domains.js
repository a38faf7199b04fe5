// Sending domains: their DKIM keys, the DNS records to publish, and whether the DNS has them.

import { actionButton, copyable, posting } from "../actions.js";
import { get, post } from "../api.js";
import { badge, button, buttons, element, heading, note, properties, section } from "../elements.js";
import { formatDate } from "../format.js";
import { live, refreshRegions } from "../live.js";

/**
 * @typedef {{selector: string, type: string, source: string, subdomains: boolean, state: string, dns: string,
 *   dnsDetail?: string, record: {name: string, type: string, value: string}, by?: string, at?: string}} Key
 * @typedef {{name: string, keys: Key[]}} Domain The newest key is the first.
 */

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

/** @param {Key} key */
function recordProperties({ record }) {
  return { "Record name": copyable(record.name), [`${record.type} value`]: copyable(record.value) };
}

/** @param {Key} key */
function keyCard(key) {
  const { tone, advice } = KEY_STATES[key.state] ?? {};
  const dns = DNS_STATES[key.dns];
  const origin = key.at ? `added on ${formatDate(key.at)} by ${key.by}` : "from a configuration file";
  return element("div", { class: "key" },
    element("div", { class: "badges" },
      element("h3", {}, `Selector ${key.selector}`),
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

async function load() {
  /** @type {{domains: Domain[]}} */
  const { domains } = await get("domains");
  if (domains.length === 0) return [section(note("No domain has a DKIM key."))];
  return domains.map(domain => element("section", { class: "domain" },
    heading(domain.name, ...domainActions(domain)), ...domain.keys.map(keyCard)));
}

/** @type {import("../elements.js").Page} */
export function domainsPage() {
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
    note("Baton signs mail from these domains with DKIM."),
    buttons(add, button("Check DNS now", refreshRegions)),
    live(load, 30),
  ];
}
