// The addresses that have unsubscribed from a sender's lists.

import { actionButton } from "../actions.js";
import { get, post } from "../api.js";
import { element, heading, link, note, pageURL, section } from "../elements.js";
import { USER } from "../filters.js";
import { formatTime } from "../format.js";
import { filterForm, valuesIn } from "../forms.js";
import { live } from "../live.js";
import { table } from "../table.js";
import { blockListTabs } from "./suppressions.js";

/** @typedef {{address: string, user: string, list: string}} Subscription */

const FIELDS = [{ name: "match", label: "Address contains" }, USER, { name: "list", label: "List" }];

/**
 * @param {string} path
 * @param {Subscription} subscription
 * @param {string} reason
 */
async function change(path, subscription, reason) {
  const { refused } = await post(path, { unsubscribes: [subscription], reason });
  if (refused.length > 0) throw new Error(refused[0].text);
}

/** @returns {import("../actions.js").Prompt} */
function addPrompt() {
  return {
    title: "Unsubscribe an address",
    fields: [
      { name: "address", label: "Address", required: true },
      { ...USER, placeholder: undefined, hint: "Leave it empty only for the mail of clients without a login." },
      { name: "list", label: "List", value: "*", hint: "* stands for all of that user's lists.", required: true },
    ],
    confirm: "Unsubscribe",
    async submit({ address, user = "", list, reason }) {
      await change("unsubscribes", { address, user, list }, reason);
      return { text: `Unsubscribed ${address}.` };
    },
  };
}

/** @param {Subscription} subscription */
function removeButton({ address, user, list }) {
  return actionButton("operate", "Remove", () => ({
    title: `Send ${list === "*" ? "all lists" : list} to ${address} again?`,
    details: [note("Do this only if the recipient has asked for it.")],
    confirm: "Remove",
    async submit({ reason }) {
      await change("unsubscribes/remove", { address, user, list }, reason);
      return { text: `Removed ${address}.` };
    },
  }), `${address} (${list})`);
}

/**
 * @param {import("../forms.js").Values} filter
 * @param {string | null} after
 */
async function load(filter, after) {
  /** @type {{unsubscribes: (Subscription & {at: string, origin: string})[], next?: string}} */
  const { unsubscribes, next } = await get("unsubscribes", { ...filter, ...(after ? { after } : {}), limit: "50" });
  return [section(
    heading("Addresses", actionButton("operate", "Add", addPrompt, "an unsubscribe")),
    table("unsubscribes", unsubscribes, [
      { title: "Address", value: row => row.address },
      { title: "User or key", value: row => row.user },
      { title: "List", value: row => row.list },
      { title: "Origin", value: row => row.origin },
      { title: "Time", layout: "nowrap", value: row => formatTime(row.at) },
      { title: "Actions", layout: "controls", value: removeButton },
    ], next ? "No match so far. Next continues the search." : "None."),
    after || next ? element("nav", { class: "paging", "aria-label": "Paging" },
      after ? link("First", pageURL("unsubscribes", filter)) : null,
      next ? link("Next", pageURL("unsubscribes", { ...filter, after: next })) : null) : null)];
}

/** @type {import("../elements.js").Page} */
export function unsubscribesPage(parameters) {
  const filter = valuesIn(parameters, FIELDS);
  return [
    blockListTabs("unsubscribes"),
    section(filterForm("unsubscribes", FIELDS, filter, "Search")),
    live(() => load(filter, parameters.get("after"))),
  ];
}
