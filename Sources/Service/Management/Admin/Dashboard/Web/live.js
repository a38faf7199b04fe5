// Regions: the parts of a page that load data, refresh it, and are marked as stale when that fails.

import { errorText } from "./api.js";
import { button, buttons, element, note } from "./elements.js";
import { formatClock } from "./format.js";
import { patchChildren } from "./patch.js";
import { fitTables } from "./table.js";

/** @typedef {() => Promise<import("./elements.js").Child[]>} Loader */

/** @type {Set<Region>} The regions of the current page. */
const regions = new Set();

class Region {
  /**
   * @param {Loader} load
   * @param {number} [intervalSeconds]
   */
  constructor(load, intervalSeconds) {
    this.load = load;
    this.intervalSeconds = intervalSeconds;
    this.warning = element("p", { class: "banner bad", hidden: "" });
    this.content = element("div", { class: "content", tabindex: "-1" }, note("Loading…"));
    this.root = element("div", { class: "region", "aria-busy": "true" }, this.warning, this.content);
    this.loadedAt = "";
    this.timer = 0;
    /** Counts requests, so that a slow response cannot replace a newer one. */
    this.generation = 0;
  }

  async refresh() {
    const generation = this.cancel();
    const [result] = await Promise.allSettled([this.load()]);
    if (generation !== this.generation) return;
    if (result.status === "fulfilled") this.show(result.value);
    else this.markStale(result.reason);
    this.root.ariaBusy = "false";
    if (this.intervalSeconds) this.schedule(this.intervalSeconds);
  }

  /** @param {number} seconds */
  schedule(seconds) {
    // A hidden tab sends no requests, but catches up soon after it is shown.
    this.timer = setTimeout(() => document.hidden ? this.schedule(1) : this.refresh(), 1000 * seconds);
  }

  /** Stops refreshing, and ignores the response in flight. */
  cancel() {
    clearTimeout(this.timer);
    return ++this.generation;
  }

  /** @param {import("./elements.js").Child[]} children */
  show(children) {
    this.loadedAt = formatClock(new Date().toISOString());
    // Data that does not refresh itself shows its age.
    const age = this.intervalSeconds !== undefined ? null
      : buttons(element("span", { class: "muted" }, `Loaded at ${this.loadedAt}`), button("Refresh", refreshRegions));
    const hadFocus = this.content.contains(document.activeElement);
    patchChildren(this.content, element("div", {}, ...children, age));
    fitTables();
    if (hadFocus && !this.content.contains(document.activeElement)) this.content.focus({ preventScroll: true });
    this.warning.hidden = true;
    this.root.classList.remove("stale");
  }

  /** @param {unknown} error */
  markStale(error) {
    const prefix = this.loadedAt ? `Stale data from ${this.loadedAt}. ` : "";
    this.warning.textContent = prefix + errorText(error);
    this.warning.hidden = false;
    if (this.loadedAt) this.root.classList.add("stale");
    else this.content.replaceChildren();
  }
}

/**
 * Returns an element that shows what `load` returns. Keep forms outside it: a refresh does not update them.
 * @param {Loader} load
 * @param {number} [intervalSeconds] Without it, the region refreshes only after an action or an outage.
 *   0 also omits the time and the button Refresh, for a page that has them in another region.
 */
export function live(load, intervalSeconds) {
  const region = new Region(load, intervalSeconds);
  regions.add(region);
  region.refresh();
  return region.root;
}

export function refreshRegions() {
  for (const region of regions) region.refresh();
}

/** @param {unknown} error */
export function markRegionsStale(error) {
  for (const region of regions) region.markStale(error);
}

export function stopRegions() {
  for (const region of regions) region.cancel();
  regions.clear();
}
