// Reports: charts and totals for any period, grouped and filtered.

import { getLongReport } from "../api.js";
import { exportButton } from "../csv.js";
import { heading, link, note, pageURL, section, tabs } from "../elements.js";
import { PROVIDER, TAG, UPSTREAM, USER } from "../filters.js";
import { capitalized, formatCount, formatDuration, formatPercent, formatTime } from "../format.js";
import { filterForm, valuesIn } from "../forms.js";
import {
  COUNTS, RATES, dateRange, loadTimeline, periodTabs, recentPeriod, reportCSV, timelineSections,
} from "../history.js";
import { live } from "../live.js";
import { reportWord } from "../states.js";
import { table } from "../table.js";

/**
 * @typedef {import("../history.js").DeliveryReport} DeliveryReport
 * @typedef {import("../table.js").Column<import("../history.js").ReportRow>} Column
 */

const GROUPS = ["provider", "upstream", "user", "domain", "sender", "tag", "node", "cause"];
const MAXIMUM_ROWS = 50;

/** @type {import("../forms.js").Field[]} */
const RANGE_FIELDS = [
  { name: "first", label: "First day (UTC)", type: "date" },
  { name: "last", label: "Last day (UTC)", type: "date" },
  { name: "interval", label: "Interval", options: ["", "hour", "day", "month"], placeholder: "automatic" },
];
const FILTER_FIELDS = [PROVIDER, UPSTREAM, USER, TAG];

/**
 * @param {DeliveryReport & {omittedRows?: number, refused?: import("./sender.js").Refusal[]}} report
 * @param {Record<string, string>} query
 */
function groupSections(report, query) {
  const { by } = query, { rows, omittedRows } = report;
  const allRows = async () => omittedRows ? (await getLongReport(query)).rows : rows;
  /** @type {Column} */
  const key = { title: capitalized(by), value: row => row.key || "(none)" };
  // A cause belongs to a failure, so it has no other counts and no rates.
  const counts = COUNTS.filter(name => by !== "cause" || name === "bounced" || name === "deferred");
  /** @type {(title: string, value: Column["value"]) => Column} */
  const number = (title, value) => ({ title: capitalized(title), layout: "number", value });
  const reported = rows.filter(row => row.confirmation ?? row.resent);
  const { uncertain } = report.total;
  return [
    uncertain ? note("Recipients who may have got a message twice: ",
      link(formatCount(uncertain), pageURL("mail", { uncertain: "on", since: report.since }))) : null,
    section(
      heading(`Recipients by ${by}`, exportButton(`recipients-by-${by}`, async () => reportCSV(by, await allRows()))),
      table("totals", rows, [key, ...counts.map(name => number(reportWord(name), row => formatCount(row[name])))],
        "No mail in this period."),
      note(`Since ${formatTime(report.since)}.`, omittedRows
        ? ` These are the largest ${rows.length} rows. The export has all ${formatCount(rows.length + omittedRows)}.`
        : null)),
    by === "cause" || rows.length === 0 ? null : section(heading(`Rates by ${by}`), table("rates", rows, [
      key,
      ...RATES.map(name => number(name, row => formatPercent(row.rates?.[name]))),
      number("Median delay", row => formatDuration(row.p50Seconds)),
      number("p95 delay", row => formatDuration(row.p95Seconds)),
    ])),
    by === "cause" || reported.length === 0 ? null : section(heading(`Confirmations by ${by}`),
      table("confirmations", reported, [
        key,
        number("Confirmed", row => formatCount(row.confirmation?.confirmed ?? 0)),
        number("Share", row => formatPercent(row.confirmation?.share)),
        number("Median time", row => formatDuration(row.confirmation?.p50Seconds)),
        number("p95 time", row => formatDuration(row.confirmation?.p95Seconds)),
        number("Resent", row => formatCount(row.resent ?? 0)),
      ])),
    section(heading("Causes of bounces and deferrals"), table("causes", report.causes, [
      { title: "Cause", layout: "nowrap", value: row => row.cause },
      { title: "Bounced", layout: "number", value: row => formatCount(row.bounced) },
      { title: "Deferred", layout: "number", value: row => formatCount(row.deferred) },
      { title: "Resent", layout: "number", value: row => formatCount(row.resent ?? 0) },
      { title: "Last reply", layout: "text", value: row => row.example },
    ])),
    report.refused ? section(heading("Refused mail"), table("refusals", report.refused.slice(0, MAXIMUM_ROWS), [
      {
        title: "User or client",
        value: ({ client, user = client }) => link(user, pageURL("mail", { state: "refused", user })),
      },
      { title: "Refused", layout: "number", value: row => formatCount(row.count) },
    ]), report.refused.length > MAXIMUM_ROWS
      ? note(`These are the largest ${MAXIMUM_ROWS} of ${formatCount(report.refused.length)}. Filter by user.`)
      : null) : null,
    report.links ? section(heading("Top links"), table("links", report.links, [
      { title: "Link", layout: "text", value: row => row.url },
      { title: "Recipients", layout: "number", value: row => formatCount(row.clicked) },
      { title: "Clicks", layout: "number", value: row => formatCount(row.clicks) },
    ]), report.moreLinks ? note("More links were clicked. Filter by tag or user, or shorten the period.") : null)
      : null,
  ];
}

/** @type {import("../elements.js").Page} */
export function reportPage(parameters) {
  const by = parameters.get("by") ?? "provider", since = parameters.get("since") ?? "7d";
  const range = valuesIn(parameters, RANGE_FIELDS), filter = valuesIn(parameters, FILTER_FIELDS);
  async function load() {
    if (range.last && !range.first) throw new Error("Enter the first day too.");
    const period = range.first ? dateRange(range.first, range.last) : recentPeriod(since);
    if (range.interval) period.interval = /** @type {import("../axes.js").Interval} */ (range.interval);
    const query = { by, ...period.range, ...filter };
    const [timeline, report] = await Promise.all(
      [loadTimeline(period, filter), getLongReport({ ...query, limit: String(MAXIMUM_ROWS) })]);
    const groups = tabs("Group by", GROUPS.map(text =>
      ({ text, url: pageURL("report", { by: text, since, ...range, ...filter }), isCurrent: text === by })));
    return [...timelineSections(timeline, period.interval), groups, ...groupSections(report, query)];
  }
  return [
    periodTabs("report", range.first ? undefined : since, { by, ...filter }),
    section(filterForm("report", [...RANGE_FIELDS, ...FILTER_FIELDS], { ...range, ...filter }, "Show", { by, since })),
    live(load, 60),
  ];
}
