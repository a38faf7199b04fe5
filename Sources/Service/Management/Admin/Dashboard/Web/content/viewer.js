// Shows the content of a message or a template: a preview, its texts, and a message's header and attachments.

import { errorText, getFile } from "../api.js";
import {
  button, buttons, element, heading, note, notify, properties, saveFile, setChildren, warning,
} from "../elements.js";
import { formatSize } from "../format.js";
import { fitTables, table } from "../table.js";
import { decodeCharset, decodeField, decodePercents, toBytes } from "./encodings.js";
import { parseMessage } from "./mime.js";
import { previewFrame } from "./preview.js";

/**
 * @typedef {import("../elements.js").Child} Child
 * @typedef {import("./mime.js").Entity} Entity
 */

// More would make the browser hang.
const MAXIMUM_TEXT = 200000, MAXIMUM_IMAGE_BYTES = 10000000;
const SUMMARY_FIELDS = ["Subject", "From", "To", "Cc", "Reply-To"];
const TRUNCATED = "This is only the beginning, because the content is very long.";
const MESSAGE_TYPES = ["message/rfc822", "message/global"];
const READABLE_TYPES = /^(text|message)\//;
/** @type {Record<string, string | undefined>} */
const EXTENSIONS = {
  "message/rfc822": "eml", "message/global": "eml", "text/calendar": "ics", "text/html": "html", "text/csv": "csv",
  "text/vcard": "vcf", "application/pdf": "pdf", "application/zip": "zip", "image/png": "png", "image/jpeg": "jpg",
  "image/gif": "gif", "image/webp": "webp",
};

/** @param {string} text */
export function textView(text) {
  return [
    text.length > MAXIMUM_TEXT ? warning(TRUNCATED) : null,
    element("pre", { class: "source", tabindex: "0" }, text.slice(0, MAXIMUM_TEXT)),
  ];
}

/**
 * @param {Entity[]} attachments
 * @returns {import("./preview.js").ImageSource}
 */
function attachedImages(attachments) {
  const parts = new Map(attachments.map(part => [part.contentID, part]));
  // The HTML may show one large image thousands of times.
  let room = MAXIMUM_IMAGE_BYTES;
  return contentID => {
    const part = parts.get(decodePercents(contentID));
    if (!part || part.body.length > room) return undefined;
    room -= part.body.length;
    // Images are often mislabelled. Browsers detect a bitmap's format from its bytes, but never SVG.
    return `data:image/png;base64,${btoa(part.content())}`;
  };
}

/**
 * @param {string} html
 * @param {Entity[]} attachments
 */
function htmlView(html, attachments) {
  const frame = previewFrame(html, attachedImages(attachments), () => frame.before(warning(TRUNCATED)));
  return [
    frame,
    note("Remote images, scripts and links are turned off. Point at a link to see its address."),
  ];
}

/**
 * Buttons that switch between the forms of the content. Keep it outside a live region.
 * @param {{html?: string, preview?: string, text?: string, header?: string}} content
 * @param {Entity[]} attachments
 */
export function contentViewer({ html, preview = html, text, header }, attachments = []) {
  /** @type {Record<string, () => Child[]>} */
  const views = {
    ...preview && { "Preview": () => htmlView(preview, attachments) },
    ...text && { "Text": () => textView(text) },
    ...html && { "HTML source": () => textView(html) },
    ...header && { "Headers": () => textView(header) },
  };
  const panel = element("div", {});
  const switches = Object.entries(views).map(([label, view]) => button(label, () => {
    for (const one of switches) one.ariaPressed = String(one.textContent === label);
    setChildren(panel, view());
  }));
  switches[0]?.click();
  return element("div", { class: "viewer" }, element("div", { class: "tabs" }, ...switches), panel);
}

/**
 * @param {Entity} part
 * @param {number} index
 */
function attachmentName({ fileName, type }, index) {
  return fileName || `part-${index + 1}.${EXTENSIONS[type] ?? (READABLE_TYPES.test(type) ? "txt" : "bin")}`;
}

/**
 * @param {Entity[]} attachments
 * @param {string} id
 * @returns {Child[]}
 */
function attachmentList(attachments, id) {
  const rows = attachments.map((part, index) => ({ part, name: attachmentName(part, index) }));
  const panel = element("div", { class: "attachment", tabindex: "-1" });
  /** @type {(part: Entity, name: string) => void} */
  function show(part, name) {
    const view = MESSAGE_TYPES.includes(part.type)
      ? messageView(toBytes(part.content()), `inner-${id}`) : textView(part.text());
    setChildren(panel, [element("h3", {}, name), ...view]);
    fitTables();
    panel.focus();
  }
  const list = table(id, rows, [
    { title: "Attachment", value: row => row.name },
    { title: "Type", value: row => row.part.type },
    { title: "Size", layout: "number", value: row => formatSize(row.part.content().length) },
    {
      title: "Actions", layout: "controls",
      value: ({ part, name }) => buttons(
        READABLE_TYPES.test(part.type)
          ? button("Show", () => show(part, name), { "aria-label": `Show ${name}` }) : null,
        button("Download", () => saveFile(name, [toBytes(part.content())]), { "aria-label": `Download ${name}` })),
    },
  ]);
  return [list, panel];
}

/**
 * @param {Uint8Array} bytes
 * @param {string} tableID
 */
function messageView(bytes, tableID) {
  const { root, attachments, hasMoreParts, ...texts } = parseMessage(bytes);
  return [
    properties(Object.fromEntries(SUMMARY_FIELDS.map(name => [name, decodeField(root.field(name))]))),
    hasMoreParts ? warning("The message has too many parts to show. The download has all of them.") : null,
    contentViewer({ ...texts, header: decodeCharset(root.header) }, attachments),
    ...attachments.length > 0 ? attachmentList(attachments, tableID) : [],
  ];
}

/**
 * Loads the content only on request, because that is audited.
 * @param {string} id
 */
export function contentSection(id) {
  const show = button("Show content", async () => {
    show.disabled = true;
    try {
      const bytes = await getFile(`queue/${encodeURIComponent(id)}/raw`);
      const download = button("Download message", () => saveFile(`${id}.eml`, [bytes]));
      setChildren(result, [heading("Content", download), ...messageView(bytes, "attachments")]);
      fitTables();
      result.focus();
    } catch (error) {
      notify(errorText(error), "bad");
      show.disabled = false;
    }
  });
  const result = element("section", { id: "content", tabindex: "-1" }, heading("Content", show),
    note("Headers, text, a preview, attachments and a download. The audit log records that you viewed them."));
  return result;
}
