// Periods of the message history, and the figures, charts and CSV rows that are made from a report.

import { get } from "./api.js";
import { Chart } from "./chart.js";
import { exportButton } from "./csv.js";
import { columns, figures, heading, incompleteWarning, pageURL, section, tabs } from "./elements.js";
import { formatDuration, formatPercent, formatShortCount } from "./format.js";

/**
 * @typedef {import("./axes.js").Interval} Interval
 * @typedef {import("./chart.js").ChartData} ChartData
 * @typedef {import("./chart.js").Series} Series
 * @typedef {"accepted" | "delivered" | "deferred" | "bounced" | "complained" | "suppressed" | "cancelled"
 *   | "waiting"} Count
 * @typedef {Record<Count, number> & {key: string, p50Seconds?: number, p95Seconds?: number,
 *   resent?: number, uncertain?: number,
 *   confirmation?: {confirmed: number, share: number, p50Seconds?: number, p95Seconds?: number},
 *   rates?: Record<string, number | undefined>}} ReportRow
 * @typedef {{since: string, rows: ReportRow[], total: ReportRow, silent: string[], damaged?: string[],
 *   links?: {url: string, clicked: number, clicks: number}[], moreLinks?: boolean,
 *   causes: {cause: string, bounced: number, deferred: number, resent?: number, example: string}[]}} DeliveryReport
 * @typedef {{interval: Interval, range: {since: string, until?: string}}} Period
 */

/** @type {Count[]} The outcomes after "accepted" add up to it; the last two overlap with them. */
export const COUNTS = [
  "accepted", "delivered", "bounced", "suppressed", "cancelled", "waiting", "deferred", "complained",
];
export const RATES = ["delivery", "bounce", "complaint", "open", "click", "unsubscribe"];

/** @type {Record<string, {text: string, interval: Interval} | undefined>} Keyed by the value of `since`. */
const PRESETS = {
  "1h": { text: "Hour", interval: "minute" },
  "1d": { text: "Day", interval: "hour" },
  "7d": { text: "Week", interval: "hour" },
  "30d": { text: "Month", interval: "day" },
  "365d": { text: "Year", interval: "month" },
};
const DAY_MILLISECONDS = 86400000;

/**
 * @param {string} page
 * @param {string | undefined} since Undefined while a date range is shown.
 * @param {Record<string, string>} kept Other parameters of the page.
 */
export function periodTabs(page, since, kept = {}) {
  return tabs("Last", Object.entries(PRESETS).map(([value, preset]) =>
    ({ text: preset?.text ?? value, url: pageURL(page, { ...kept, since: value }), isCurrent: value === since })));
}

/**
 * @param {string} since
 * @returns {Period}
 */
export function recentPeriod(since) {
  return { interval: PRESETS[since]?.interval ?? "day", range: { since } };
}

/**
 * @param {string} first A date.
 * @param {string} [last] A date, which is included. The default is today.
 * @returns {Period}
 */
export function dateRange(first, last) {
  const start = Date.parse(first), end = last ? Date.parse(last) + DAY_MILLISECONDS : Date.now();
  if (!(start < end)) throw new Error("The first day must be a date that is not after the last day.");
  const days = (Math.min(end, Date.now()) - start) / DAY_MILLISECONDS;
  const interval = days <= 7 ? "hour" : days <= 180 ? "day" : "month";
  // The API rejects a time in the future.
  const until = end < Date.now() ? { until: new Date(end).toISOString().slice(0, 10) } : {};
  return { interval, range: { since: first, ...until } };
}

/**
 * @param {Period} period
 * @param {Record<string, string>} filter
 * @returns {Promise<DeliveryReport>}
 */
export function loadTimeline({ interval, range }, filter = {}) {
  return get("report", { by: interval, fill: "1", ...range, ...filter });
}

/**
 * @param {string} keyTitle
 * @param {ReportRow[]} rows
 */
export function reportCSV(keyTitle, rows) {
  return rows.map(row => ({
    [keyTitle]: row.key,
    ...Object.fromEntries(COUNTS.map(name => [name, row[name]])),
    ...Object.fromEntries(RATES.map(name => {
      const rate = row.rates?.[name];
      return [`${name}Percent`, rate && Number((100 * rate).toFixed(4))];
    })),
    p50Seconds: row.p50Seconds,
    p95Seconds: row.p95Seconds,
  }));
}

/** @param {ReportRow} row */
function deferralRate({ accepted, deferred }) {
  return accepted > 0 ? Math.min(1, deferred / accepted) : undefined;
}

/**
 * The period's key figures, and charts of volume, rates and delay.
 * @param {DeliveryReport} timeline
 * @param {Interval} interval
 */
export function timelineSections(timeline, interval) {
  const { rows, total } = timeline;
  /** @type {(label: string, color: string, value: (row: ReportRow) => number | undefined) => Series} */
  const series = (label, color, value) => ({ label, color, values: rows.map(value), total: value(total) });
  /** @type {(data: Omit<ChartData, "interval" | "keys">, tool?: Node) => HTMLElement} */
  const chart = (data, tool) =>
    section(heading(data.title, tool ?? null), new Chart({ ...data, interval, keys: rows.map(row => row.key) }));
  return [
    incompleteWarning(timeline),
    section(figures({
      "Accepted": formatShortCount(total.accepted),
      "Delivered": formatShortCount(total.delivered),
      "Delivery rate": formatPercent(total.rates?.delivery),
      "Bounce rate": formatPercent(total.rates?.bounce),
      "Complaint rate": formatPercent(total.rates?.complaint),
      "Median delay": formatDuration(total.p50Seconds),
    })),
    chart({
      title: `Recipients per ${interval}${["day", "month"].includes(interval) ? " (UTC)" : ""}`,
      kind: "bars", unit: "count",
      series: [
        series("delivered", "green", row => row.delivered),
        series("queued", "amber", row => row.waiting),
        series("cancelled", "grey", row => row.cancelled),
        series("suppressed", "purple", row => row.suppressed),
        series("bounced", "red", row => row.bounced),
      ],
    }, exportButton(`recipients-by-${interval}`, () => reportCSV(interval, rows))),
    columns(
      chart({
        title: "Failure rates", kind: "lines", unit: "percent",
        series: [
          series("complained", "purple", row => row.rates?.complaint),
          series("deferred", "amber", deferralRate),
          series("bounced", "red", row => row.rates?.bounce),
        ],
      }),
      chart({
        title: "Time to delivery", kind: "lines", unit: "duration",
        series: [
          series("median", "blue", row => row.p50Seconds),
          series("95th percentile", "purple", row => row.p95Seconds),
        ],
      })),
  ];
}
