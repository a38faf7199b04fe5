// Chooses round values and times for a chart's axes.

import {
  formatCount, formatDuration, formatPercent, formatShortCount, formatTime, formatZone, wallClock,
} from "./format.js";

/**
 * @typedef {"count" | "percent" | "duration"} Unit
 * @typedef {"minute" | "hour" | "day" | "month"} Interval
 */

const MAXIMUM_STEPS = 4;
const DECIMAL_STEPS = Array.from({ length: 18 }, (_, index) => [1, 2, 5].map(digit => digit * 10 ** index)).flat();
const MINUTE = 60, HOUR = 3600, DAY = 86400;

/**
 * The distances between grid lines, and how values and the labels of grid lines are written.
 * @type {Record<Unit, {steps: number[], format: (value?: number) => string, label: (value: number) => string}>}
 */
export const UNITS = {
  count: { steps: DECIMAL_STEPS, format: formatCount, label: formatShortCount },
  percent: {
    steps: [0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.25], format: formatPercent, label: formatPercent,
  },
  duration: {
    steps: [
      ...DECIMAL_STEPS.slice(0, 14).map(step => step / 1000), ...[1, 2, 5, 10, 20].map(step => step * MINUTE),
      ...[1, 2, 6, 12].map(step => step * HOUR), ...DECIMAL_STEPS.map(step => step * DAY),
    ],
    format: formatDuration,
    label: value => value === 0 ? "0" : formatDuration(value),
  },
};

/**
 * Values from zero to at least `maximum`.
 * @param {number} maximum
 * @param {Unit} unit
 */
export function valueTicks(maximum, unit) {
  const step = UNITS[unit].steps.find(size => size * MAXIMUM_STEPS >= maximum) ?? maximum;
  return Array.from({ length: Math.max(2, Math.ceil(maximum / step)) + 1 }, (_, index) => index * step);
}

/** For each interval: its length in seconds, and the numbers of intervals that make a round distance. */
const TIME_STEPS = {
  minute: { seconds: MINUTE, steps: [1, 2, 5, 10, 15, 20, 30, 60, 120, 240, 720] },
  hour: { seconds: HOUR, steps: [1, 2, 3, 6, 12, 24, 48, 72, 168, 336] },
  day: { seconds: DAY, steps: [1, 2, 3, 7, 14, 28] },
  month: { seconds: 0, steps: [1, 2, 3, 6, 12] },
};
const dayFormat = new Intl.DateTimeFormat("en", { month: "short", day: "numeric", timeZone: "UTC" });
const monthFormat = new Intl.DateTimeFormat("en", { month: "short", year: "numeric", timeZone: "UTC" });

/**
 * Days and months have none. The history counts them in UTC, so they cannot be shown in another zone.
 * @param {string} key
 */
function hasClock(key) {
  return key.includes("T");
}

/**
 * Labels for at most `room` of the intervals.
 * @param {string[]} keys The start of each interval, as in a report.
 * @param {Interval} interval
 * @param {number} room
 */
export function timeTicks(keys, interval, room) {
  const { seconds, steps } = TIME_STEPS[interval];
  const least = Math.ceil(keys.length / Math.max(1, room));
  const largest = steps[steps.length - 1];
  const step = steps.find(size => size >= least) ?? Math.ceil(least / largest) * largest;
  return keys.flatMap((key, index) => {
    const time = hasClock(key) ? wallClock(key) : new Date(key);
    const number = seconds ? time.getTime() / 1000 / seconds : 12 * time.getUTCFullYear() + time.getUTCMonth();
    // In some zones, the history's hours begin at half past.
    if (Math.floor(number) % step !== 0) return [];
    if (interval === "month") return { index, label: monthFormat.format(time) };
    const clock = time.toISOString().slice(11, 16);
    const isFirstOfDay = time.getTime() / 1000 % DAY < seconds;
    return { index, label: isFirstOfDay ? dayFormat.format(time) : clock };
  });
}

/** @param {string} key The start of an interval, as in a report. */
export function formatInterval(key) {
  return hasClock(key) ? `${formatTime(key).slice(0, 16)} ${formatZone(key)}` : key;
}
