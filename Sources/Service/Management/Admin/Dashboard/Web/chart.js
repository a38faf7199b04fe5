// A chart of values over time, as stacked bars or lines. The pointer or the arrow keys select an interval to read.

import { UNITS, formatInterval, timeTicks, valueTicks } from "./axes.js";
import { element, setChildren } from "./elements.js";

/**
 * @typedef {object} Series
 * @property {string} label
 * @property {string} color A CSS class.
 * @property {(number | undefined)[]} values One for each interval. A line has a gap where one is missing.
 * @property {number} [total] For the whole period.
 *
 * @typedef {object} ChartData
 * @property {string} title
 * @property {"bars" | "lines"} kind
 * @property {import("./axes.js").Unit} unit
 * @property {import("./axes.js").Interval} interval
 * @property {string[]} keys
 * @property {Series[]} series
 */

// In pixels. The chart is drawn at its real width, so that its text has the same size on a phone.
const HEIGHT = 180, TOP = 8, BOTTOM = 156, LEFT = 52, RIGHT_MARGIN = 8, TIME_LABEL_WIDTH = 60;

/**
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @param {(Node | string)[]} children
 */
function shape(tag, attributes, ...children) {
  const result = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) result.setAttribute(name, String(value));
  result.append(...children);
  return result;
}

export class Chart extends HTMLElement {
  /** @param {ChartData} data */
  constructor(data) {
    super();
    this.data = data;
    /** @type {string | undefined} The key of the interval whose values the legend shows. */
    this.selected = undefined;
    this.plot = shape("svg", { height: HEIGHT, role: "img", tabindex: 0 });
    this.cursor = shape("rect", { class: "cursor", y: TOP, height: BOTTOM - TOP });
    this.legend = element("div", { class: "legend" });
    this.observer = new ResizeObserver(() => this.draw());
    this.plot.onpointermove = this.plot.onpointerdown = event =>
      this.select(Math.floor((event.clientX - this.plot.getBoundingClientRect().left - LEFT) / this.step));
    this.plot.onpointerleave = event => event.pointerType === "touch" || this.select(-1);
    this.plot.onblur = () => this.select(-1);
    this.plot.onkeydown = event => this.move(event);
  }

  connectedCallback() {
    this.replaceChildren(this.plot, this.legend);
    this.show(this.data);
    this.observer.observe(this.plot);
  }

  disconnectedCallback() {
    this.observer.disconnect();
  }

  /** The width of an interval. */
  get step() {
    return Math.max(1, this.clientWidth - LEFT - RIGHT_MARGIN) / Math.max(1, this.data.keys.length);
  }

  /** @param {ChartData} data */
  show(data) {
    this.data = data;
    this.plot.ariaLabel = `${data.title}. The arrow keys select an interval.`;
    this.draw();
  }

  draw() {
    const { kind, unit, interval, keys, series } = this.data;
    const { step } = this;
    const right = LEFT + step * keys.length;
    const heights = kind === "bars"
      ? keys.map((_, index) => series.reduce((sum, { values }) => sum + (values[index] ?? 0), 0))
      : series.flatMap(({ values }) => values.map(value => value ?? 0));
    const ticks = valueTicks(Math.max(0, ...heights), unit);
    /** @type {(value: number) => number} */
    const y = value => BOTTOM - (BOTTOM - TOP) * value / ticks[ticks.length - 1];
    const grid = ticks.flatMap(value => [
      shape("line", { class: "grid", x1: LEFT, x2: right, y1: y(value), y2: y(value) }),
      shape("text", { class: "value", x: LEFT - 6, y: y(value) + 4 }, UNITS[unit].label(value)),
    ]);
    const times = timeTicks(keys, interval, Math.floor((right - LEFT) / TIME_LABEL_WIDTH)).flatMap(tick => {
      const x = LEFT + step * (tick.index + 0.5);
      return [
        shape("line", { class: "grid", x1: x, x2: x, y1: BOTTOM, y2: BOTTOM + 4 }),
        shape("text", { class: "time", x: Math.min(x, right + RIGHT_MARGIN - 3.5 * tick.label.length), y: HEIGHT - 6 },
          tick.label),
      ];
    });
    const marks = kind === "bars" ? bars(series, step, y) : series.flatMap(one => line(one, step, y));
    const empty = series.some(({ values }) => values.some(value => kind === "bars" ? value : value !== undefined))
      ? [] : [shape("text", { class: "empty", x: (LEFT + right) / 2, y: BOTTOM / 3 }, "No mail in this period")];
    this.plot.replaceChildren(this.cursor, ...grid, ...times, ...marks, ...empty);
    this.select(keys.indexOf(this.selected ?? ""));
  }

  /** @param {number} index Outside the chart, the legend shows the whole period. */
  select(index, isAnnounced = false) {
    const { keys, series, unit } = this.data;
    const key = this.selected = keys[index];
    this.cursor.setAttribute("x", String(LEFT + this.step * index));
    this.cursor.setAttribute("width", String(key ? this.step : 0));
    // Screen readers are told about the user's own moves, but not about each refresh.
    this.legend.ariaLive = isAnnounced ? "polite" : "off";
    setChildren(this.legend, [
      element("span", { class: "period" }, key ? formatInterval(key) : "Whole period"),
      ...series.map(({ label, color, values, total }) => element("span", {},
        element("i", { class: color }), `${label} `,
        element("b", {}, UNITS[unit].format(key ? values[index] : total)))),
    ]);
  }

  /** @param {KeyboardEvent} event */
  move(event) {
    const last = this.data.keys.length - 1;
    const current = this.selected ? this.data.keys.indexOf(this.selected) : last + 1;
    const index = { ArrowLeft: current - 1, ArrowRight: current + 1, Home: 0, End: last }[event.key];
    if (index === undefined || event.altKey) return;
    event.preventDefault();
    this.select(Math.max(0, Math.min(last, index)), true);
  }
}

/**
 * One path for each series, stacked on the ones before it.
 * @param {Series[]} series
 * @param {number} step
 * @param {(value: number) => number} y
 */
function bars(series, step, y) {
  const width = Math.min(64, step > 3 ? step * 0.8 : step);
  const bases = series[0].values.map(() => 0);
  return series.map(({ color, values }) => {
    const outlines = values.map((value, index) => {
      if (!value) return "";
      const bottom = y(bases[index]);
      bases[index] += value;
      // A few bounces among thousands of deliveries must still be visible.
      const top = Math.min(y(bases[index]), bottom - 1);
      return `M${LEFT + step * (index + 0.5) - width / 2},${bottom}V${top}h${width}V${bottom}z`;
    });
    return shape("path", { class: `bars ${color}`, d: outlines.join("") });
  });
}

/**
 * The line, and a dot for each value that has no neighbours.
 * @param {Series} series
 * @param {number} step
 * @param {(value: number) => number} y
 */
function line({ color, values }, step, y) {
  let segments = "", dots = "";
  values.forEach((value, index) => {
    if (value === undefined) return;
    const point = `${LEFT + step * (index + 0.5)},${y(value)}`;
    const isFirst = values[index - 1] === undefined;
    if (isFirst && values[index + 1] === undefined) dots += `M${point}h0`;
    else segments += `${isFirst ? "M" : "L"}${point}`;
  });
  return [shape("path", { class: `line ${color}`, d: segments }), shape("path", { class: `dots ${color}`, d: dots })];
}

customElements.define("baton-chart", Chart);
