// Broadcasts with their progress and reports, and the lists and templates that they use.

import { actionButton } from "../actions.js";
import { get, post } from "../api.js";
import {
  badge, buttons, element, figures, heading, link, meter, note, pageURL, properties, section, warning, withDetail,
} from "../elements.js";
import { countOf, formatCount, formatDate, formatPercent, formatTime, formatZone, timeSetting } from "../format.js";
import { live } from "../live.js";
import { table } from "../table.js";

/**
 * @typedef {{queued: number, unsubscribed: number, suppressed: number, removed: number, failed: number}} Progress
 * @typedef {{id: string, state: string, key: string, list: string, filter?: string, template: string,
 *   templateVersion: number, from: string, created: string, by: string, sendAt?: string, contacts: number,
 *   progress: Progress, inQueue: number, waitingFor?: string, failures?: {email?: string, reason: string}[]}} Broadcast
 * @typedef {{name: string, key: string, contacts: number, created: string,
 *   segments: {name: string, filter: string}[]}} List
 * @typedef {{name: string, key?: string, version: number, dialect: string, ids: string[], at: string}} Template
 */

/** @type {Record<string, import("../elements.js").Tone>} */
const TONES = { scheduled: "muted", sending: "good", sent: "good", cancelled: "muted", interrupted: "bad" };

/** @param {Broadcast} broadcast */
function controls({ id, state, list, template, inQueue }) {
  /**
   * @param {string} verb
   * @param {string} label
   * @param {string} effect
   */
  const control = (verb, label, effect) => actionButton("operate", label, () => ({
    title: `${label} the broadcast of ${template} to ${list}?`,
    details: [note(effect)],
    confirm: `${label} the broadcast`,
    isDestructive: verb === "cancel",
    async submit(values) {
      /** @type {Broadcast} */
      const result = await post(`broadcasts/${id}/${verb}`, values);
      return { text: `The broadcast is ${result.state}.` };
    },
  }), `${template} to ${list}`);
  if (state === "cancelled" || state === "sent" && inQueue === 0) return [];
  return [
    state === "paused" ? control("resume", "Resume", "It continues with the next contact.")
      : control("pause", "Pause", "Its queued messages wait too."),
    control("cancel", "Cancel", "Its queued messages are dropped. It cannot be resumed."),
  ].filter(Boolean);
}

/** @param {Broadcast} broadcast */
function progressOf({ contacts, progress }) {
  const done = Object.values(progress).reduce((sum, count) => sum + count);
  const text = `${formatCount(done)} of ${formatCount(contacts)}`;
  return withDetail(meter(done / contacts, text), text);
}

/**
 * Shows a dry run. The broadcast starts only with the template version and the number of contacts shown.
 * @param {object} draft
 * @returns {Promise<import("../actions.js").Prompt>}
 */
async function startPrompt(draft) {
  /** @type {Broadcast & {unsubscribed?: number, missing?: string[], warnings?: string[]}} */
  const plan = await post("broadcasts", { ...draft, dryRun: true });
  const { contacts, templateVersion } = plan;
  return {
    title: `Send ${plan.template} to ${countOf(contacts, "contact")} of ${plan.list}?`,
    details: [
      properties({
        "From": plan.from,
        "Segment": plan.filter,
        "Start": plan.sendAt ? `${formatTime(plan.sendAt)} ${formatZone(plan.sendAt)}` : "now",
        "Skipped": plan.unsubscribed ? `${formatCount(plan.unsubscribed)} unsubscribed` : null,
        "Missing values": plan.missing?.join(", "),
      }),
      ...(plan.warnings ?? []).map(warning),
    ],
    confirm: "Send",
    async submit({ reason }) {
      const { state } = await post("broadcasts", { ...draft, templateVersion, expectedContacts: contacts, reason });
      return { text: `The broadcast is ${state}.` };
    },
  };
}

/** @returns {Promise<import("../actions.js").Prompt>} */
async function draftPrompt() {
  /** @type {[{lists: List[]}, {templates: Template[]}]} */
  const [{ lists }, { templates }] = await Promise.all([get("lists"), get("templates")]);
  const title = "New broadcast";
  if (lists.length === 0 || templates.length === 0) {
    return { title, details: [note("It needs a list (baton list import) and a template (baton template add).")] };
  }
  const labelled = Object.fromEntries(lists.map(({ name, key }) => [`${name} (key ${key})`, { list: name, key }]));
  return {
    title,
    fields: [
      { name: "list", label: "List", options: Object.keys(labelled) },
      { name: "segment", label: "Segment or filter (optional)" },
      { name: "template", label: "Template", options: [...new Set(templates.map(({ name }) => name))] },
      { name: "from", label: "From", placeholder: "Shop <news@example.com>", required: true },
      { name: "start", label: `Start (optional, ${timeSetting.isUTC ? "UTC" : "local time"})`, type: "datetime-local" },
    ],
    confirm: "Review",
    isPreliminary: true,
    async submit({ start, ...values }) {
      const sendAt = start && new Date(timeSetting.isUTC ? `${start}Z` : start).toISOString();
      return { text: "", next: await startPrompt({ ...values, ...labelled[values.list], sendAt }) };
    },
  };
}

