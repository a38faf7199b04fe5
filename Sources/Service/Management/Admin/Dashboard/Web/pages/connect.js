// How applications and devices reach Baton, with examples to copy, and a test message.

import { actionButton } from "../actions.js";
import { get, hasRole, post } from "../api.js";
import { element, heading, incompleteWarning, link, messageURL, note, section } from "../elements.js";
import { bareAddress } from "../forms.js";
import { live } from "../live.js";
import { table } from "../table.js";

/**
 * @typedef {{host: string, port: number, tls: string, authentication: string}} Listener
 * @typedef {{name: string, smtp: Listener[], api?: Listener, relayFrom: string[], certificateNames: string[]}} Member
 * @typedef {Listener & {nodes: string[]}} Address
 */

/** @type {Record<string, string>} */
const ENCRYPTION = { off: "none", optional: "STARTTLS (optional)", required: "STARTTLS", implicit: "TLS" };
/** @type {Record<string, string>} */
const LOGINS = { off: "none; only trusted networks", optional: "outside trusted networks", required: "required" };

/**
 * The name that clients most likely use. A node knows nothing of the load balancer in front of it.
 * @param {Listener} listener
 * @param {Member} node
 */
function clientHost({ host, tls }, { certificateNames }) {
  const literal = host.includes(":") ? `[${host}]` : host;
  if (host.startsWith("127.") || host === "::1") return literal;
  const names = tls === "off" ? [] : certificateNames.filter(name => !name.startsWith("*"));
  if (names.length > 0) return names.includes(location.hostname) ? location.hostname : names[0];
  return ["0.0.0.0", "::"].includes(host) ? location.hostname : literal;
}

/**
 * Merges the listeners that look the same to a client.
 * @param {Member[]} nodes
 * @param {(node: Member) => Listener[]} listeners
 */
function addresses(nodes, listeners) {
  /** @type {Map<string, Address>} */
  const merged = new Map();
  for (const node of nodes) {
    for (const listener of listeners(node)) {
      const host = clientHost(listener, node);
      const key = [host, listener.port, listener.tls, listener.authentication].join(" ");
      merged.set(key, { ...listener, host, nodes: [...new Set([...merged.get(key)?.nodes ?? [], node.name])] });
    }
  }
  return [...merged.values()];
}

/**
 * @param {string} id
 * @param {string[]} lines Of one shell command.
 */
function example(id, lines) {
  return element("pre", { id, class: "source copyable" }, lines.filter(Boolean).join(" \\\n  "));
}

/** @param {Address} address */
function smtpExample({ host, port, tls, authentication }) {
  return example("smtp-example", [
    String.raw`printf 'From: app@example.com\r\nTo: you@example.net\r\nSubject: Hello\r\n\r\nIt works.\r\n'`,
    `| curl '${tls === "implicit" ? "smtps" : "smtp"}://${host}:${port}'${tls === "off" ? "" : " --ssl-reqd"}`,
    authentication === "off" ? "" : '--user "$SMTP_USER:$SMTP_PASSWORD"',
    "--mail-from app@example.com --mail-rcpt you@example.net --upload-file -",
  ]);
}

/** @param {Member[]} nodes */
function smtpSection(nodes) {
  const all = addresses(nodes, node => node.smtp);
  const preferred = all.find(({ authentication }) => authentication !== "off") ?? all[0];
  const networks = [...new Set(nodes.flatMap(node => node.relayFrom))];
  return section(
    heading("SMTP", link("Keys", "#users")),
    table("smtp", all, [
      { title: "Host", value: row => row.host },
      { title: "Port", value: row => String(row.port) },
      { title: "Encryption", value: row => ENCRYPTION[row.tls] },
      { title: "Login", value: row => LOGINS[row.authentication] },
      { title: "Nodes", value: row => row.nodes.join(", ") },
    ], "No node has an SMTP listener."),
    note(`Trusted networks (smtp.relayFrom): ${networks.join(", ") || "none"}`),
    preferred ? smtpExample(preferred) : null);
}

/** @param {Address} address */
function baseURL({ host, port, tls }) {
  return `${tls === "off" ? "http" : "https"}://${host}:${port}`;
}

/** @param {Member[]} nodes */
function apiSection(nodes) {
  const all = addresses(nodes, node => node.api ? [node.api] : []);
  if (all.length === 0) return section(heading("HTTP API"), note("It is off. To turn it on, set api.listen."));
  return section(
    heading("HTTP API", link("API keys", "#users")),
    table("api", all, [{ title: "Base URL", value: baseURL }, { title: "Nodes", value: row => row.nodes.join(", ") }]),
    note("It also accepts the requests of SendGrid, Amazon SES, Mailgun, Postmark and Resend clients."),
    example("api-example", [
      `curl '${baseURL(all[0])}/api/v1/messages'`,
      `--header "Authorization: Bearer $API_KEY" --header 'Content-Type: application/json'`,
      `--data '{"from": "app@example.com", "to": "you@example.net", "subject": "Hello", "text": "It works."}'`,
    ]));
}

async function load() {
  /** @type {{nodes: Member[], silent: string[]}} */
  const found = await get("listeners");
  return [
    incompleteWarning(found), smtpSection(found.nodes), apiSection(found.nodes),
    note("Behind a load balancer, a tunnel or a container's port mapping, use its host and ports instead."),
  ];
}

/** @returns {import("../actions.js").Prompt} */
function testPrompt() {
  return {
    title: "Send a test message",
    fields: [
      { name: "from", label: "From", hint: "An address that your upstream accepts as a sender.", required: true },
      { name: "to", label: "To", required: true },
    ],
    confirm: "Send",
    async submit({ from = "", to = "", reason }) {
      const { id } = await post("mail/test", { from: bareAddress(from), to: bareAddress(to), reason });
      return { text: "The test message is queued", details: [note(link("Follow its delivery", messageURL(id)))] };
    },
  };
}

/** @type {import("../elements.js").Page} */
export function connectPage() {
  return [
    section(
      heading("Test the delivery", actionButton("operate", "Send a test message", testPrompt)),
      note("A test message is signed and routed like the mail of a local client without a login.",
        hasRole("operate") ? null : " Sending one needs the role operate.")),
    live(load, 60),
  ];
}
