// The cluster's problems, each with the buttons that solve it and links to the pages that show it.

import { actionButton, posting } from "./actions.js";
import { buttons, element, heading, link, properties, section } from "./elements.js";
import { localizeTimes } from "./format.js";
import { heldSenderPrompt, queueActionPrompt } from "./queue-actions.js";
import { latestStatus } from "./status.js";

/** @typedef {import("./status.js").Problem} Problem */

/**
 * Gives each step a line, and sets off its command.
 * @param {Problem["steps"]} steps
 */
function stepList(steps) {
  return element("div", {}, ...steps.map(({ text, command }) =>
    element("div", {}, text && command ? `${text}: ` : text ?? null, command ? element("code", {}, command) : null)));
}

/**
 * @param {Problem} problem
 * @param {string} time
 */
function problemCard(problem, time) {
  const { name, severity, summary, says, effect, baton, steps, links, action, upstream, consequences = [] } = problem;
  const effects = [effect, ...consequences];
  return element("div", { class: `problem ${severity === "degraded" ? "bad" : "warn"}` },
    element("h3", {}, `${name}: ${localizeTimes(summary, time)}`),
    properties({
      "Server reply": says,
      "Effect": localizeTimes(effects.join("; "), time),
      "What Baton does": localizeTimes(baton, time),
      "What to do": stepList(steps),
    }),
    buttons(
      name === "upstream-silent" ? resendButton(upstream) : null,
      action ? remedy(name, action, `(${summary})`) : null,
      ...links.map(({ label, url }) => link(label, url))));
}

/**
 * @param {string} name
 * @param {{label: string, path: string, body: object}} action
 * @param {string} target
 */
function remedy(name, { label, path, body }, target) {
  if (name !== "sender-held") {
    return actionButton("operate", label, () => ({ title: `${label}?`, submit: posting(path, body) }), target);
  }
  return buttons(
    actionButton("operate", label, () => heldSenderPrompt("release", body), target),
    actionButton("operate", "Cancel held mail", () => heldSenderPrompt("cancel", body), target));
}

/** @param {string | undefined} upstream */
function resendButton(upstream) {
  // The reports on younger mail are not overdue yet.
  const filter = { upstream, olderThan: "15s" };
  return actionButton("operate", "Resend unconfirmed mail",
    () => queueActionPrompt("resend", () => ({ filter })), `of ${upstream}`);
}

export async function problems() {
  const status = await latestStatus();
  const cards = status.problems.map(problem => problemCard(problem, status.time));
  return cards.length > 0 ? [section(heading("Problems"), ...cards)] : [];
}
