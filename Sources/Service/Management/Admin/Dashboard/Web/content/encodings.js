// Decodes the transfer encodings, charsets and header encodings of mail. Damaged input is decoded as far as possible.
//
// "Binary" strings have one character for each byte.

const CHUNK_BYTES = 8192;
const ENCODED_WORDS = /(?:=\?[^?\s]+\?[bq]\?[^?]*\?=\s*)+/gi;
const ENCODED_WORD = /=\?([^?\s]+)\?([bq])\?([^?]*)\?=/gi;
/** Programs put these labels on any text, which is mostly UTF-8. */
const ASCII_LABELS = /ascii|^ansi_x3\.4|^iso.?646/;
/** Labels that occur in mail, and that browsers know by another name. */
const CHARSET_ALIASES = new Map([
  ["cp932", "shift_jis"], ["cp936", "gbk"], ["cp949", "euc-kr"], ["cp950", "big5"], ["cp874", "windows-874"],
]);

/** @param {Uint8Array} bytes */
export function toBinary(bytes) {
  const chunks = [];
  for (let start = 0; start < bytes.length; start += CHUNK_BYTES) {
    chunks.push(Reflect.apply(String.fromCharCode, null, bytes.subarray(start, start + CHUNK_BYTES)));
  }
  return chunks.join("");
}

/** @param {string} binary */
export function toBytes(binary) {
  const bytes = new Uint8Array(binary.length);
  for (let index = 0; index < binary.length; index++) bytes[index] = binary.charCodeAt(index);
  return bytes;
}

/**
 * @param {string} _
 * @param {string} [digits] Undefined for a soft line break.
 */
function escapedByte(_, digits) {
  return digits ? String.fromCharCode(parseInt(digits, 16)) : "";
}

/** @param {string} binary */
export function decodePercents(binary) {
  return binary.replace(/%([\da-f]{2})/gi, escapedByte);
}

/**
 * @param {string} binary
 * @param {string} encoding A Content-Transfer-Encoding in lower case.
 */
export function decodeTransfer(binary, encoding) {
  if (encoding.startsWith("quoted-printable")) return binary.replace(/=(?:([\da-f]{2})|[ \t]*\r?\n)/gi, escapedByte);
  if (!encoding.startsWith("base64")) return binary;
  const digits = binary.split("=", 1)[0].replace(/[^A-Za-z\d+/]+/g, "");
  return atob(digits.length % 4 === 1 ? digits.slice(0, -1) : digits);
}

/**
 * Browsers lack UTF-7 (RFC 2152), which Exchange uses in bounces.
 * @param {string} binary
 */
function decodeUTF7(binary) {
  const decoder = new TextDecoder("utf-16be");
  return binary.replace(/\+([A-Za-z\d+/]*)-?/g,
    (_, digits) => digits ? decoder.decode(toBytes(decodeTransfer(digits, "base64"))) : "+");
}

/**
 * Without a usable charset, the text is read as UTF-8.
 * @param {string} binary
 */
export function decodeCharset(binary, charset = "") {
  const label = charset.trim().toLowerCase();
  if (/utf-?7$/.test(label)) return decodeUTF7(binary);
  const bytes = toBytes(binary);
  try {
    if (label && !ASCII_LABELS.test(label)) return new TextDecoder(CHARSET_ALIASES.get(label) ?? label).decode(bytes);
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
  }
  return new TextDecoder().decode(bytes);
}

/** @param {string} words Encoded words with only white space between and after them. */
function decodeAdjacentWords(words) {
  /** @type {{charset: string, binary: string}[]} */
  const runs = [];
  for (const [, label, method, text] of words.matchAll(ENCODED_WORD)) {
    const charset = label.split("*")[0].toLowerCase();
    const binary = /b/i.test(method)
      ? decodeTransfer(text, "base64") : decodeTransfer(text.replaceAll("_", " "), "quoted-printable");
    const last = runs.at(-1);
    // Some programs split a character between two words.
    if (charset === "utf-8" && last?.charset === charset) last.binary += binary;
    else runs.push({ charset, binary });
  }
  const decoded = runs.map(({ binary, charset }) => decodeCharset(binary, charset));
  return decoded.join("") + words.slice(words.trimEnd().length);
}

/**
 * Decodes a header field's value (RFC 2047, RFC 6532).
 * @param {string} binary
 */
export function decodeField(binary) {
  return decodeCharset(binary).replace(ENCODED_WORDS, decodeAdjacentWords);
}
