// The queue: a filter, a summary, the oldest messages with bulk actions, and the rules for future mail.

import { actionButton } from "../actions.js";
import { get, hasRole } from "../api.js";
import {
  badge, buttons, element, heading, incompleteWarning, link, messageURL, note, pageURL, section, tabs, warning,
  withDetail,
} from "../elements.js";
import { permitted, SELECTION, usualAges } from "../filters.js";
import {
  capitalized, countOf, formatCount, formatDuration, formatRecipients, formatSender, formatSize,
} from "../format.js";
import { filterForm, valuesIn } from "../forms.js";
import { live } from "../live.js";
import { QUEUE_VERBS, queueActionPrompt } from "../queue-actions.js";
import { ruleList } from "../rules.js";
import { queueWord } from "../states.js";
import { table } from "../table.js";

/**
 * @typedef {import("../forms.js").Values} Values
 * @typedef {{id: string, state: string, uncertain: boolean, ageSeconds: number, sender: string,
 *   recipients: {address: string, state: string, lastReply: string, routeLimit?: string,
 *     stops?: import("../stops.js").Stop[]}[]
 *   }} QueuedMessage
 * @typedef {{key: string, state?: string, messages: number, recipients: number, bytes: number,
 *   oldestSeconds: number}} QueueGroup
 */

/** @type {import("../forms.js").Field[]} */
const FIELDS = [
  ...SELECTION,
  {
    name: "state", label: "State", optionText: queueWord,
    options: ["", "due", "sending", "retrying", "waiting", "held", "scheduled", "cancelled", "unconfirmed"],
  },
  { name: "olderThan", label: "Older than", placeholder: "2h", choices: usualAges },
  { name: "client", label: "Client", placeholder: "an IP address" },
  { name: "uncertain", label: "Only uncertain", type: "checkbox" },
];
const GROUPS = ["destination", "from", "upstream", "state", "reply"];
const SHOWN_GROUPS = 10, SHOWN_MESSAGES = 50;

/**
 * @param {string} by
 * @param {Values} filter
 */
async function summary(by, filter) {
  /** @type {{rows: QueueGroup[], matched: number, counted: number, silent: string[]}} */
  const { rows, matched, counted, silent } = await get("queue/summary", { by, ...filter });
  return [
    incompleteWarning({ silent }),
    table("groups", rows.slice(0, SHOWN_GROUPS), [
      {
        title: capitalized(by), layout: "text",
        value: row => withDetail(by === "state" ? queueWord(row.key) : row.key, row.state),
      },
      { title: "Messages", layout: "number", value: row => formatCount(row.messages) },
      { title: "Recipients", layout: "number", value: row => formatCount(row.recipients) },
      { title: "Size", layout: "number", value: row => formatSize(row.bytes) },
      { title: "Oldest", layout: "number", value: row => formatDuration(row.oldestSeconds) },
    ]),
    rows.length > SHOWN_GROUPS ? note(`These are the largest ${SHOWN_GROUPS} groups.`) : null,
    counted < matched
      ? warning(`The time ran out, so this lacks up to ${countOf(matched - counted, "newer message")}.`) : null,
  ];
}

/** @param {QueuedMessage} message */
function unfinished({ recipients }) {
  return recipients.filter(({ state }) => !["delivered", "failed", "expired"].includes(state));
}

/** @param {QueuedMessage} message */
function recipientsLink(message) {
  const shown = unfinished(message).length > 0 ? unfinished(message) : message.recipients;
  return link(formatRecipients(shown.map(({ address }) => address)), messageURL(message.id));
}

/** The listed messages, and the buttons that act on the selected ones or on all that match the filter. */
class MessageList {
  /** @param {Values} filter */
  constructor(filter) {
    this.filter = filter;
    this.isFiltered = Object.keys(filter).length > 0;
    /** @type {Set<string>} */
    this.selected = new Set();
    /** @type {string[]} */
    this.listed = [];
    this.scope = element("select", { id: "scope" }, new Option("", "selected"), new Option("", "matching"));
    this.selectAll = element("input", { id: "select-all", type: "checkbox" });
    this.selectAll.onclick = () => this.select(this.listed, this.selectAll.checked);
    this.scope.onchange = () => this.updateToolbar();
    const verbs = Object.keys(QUEUE_VERBS).filter(verb => (verb === "resend") === (filter.state === "unconfirmed"));
    this.buttons = verbs.map(verb => actionButton("operate", capitalized(verb), () => {
      const isByFilter = this.scope.value === "matching";
      return queueActionPrompt(verb, () => isByFilter ? this.matching() : { ids: [...this.selected] });
    }));
    this.toolbar = element("div", { class: "toolbar", hidden: "" },
      element("label", { class: "checkbox" }, this.selectAll, "Select all listed"),
      element("label", { class: "inline" }, "Act on", this.scope),
      buttons(...this.buttons));
  }

