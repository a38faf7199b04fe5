// Splits a message into its texts and attachments (RFC 2046).
//
// The browser does this instead of the node, because it knows every charset, and because looking at a message that has
// crashed a node must be safe.

import { decodeCharset, decodeField, decodePercents, decodeTransfer, toBinary } from "./encodings.js";

const MAXIMUM_DEPTH = 10, MAXIMUM_ENTITIES = 200, MAXIMUM_FIELD = 10000;
const META_CHARSET_BYTES = 4096;

/**
 * Ignores UTF-16, because a tag that can be read byte by byte is not in it.
 * @param {string} html
 */
function metaCharset(html) {
  return /<meta\s[^<>]*charset\s*=[\s"']*(?!utf-16)([\w.:-]+)/i.exec(html.slice(0, META_CHARSET_BYTES))?.[1];
}

/** A message, or one of its parts. */
export class Entity {
  /** @param {string} binary */
  constructor(binary) {
    const end = /(?:^|\r?\n)\r?\n/.exec(binary);
    this.header = binary.slice(0, end?.index);
    this.body = end ? binary.slice(end.index + end[0].length) : "";
    this.type = /^[\w.+-]{1,100}\/[\w.+-]{1,100}/.exec(this.field("content-type"))?.[0].toLowerCase() ?? "text/plain";
  }

  /**
   * The unfolded but still encoded value of the first field with this name.
   * @param {string} name
   */
  field(name) {
    const found = new RegExp(`^${name}[ \\t]*:[ \\t]*`, "im").exec(this.header);
    if (!found) return "";
    const rest = this.header.slice(found.index + found[0].length).slice(0, MAXIMUM_FIELD);
    return rest.split(/\r?\n(?![ \t])/, 1)[0].replace(/\r?\n/g, "").replace(/^[ \t]+/, "");
  }

  /**
   * The pieces of a parameter, which may be continued and encoded (RFC 2231).
   * @param {string} field
   * @param {string} name
   */
  parameterPieces(field, name) {
    const all = this.field(field).matchAll(/;\s*([\w-]+)(?:\*(\d+))?(\*)?\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^; \t]*))/g);
    const pieces = [...all].filter(match => match[1].toLowerCase() === name).map(([, , index, star, quoted, token]) =>
      ({ index, isEncoded: Boolean(star), value: quoted?.replace(/\\(.)/g, "$1") ?? token }));
    const extended = pieces.filter(({ index, isEncoded }) => index || isEncoded);
    return extended.length > 0 ? extended.sort((a, b) => Number(a.index) - Number(b.index)) : pieces.slice(0, 1);
  }

  /** @param {string} name */
  typeParameter(name) {
    return this.parameterPieces("content-type", name).map(({ value }) => value).join("");
  }

  get fileName() {
    let pieces = this.parameterPieces("content-disposition", "filename");
    if (pieces.length === 0) pieces = this.parameterPieces("content-type", "name");
    const binary = pieces.map(({ value, isEncoded }) => isEncoded ? decodePercents(value) : value).join("");
    const labelled = pieces[0]?.isEncoded && /^([^']*)'[^']*'(.*)/s.exec(binary);
    const name = labelled ? decodeCharset(labelled[2], labelled[1]) : decodeField(binary);
    // A change of the writing direction could disguise the extension.
    return name.replace(/[\p{Cc}\p{Cf}]/gu, "");
  }

  get contentID() {
    return this.field("content-id").trim().replace(/^<|>$/g, "");
  }

  /** Whether a mail program shows it as the message's text. */
  get isText() {
    return ["text/plain", "text/html"].includes(this.type) && !/^attachment/i.test(this.field("content-disposition"));
  }

  /** The decoded body, as a binary string. */
  content() {
    return decodeTransfer(this.body, this.field("content-transfer-encoding").toLowerCase());
  }

  text() {
    const content = this.content();
    const charset = this.typeParameter("charset") || (this.type === "text/html" ? metaCharset(content) : "");
    return decodeCharset(content, charset);
  }

  html() {
    if (this.type === "text/html") return this.text();
    return `<pre style="white-space: pre-wrap">${this.text().replaceAll("&", "&amp;").replaceAll("<", "&lt;")}</pre>`;
  }

  /** The parts of a multipart. Without a closing delimiter, the last one extends to the end. */
  *children() {
    const boundary = this.type.startsWith("multipart/") && this.typeParameter("boundary");
    if (!boundary) return;
    const delimiter = new RegExp(`(?:^|\\r?\\n)--${boundary.replace(/\W/g, "\\$&")}(--)?[ \\t]*(?=(\\r?\\n|$))`, "g");
    let start;
    for (const { 0: line, 1: isLast, 2: lineEnd, index = 0 } of this.body.matchAll(delimiter)) {
      if (start !== undefined) yield new Entity(this.body.slice(start, index));
      if (isLast) return;
      start = index + line.length + lineEnd.length;
    }
    if (start !== undefined) yield new Entity(this.body.slice(start));
  }
}

/**
 * A multipart that is nested too deeply or has no parts counts as an attachment, so that nothing is hidden.
 * @param {Uint8Array} bytes
 */
export function parseMessage(bytes) {
  const root = new Entity(toBinary(bytes));
  /** @type {Entity[]} */
  const leaves = [];
  /** @type {Set<Entity>} The parts for which the message has an HTML alternative. */
  const replaced = new Set();
  let count = 0;
  /** @type {(entity: Entity, depth: number) => void} */
  function visit(entity, depth) {
    const before = count, firstLeaf = leaves.length;
    for (const child of depth < MAXIMUM_DEPTH ? entity.children() : []) {
      if (++count > MAXIMUM_ENTITIES) return;
      visit(child, depth + 1);
    }
    if (count === before) leaves.push(entity);
    const alternatives = entity.type === "multipart/alternative" ? leaves.slice(firstLeaf) : [];
    if (alternatives.some(part => part.isText && part.type === "text/html")) {
      for (const part of alternatives) if (part.type === "text/plain") replaced.add(part);
    }
  }
  visit(root, 0);
  /** @type {(type: string) => string} */
  const joined = type => leaves.filter(part => part.isText && part.type === type).map(part => part.text()).join("\n");
  const html = joined("text/html");
  return {
    root,
    text: joined("text/plain"),
    html,
    preview: html && leaves.filter(part => part.isText && !replaced.has(part)).map(part => part.html()).join("\n"),
    attachments: leaves.filter(part => !part.isText),
    hasMoreParts: count > MAXIMUM_ENTITIES,
  };
}