/** @param {string | null} before */
async function loadBroadcasts(before) {
  /** @type {{broadcasts: Broadcast[], next?: string}} */
  const { broadcasts, next } = await get("broadcasts", before ? { before } : {});
  return [section(
    heading("Broadcasts, newest first", actionButton("operate", "New broadcast", draftPrompt)),
    table("broadcasts", broadcasts, [
      { title: "Start", layout: "nowrap", value: row => formatTime(row.sendAt ?? row.created) },
      { title: "Template", value: row => link(row.template, `#broadcast/${row.id}`) },
      { title: "List", value: row => withDetail(row.list, row.filter) },
      { title: "State", value: row => badge(row.state, TONES[row.state] ?? "warn") },
      { title: "Contacts", value: progressOf },
      { title: "Actions", layout: "controls", value: row => controls(row)[0] && buttons(...controls(row)) },
    ], "There are none."),
    before || next ? element("nav", { class: "paging", "aria-label": "Paging" },
      before ? link("Newest", pageURL("broadcasts")) : null,
      next ? link("Older", pageURL("broadcasts", { before: next })) : null) : null)];
}

/** @param {Template} template */
function templateLink({ name, key }) {
  return link(name, pageURL("template", key ? { name, key } : { name }));
}

async function loadListsAndTemplates() {
  /** @type {[{lists: List[]}, {templates: Template[]}]} */
  const [{ lists }, { templates }] = await Promise.all([get("lists"), get("templates")]);
  return [
    section(heading("Lists"), table("lists", lists, [
      { title: "Name", value: row => link(row.name, pageURL("list", { name: row.name, key: row.key })) },
      { title: "Key", value: row => row.key },
      { title: "Contacts", layout: "number", value: row => formatCount(row.contacts) },
      { title: "Segments", layout: "text", value: row => row.segments.map(segment => segment.name).join(", ") },
      { title: "Created", layout: "nowrap", value: row => formatDate(row.created) },
    ], "There are none. Create one with baton list import.")),
    section(heading("Templates"), table("templates", templates, [
      { title: "Name", value: row => withDetail(templateLink(row), row.ids.join(", ")) },
      { title: "Key", value: row => row.key ?? "shared" },
      { title: "Version", layout: "number", value: row => formatCount(row.version) },
      { title: "Dialect", value: row => row.dialect },
      { title: "Saved", layout: "nowrap", value: row => formatDate(row.at) },
    ], "There are none. Save one with baton template add.")),
  ];
}

/** @type {import("../elements.js").Page} */
export function broadcastsPage(parameters) {
  return [live(() => loadBroadcasts(parameters.get("before")), 2), live(loadListsAndTemplates, 10)];
}

/** @param {string} path */
async function loadDetails(path) {
  /** @type {Broadcast} */
  const broadcast = await get(path);
  const { queued, ...skipped } = broadcast.progress;
  const failures = broadcast.failures ?? [];
  return [
    section(
      heading(`${broadcast.template} to ${broadcast.list}`, ...controls(broadcast)),
      properties({
        "State": badge(broadcast.state, TONES[broadcast.state] ?? "warn"),
        "Waiting": broadcast.waitingFor,
        "Contacts": progressOf(broadcast),
        "Queued": `${formatCount(queued)}, of which ${formatCount(broadcast.inQueue)} are still in the queue`,
        "Skipped": Object.entries(skipped).filter(([, count]) => count > 0)
          .map(([reason, count]) => `${formatCount(count)} ${reason}`).join(", "),
        "Segment": broadcast.filter,
        "Template version": String(broadcast.templateVersion),
        "From": broadcast.from,
        "Key": broadcast.key,
        "Start": formatTime(broadcast.sendAt ?? broadcast.created),
        "Created by": broadcast.by,
      })),
    failures.length === 0 ? null : section(heading("First failures"), table("failures", failures, [
      { title: "Contact", value: row => row.email ?? "removed" },
      { title: "Reason", layout: "text", value: row => row.reason },
    ])),
  ];
}

/** @param {string} path */
async function loadReport(path) {
  /**
   * @type {{total: {delivered: number, bounced: number, complained: number, rates: Record<string, number>},
   *   links: {url: string, clicked: number, clicks: number}[], moreLinks?: boolean}}
   */
  const { total, links, moreLinks } = await get(`${path}/report`);
  return [section(
    heading("Report"),
    element("div", { id: "results" }, figures({
      "Delivered": formatCount(total.delivered),
      "Bounced": formatCount(total.bounced),
      "Opened": formatPercent(total.rates.open),
      "Clicked": formatPercent(total.rates.click),
      "Unsubscribed": formatPercent(total.rates.unsubscribe),
      "Complaints": formatCount(total.complained),
    })),
    table("links", links, [
      { title: "Link", value: row => row.url },
      { title: "Recipients", layout: "number", value: row => formatCount(row.clicked) },
      { title: "Clicks", layout: "number", value: row => formatCount(row.clicks) },
    ], "No link has been clicked."),
    moreLinks ? note("More links were clicked. Each is in a “clicked” event.") : null)];
}

/** @type {import("../elements.js").Page} */
export function broadcastPage(_, id) {
  const path = `broadcasts/${encodeURIComponent(id)}`;
  // Counting a large broadcast takes seconds, so the report does not refresh itself.
  return [live(() => loadDetails(path), 2), live(() => loadReport(path))];
}
