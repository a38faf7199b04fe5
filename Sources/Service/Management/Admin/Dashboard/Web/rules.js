// The list of all holds, suspensions and redirects, where each can be ended.

import { actionButton, posting } from "./actions.js";
import { post } from "./api.js";
import { buttons, heading, note, section } from "./elements.js";
import { countOf, formatTime } from "./format.js";
import { heldSenderPrompt } from "./queue-actions.js";
import { latestStatus } from "./status.js";
import { remainingStops, remainingText } from "./stops.js";
import { table } from "./table.js";

/** @typedef {import("./status.js").Rule} Rule */

/** @type {Record<string, string | undefined>} */
const SUBJECTS = { user: "from user", client: "from client", from: "from", toDomain: "to" };
/** @type {Record<string, string | undefined>} */
const SCOPE_PARTS = {
  user: "from user", client: "from client", to: "to", broadcast: "in broadcast", list: "on the list",
  tag: "with the tag", content: "with the repeated content", traffic: "of the kind",
};

/** @param {Rule} rule */
function scope({ mail, value, provider, sender }) {
  if (!sender) return `${SUBJECTS[mail] ?? mail} ${value}${provider ? ` to ${provider}` : ""}`;
  return Object.entries(SCOPE_PARTS).filter(([name]) => sender[name]).map(([name, words]) => `${words} ${sender[name]}`)
    .join(" ");
}

/** @param {Rule} rule */
function identity({ mail, value, provider, sender, action }) {
  return { mail, value, provider, sender, action };
}

/**
 * @param {Rule} rule
 * @returns {Promise<import("./actions.js").Prompt>}
 */
async function releasePrompt(rule) {
  if (rule.sender) return heldSenderPrompt("release", rule.sender);
  /** @typedef {{matched: number, done: boolean, text: string, stops?: import("./stops.js").StopReport}} Result */
  /** @type {Result} */
  const preview = await post("rules/release", { ...identity(rule), dryRun: true });
  const label = `Release ${countOf(preview.matched - (preview.stops?.stoppedMessages ?? 0), "message")}`;
  return {
    title: `${label}?`,
    details: [...remainingStops(preview.stops), note("The hold ends, so new mail is delivered.")],
    confirm: label,
    async submit(values) {
      /** @type {Result} */
      const { done, text, stops } = await post("rules/release", { ...identity(rule), ...values });
      return { text: stops?.stoppedMessages ? `${text}; ${remainingText(stops)}` : text, tone: done ? "good" : "bad" };
    },
  };
}

/** @param {Rule} rule */
function actions(rule) {
  const isHold = rule.action === "hold";
  return buttons(
    isHold ? actionButton("operate", "Release", () => releasePrompt(rule), `the hold on mail ${scope(rule)}`) : null,
    actionButton("operate", "Remove", () => ({
      title: `Remove the rule to ${rule.action} mail ${scope(rule)}?`,
      details: isHold ? [note("New mail is delivered. The mail that it has held stays held.")] : [],
      submit: posting("rules/remove", identity(rule)),
    }), `the rule to ${rule.action} mail ${scope(rule)}`));
}

export async function ruleList() {
  const { rules = [] } = await latestStatus();
  if (rules.length === 0) return [];
  return [section(heading("Holds and other rules"), table("rules", rules, [
    { title: "Mail", value: scope },
    { title: "Action", value: row => row.upstream ? `${row.action} to ${row.upstream}` : row.action },
    { title: "Until", layout: "nowrap", value: row => row.until ? formatTime(row.until) : "no end" },
    { title: "By", value: row => row.by },
    { title: "Reason", layout: "text", value: row => row.reason },
    { title: "Actions", layout: "controls", value: actions },
  ]))];
}
