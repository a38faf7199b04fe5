// The largest groups in a selection of mail, which show what is mixed in it.

import { element, note } from "./elements.js";
import { capitalized, countOf, formatCount } from "./format.js";

/**
 * @typedef {{name: string, messages: number}} Group
 * @typedef {{counted: number, client: Group[], tag: Group[], author: Group[], subject?: Group[]}} Groups
 */

const KINDS = /** @type {const} */ (["client", "tag", "author", "subject"]);
const SHOWN_GROUPS = 5;

/**
 * Adds the groups of a further response.
 * @param {Groups} all
 * @param {Groups} more
 */
export function addGroups(all, more) {
  all.counted += more.counted;
  for (const kind of KINDS.filter(name => more[name])) {
    /** @type {Map<string, number>} */
    const sums = new Map();
    for (const { name, messages } of [...all[kind] ?? [], ...more[kind] ?? []]) {
      sums.set(name, (sums.get(name) ?? 0) + messages);
    }
    all[kind] = [...sums].map(([name, messages]) => ({ name, messages })).sort((a, b) => b.messages - a.messages);
  }
}

/**
 * @param {string} kind
 * @param {Group[]} groups
 */
function groupList(kind, groups) {
  if (!groups.some(({ name }) => name)) return [];
  const items = groups.slice(0, SHOWN_GROUPS)
    .map(({ name, messages }) => element("li", {}, `${countOf(messages, "message")}: ${name || "(none)"}`));
  const more = groups.length > SHOWN_GROUPS ? element("li", {}, "and more") : null;
  return [note(`${capitalized(kind)}:`), element("ul", { id: `groups-by-${kind}` }, ...items, more)];
}

/**
 * @param {Groups | undefined} groups
 * @param {number} total The number of selected messages.
 */
export function groupLists(groups, total) {
  if (!groups) return [];
  return [
    ...KINDS.flatMap(kind => groupList(kind, groups[kind] ?? [])),
    groups.counted < total
      ? note(`The groups cover only ${formatCount(groups.counted)} of ${countOf(total, "message")}.`) : null,
  ];
}