  /** @returns {import("../queue-actions.js").Selection} */
  matching() {
    if (!this.isFiltered) return { all: true };
    return { filter: { ...this.filter, uncertain: this.filter.uncertain ? true : undefined } };
  }

  /**
   * @param {string[]} ids
   * @param {boolean} isSelected
   */
  select(ids, isSelected) {
    for (const id of ids) {
      if (isSelected) this.selected.add(id);
      else this.selected.delete(id);
      const box = document.getElementById(`select-${id}`);
      if (box instanceof HTMLInputElement) box.checked = isSelected;
    }
    this.scope.value = "selected";
    this.updateToolbar();
  }

  updateToolbar() {
    const count = this.selected.size;
    this.toolbar.hidden = this.listed.length === 0;
    this.selectAll.checked = count > 0 && count === this.listed.length;
    this.selectAll.indeterminate = count > 0 && count < this.listed.length;
    this.scope.options[0].text = `${count} selected`;
    this.scope.options[1].text = this.isFiltered ? "all that match the filter" : "the whole queue";
    const isEmpty = this.scope.value === "selected" && count === 0;
    for (const button of this.buttons) button?.toggleAttribute("disabled", isEmpty);
  }

  /** @param {QueuedMessage} message */
  checkbox({ id }) {
    const box = element("input", { id: `select-${id}`, type: "checkbox", "aria-label": `Select ${id}` });
    box.checked = this.selected.has(id);
    box.onclick = () => this.select([id], !this.selected.has(id));
    return box;
  }

  async load() {
    /** @type {{matched: number, messages: QueuedMessage[], silent: string[], remaining?: number}} */
    const list = await get("queue", { ...this.filter, limit: String(SHOWN_MESSAGES) });
    const { matched, messages, remaining } = list;
    this.listed = messages.map(({ id }) => id);
    // An action must never reach a message that the user no longer sees.
    this.selected = new Set(this.listed.filter(id => this.selected.has(id)));
    this.updateToolbar();
    return [
      incompleteWarning(list),
      table("messages", messages, [
        { title: "Select", layout: "controls", value: row => hasRole("operate") ? this.checkbox(row) : null },
        { title: "To", value: recipientsLink },
        { title: "State", value: row => withDetail(badge(queueWord(row.state)), row.uncertain ? "uncertain" : "") },
        { title: "Age", layout: "number", value: row => formatDuration(row.ageSeconds) },
        { title: "From", value: row => formatSender(row.sender) },
        { title: "Last reply", layout: "text", value: row => unfinished(row).find(one => one.lastReply)?.lastReply },
      ], this.isFiltered ? "No queued message matches the filter." : "The queue is empty."),
      matched > messages.length
        ? note(`These are the oldest ${messages.length} of ${remaining ? "up to " : ""}${countOf(matched, "message")}.`)
        : null,
      this.filter.state ? null : note("Cancelled messages are ",
        link("listed separately", pageURL("queue", { ...this.filter, state: "cancelled" })), "."),
    ];
  }
}

/** @type {import("../elements.js").Page} */
export function queuePage(parameters) {
  const by = parameters.get("by") ?? "destination";
  const filter = valuesIn(parameters, FIELDS);
  const fields = permitted(FIELDS);
  const list = new MessageList(filter);
  const groups = GROUPS.map(text => ({ text, url: pageURL("queue", { by: text, ...filter }), isCurrent: text === by }));
  return [
    section(filterForm("queue", fields, filter, "Filter", { by })),
    live(ruleList, 2),
    section(heading("Summary", tabs("Group by", groups)), live(() => summary(by, filter), 10)),
    section(heading("Messages, oldest first"), hasRole("operate") ? list.toolbar : null, live(() => list.load(), 5)),
  ];
}
