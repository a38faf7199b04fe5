// Filter fields that offer the cluster's own names.

import { get, hasRole } from "./api.js";
import { latestStatus } from "./status.js";

/** @typedef {import("./forms.js").Field} Field */

/**
 * The values that mail had in a recent period, the most frequent first.
 * @param {string} by
 * @param {string} since
 */
export async function recentValues(by, since) {
  /** @type {import("./history.js").DeliveryReport} */
  const { rows } = await get("report", { by, since });
  return rows.map(row => row.key).filter(Boolean);
}

async function userNames() {
  const [{ keys }, { users }] = await Promise.all([get("keys"), get("users")]);
  return [...keys, ...users].map(({ name }) => name).sort();
}

async function upstreamNames() {
  return (await latestStatus()).upstreams.map(({ name }) => name);
}

/** @type {Field} */
export const UPSTREAM = { name: "upstream", label: "Upstream", options: [""], choices: upstreamNames };
/** @type {Field} Also takes free text, because the history outlives users. */
export const USER = { name: "user", label: "User or key", placeholder: "any", choices: userNames };
/** @type {Field} */
export const TAG = { name: "tag", label: "Tag", placeholder: "any", choices: () => recentValues("tag", "1d") };
/** @type {Field} */
export const PROVIDER = {
  name: "provider", label: "Mailbox provider", placeholder: "any", choices: () => recentValues("provider", "30d"),
};

/** @type {Field[]} The conditions that select mail both in the queue and in the history. */
export const SELECTION = [
  { name: "to", label: "To", placeholder: "@example.net" },
  { name: "from", label: "From", placeholder: "@example.net" },
  USER,
  TAG,
  { name: "subject", label: "Subject" },
  { name: "list", label: "List" },
  { name: "broadcast", label: "Broadcast", placeholder: "its ID" },
  UPSTREAM,
  { name: "since", label: "Since", placeholder: "2d, or a date", choices: usualAges },
];

/**
 * The fields that the user's role may filter by.
 * @param {Field[]} fields
 */
export function permitted(fields) {
  return fields.filter(({ name }) => name !== "list" || hasRole("operate"));
}

export async function usualAges() {
  return ["15m", "1h", "6h", "1d", "7d", "30d"];
}
