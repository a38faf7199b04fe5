// Exports rows as a CSV file (RFC 4180).

import { errorText } from "./api.js";
import { button, notify, saveFile } from "./elements.js";

/** @typedef {Record<string, string | number | boolean | undefined>} Row All rows have the same keys. */

/**
 * Text that a spreadsheet would run as a formula gets an apostrophe. The rule is that of `FileTable.swift`, so
 * that Baton's import commands remove it again.
 * @param {Row[string]} value
 */
function cell(value) {
  if (typeof value !== "string") return String(value ?? "");
  const text = /^[\0- ']*[=+\-@]/.test(value) ? `'${value}` : value;
  // Spreadsheets in many locales also split at semicolons and tabs.
  return /[,;\t"\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

/** @param {Row[]} rows */
export function toCSV(rows) {
  return [Object.keys(rows[0]), ...rows.map(Object.values)].map(line => `${line.map(cell).join(",")}\r\n`).join("");
}

/**
 * @param {string} name Names the file.
 * @param {() => Row[] | Promise<Row[]>} load
 */
export function exportButton(name, load) {
  return button("Export CSV", async () => {
    try {
      const rows = await load();
      if (rows.length === 0) throw new Error("There is nothing to export.");
      // Excel reads a file as UTF-8 only if it has a byte order mark.
      saveFile(`baton-${name}.csv`, ["\ufeff", toCSV(rows)]);
    } catch (error) {
      notify(errorText(error), "bad");
    }
  }, { class: "export", "aria-label": `Export CSV: ${name.replaceAll("-", " ")}` });
}
