// The overview: where mail flows and where it waits, current problems, and charts of recent mail.

import { mailFlow, waitingDestinations } from "../flow.js";
import { loadTimeline, periodTabs, recentPeriod, timelineSections } from "../history.js";
import { live } from "../live.js";
import { problems } from "../problems.js";

/** @type {import("../elements.js").Page} */
export function overviewPage(parameters) {
  const since = parameters.get("since") ?? "1h";
  const period = recentPeriod(since);
  const charts = async () => timelineSections(await loadTimeline(period), period.interval);
  return [
    live(mailFlow, 1),
    live(waitingDestinations, 15),
    live(problems, 1),
    periodTabs("overview", since),
    live(charts, period.interval === "minute" ? 5 : 60),
  ];
}
