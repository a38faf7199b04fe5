// Actions: a button opens a dialog, which asks for confirmation, sends the request and reports the result.

import { NetworkError, errorText, hasRole, post, session } from "./api.js";
import { button, buttons, byId, element, note, notify, setChildren } from "./elements.js";
import { field, formValues } from "./forms.js";
import { refreshRegions } from "./live.js";
import { startMonitor } from "./status.js";

/**
 * @typedef {import("./elements.js").Child} Child
 * @typedef {import("./forms.js").Values} Values
 * @typedef {{text: string, tone?: import("./elements.js").Tone, details?: Child[], next?: Prompt}} Outcome
 *   An outcome with details, such as a new secret, stays in the dialog until the user closes it.
 *   `next` is the action's next step.
 * @typedef {object} Prompt
 * @property {string} title
 * @property {Child[]} [details]
 * @property {import("./forms.js").Field[]} [fields]
 * @property {string} [confirm] The label of the button that submits.
 * @property {boolean} [isDestructive]
 * @property {boolean} [isPreliminary] It changes nothing yet, and so asks for no reason.
 * @property {(values: Values) => Promise<Outcome>} [submit] Without it, the dialog only informs.
 */

const REASON = { name: "reason", label: "Reason (optional)", hint: "Recorded in the audit log." };

const dialog = /** @type {HTMLDialogElement} */ (byId("dialog"));

/**
 * Returns null if the user lacks the role.
 * @param {import("./api.js").Role} role
 * @param {string} label
 * @param {() => Prompt | Promise<Prompt>} prepare
 * @param {string} [target] What it acts on, for screen readers, where several buttons have the same label.
 */
export function actionButton(role, label, prepare, target) {
  if (!hasRole(role)) return null;
  return button(label, async () => {
    const origin = location.hash;
    try {
      const prompt = await prepare();
      if (session.user && location.hash === origin) showDialog(prompt);
    } catch (error) {
      notify(errorText(error), "bad");
    }
  }, { class: "action", "aria-label": target && `${label} ${target}` });
}

/**
 * A `submit` function that posts the body, together with the dialog's values.
 * @param {string} path
 * @param {object} body
 * @returns {(values: Values) => Promise<Outcome>}
 */
export function posting(path, body = {}) {
  return async values => {
    /** @type {{done?: boolean, text?: string}} */
    const { done, text } = await post(path, { ...body, ...values });
    return { text: text || "Done.", tone: done === false ? "bad" : "good" };
  };
}

/**
 * Text that the user has to copy somewhere else.
 * @param {string} text
 */
export function copyable(text) {
  return element("code", { class: "copyable" }, text);
}

/**
 * Without HTTPS a browser has no clipboard API, so this copies a selection.
 * @param {string} text
 * @param {string} name What the text is, for screen readers.
 */
export function withCopyButton(text, name) {
  const code = copyable(text);
  /** @param {Event} [event] A live region keeps its first elements, but takes over new handlers. */
  function copy(event) {
    const shown = event?.target instanceof Element ? event.target.previousElementSibling : null;
    getSelection()?.selectAllChildren(shown ?? code);
    const isCopied = document.execCommand("copy");
    notify(isCopied ? `Copied the ${name}.` : `The ${name} is selected. Copy it with the keyboard.`, "good");
  }
  return element("div", { class: "with-copy" }, code, button("Copy", copy, { "aria-label": `Copy the ${name}` }));
}

/** The details of an outcome that includes a secret. */
export function shownOnce() {
  return note("Copy this now. It is not shown again.");
}

/**
 * @param {Prompt} prompt
 * @param {HTMLFormElement} [previous] The step before it, with the user's input.
 */
function showDialog(prompt, previous) {
  const { title, details = [], fields = [], confirm = "Confirm", isDestructive, isPreliminary, submit } = prompt;
  const dismiss = previous ? () => showForm(previous) : closeDialog;
  const problem = element("p", { id: "dialog-error", class: "bad", role: "alert" });
  const confirmButton = element("button", { id: "confirm", class: isDestructive ? "danger" : "primary" }, confirm);
  const form = element("form", {},
    element("h2", { id: "dialog-title" }, title),
    ...details,
    ...fields.map(one => field(one)),
    submit && !isPreliminary ? field(REASON) : null,
    problem,
    buttons(button(submit ? "Go back" : "Close", dismiss, { id: "dismiss" }), submit ? confirmButton : null));
  form.onsubmit = async event => {
    event.preventDefault();
    if (!submit || confirmButton.disabled) return;
    confirmButton.disabled = true;
    problem.textContent = "";
    const { user } = session;
    const [result] = await Promise.allSettled([submit(formValues(form))]);
    confirmButton.disabled = false;
    if (session.user !== user) return;
    // The user may have closed the dialog in the meantime.
    if (result.status === "fulfilled") showOutcome(result.value, form);
    else if (form.isConnected) problem.textContent = failureText(result.reason);
    else notify(failureText(result.reason), "bad");
    startMonitor();
    refreshRegions();
  };
  showForm(form);
}

/** @param {HTMLFormElement} form */
function showForm(form) {
  setChildren(dialog, [form]);
  if (!dialog.open) dialog.showModal();
  /** @type {HTMLElement | null} */ (form.querySelector("input, select, textarea, button"))?.focus();
}

/**
 * @param {Outcome} outcome
 * @param {HTMLFormElement} form
 */
function showOutcome({ text, tone = "good", details, next }, form) {
  if (next && form.isConnected) showDialog(next, form);
  else if (details) showDialog({ title: text, details });
  else if (form.isConnected) closeDialog();
  notify(text, tone);
}

/** @param {unknown} error */
function failureText(error) {
  return error instanceof NetworkError ? `${error.message} The action may have taken effect.` : errorText(error);
}

export function closeDialog() {
  dialog.close();
  dialog.replaceChildren();
}

// Escape closes the dialog too, and it may hold a secret.
dialog.onclose = () => dialog.open || dialog.replaceChildren();
