// One template: its versions, its source, and a preview with the user's data.

import { errorText, get, hasRole, post } from "../api.js";
import { contentViewer, textView } from "../content/viewer.js";
import {
  buttons, element, heading, note, pageURL, properties, section, setChildren, tabs, warning,
} from "../elements.js";
import { formatTime } from "../format.js";
import { field, formValues } from "../forms.js";
import { live } from "../live.js";

/**
 * @typedef {import("./broadcasts.js").Template & {by: string}} Version
 * @typedef {{name: string} & Record<string, string>} Selection The name, and optionally the key and the version.
 */

/** @param {Selection} selection */
async function source({ name, ...query }) {
  /** @type {{template: Version, versions: Version[], content: Record<string, string | undefined>}} */
  const { template, versions, content } = await get(`templates/${encodeURIComponent(name)}`, query);
  const parts = { "Text": content.text, "HTML": content.html, "Default data": content.defaults };
  const choices = versions.map(({ version }) => ({
    text: String(version),
    url: pageURL("template", { name, ...query, version: String(version) }),
    isCurrent: version === template.version,
  }));
  return [section(
    heading(`Source of ${template.name}`, tabs("Version", choices)),
    properties({
      "Subject": content.subject,
      "Key": template.key ?? "shared",
      "Dialect": template.dialect,
      "Layout": content.layout,
      "Saved": `${formatTime(template.at)} by ${template.by}`,
    }),
    ...Object.entries(parts).flatMap(([title, text]) => text ? [element("h3", {}, title), ...textView(text)] : []))];
}

/** @param {Selection} request */
async function rendered(request) {
  /** @type {{subject?: string, text?: string, html?: string, missing: string[], rejected: boolean}} */
  const preview = await post("templates/preview", request);
  const effect = preview.rejected ? " A message with this data would be refused." : "";
  return [
    preview.missing.length > 0 ? warning(`The data has no value for: ${preview.missing.join(", ")}.${effect}`) : null,
    properties({ "Subject": preview.subject }),
    contentViewer(preview),
  ];
}

/** @param {Selection} selection */
function previewSection(selection) {
  const output = element("div", { id: "rendered" });
  const submit = element("button", { class: "primary" }, "Update preview");
  const data = field({ name: "data", label: "Data (JSON)", type: "textarea", placeholder: '{"name": "Ann"}' });
  const form = element("form", {}, data, buttons(submit));
  async function render() {
    if (output.ariaBusy === "true") return;
    output.ariaBusy = "true";
    try {
      setChildren(output, await rendered({ ...selection, ...formValues(form) }));
    } catch (error) {
      setChildren(output, [element("p", { class: "banner bad", role: "alert" }, errorText(error))]);
    }
    output.ariaBusy = "false";
  }
  form.onsubmit = event => {
    event.preventDefault();
    render();
  };
  render();
  return section(heading(`Preview of ${selection.name}`), form, output);
}

/** @type {import("../elements.js").Page} */
export function templatePage(parameters) {
  const optional = [...parameters].filter(([name, value]) => value && ["key", "version"].includes(name));
  const selection = { name: parameters.get("name") ?? "", ...Object.fromEntries(optional) };
  return [
    hasRole("operate") ? previewSection(selection) : note("A preview needs the role operate."),
    live(() => source(selection)),
  ];
}
