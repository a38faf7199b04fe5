// Formats numbers, times and addresses.

/** Stands for a value that does not exist. */
const NONE = "–";

/** @param {number} [value] */
export function formatCount(value) {
  return value === undefined ? NONE : Math.round(value).toLocaleString("en");
}

/**
 * A count of at most six characters, for key figures.
 * @param {number} value
 */
export function formatShortCount(value) {
  if (value < 100000) return formatCount(value);
  return value.toLocaleString("en", { notation: "compact", maximumSignificantDigits: 3 });
}

/** @param {number} [value] */
export function formatDecimal(value) {
  return value && value < 10 ? String(Number(value.toFixed(1))) : formatCount(value);
}

/**
 * @param {number} count
 * @param {string} noun
 */
export function countOf(count, noun, plural = `${noun}s`) {
  return `${formatCount(count)} ${count === 1 ? noun : plural}`;
}

/**
 * Rounding never turns "some" into 0% or "almost all" into 100%.
 * @param {number} [fraction]
 */
export function formatPercent(fraction) {
  if (fraction === undefined) return NONE;
  if (fraction > 0 && fraction < 0.0001) return "<0.01%";
  if (fraction > 0.9999 && fraction < 1) return ">99.99%";
  return `${Number((100 * fraction).toFixed(fraction < 0.01 || fraction > 0.99 ? 2 : 1))}%`;
}

/** @param {number} [seconds] */
export function formatDuration(seconds) {
  if (seconds === undefined) return NONE;
  if (seconds < 0.9995) return `${Number((1000 * seconds).toFixed(seconds < 0.01 ? 1 : 0))} ms`;
  if (seconds < 59.5) return `${Number(seconds.toFixed(seconds < 10 ? 1 : 0))} s`;
  const whole = Math.round(seconds), minutes = Math.floor(whole / 60), hours = Math.floor(minutes / 60);
  const [large, small] = minutes < 60 ? [`${minutes} min`, `${whole % 60} s`]
    : hours < 24 ? [`${hours} h`, `${minutes % 60} min`] : [`${Math.floor(hours / 24)} d`, `${hours % 24} h`];
  return small.startsWith("0") ? large : `${large} ${small}`;
}

/** @param {number} bytes */
export function formatSize(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  while (bytes >= 1024 && unit < units.length - 1) {
    bytes /= 1024;
    unit++;
  }
  return `${bytes.toFixed(bytes < 10 && unit > 0 ? 1 : 0)} ${units[unit]}`;
}

/** Whether the user has asked for UTC instead of the browser's time zone. */
export const timeSetting = {
  get isUTC() {
    return localStorage.getItem("zone") === "UTC";
  },
  set isUTC(value) {
    if (value) localStorage.setItem("zone", "UTC");
    else localStorage.removeItem("zone");
  },
};

/**
 * A date whose UTC fields are the time in the user's zone.
 * @param {string} time An RFC 3339 timestamp.
 */
export function wallClock(time) {
  const date = new Date(time);
  return timeSetting.isUTC ? date : new Date(date.getTime() - 60000 * date.getTimezoneOffset());
}

/** @param {string} time An RFC 3339 timestamp. */
export function formatZone(time) {
  if (timeSetting.isUTC) return "UTC";
  const parts = new Intl.DateTimeFormat("en", { timeZoneName: "short" }).formatToParts(new Date(time));
  return parts.find(({ type }) => type === "timeZoneName")?.value;
}

/** @param {string} time An RFC 3339 timestamp. */
export function formatTime(time) {
  // A time beyond the range of dates has no JSON form.
  return (wallClock(time).toJSON() ?? time).slice(0, 19).replace("T", " ");
}

/** @param {string} time An RFC 3339 timestamp. */
export function formatDate(time) {
  return formatTime(time).slice(0, 10);
}

/** @param {string} time An RFC 3339 timestamp. */
export function formatClock(time) {
  return `${formatTime(time).slice(11)} ${formatZone(time)}`;
}

/**
 * Converts the UTC times in a node's sentence, which end in Z.
 * @param {string} text
 * @param {string} written When the node wrote it, which gives the date of a mere time of day.
 */
export function localizeTimes(text, written) {
  return text.replace(/\b(\d{4}-\d\d-\d\dT)?\d\d:\d\d(?::\d\d(?:\.\d+)?)?Z/g, (found, date) => {
    const time = date ? found : written.slice(0, 11) + found;
    if (Number.isNaN(Date.parse(time))) return found;
    return date ? `${formatDate(time)} ${formatClock(time)}` : formatClock(time);
  });
}

/** @param {string} sender Empty for the null sender. */
export function formatSender(sender) {
  return sender || "<>";
}

/** @param {string[]} addresses */
export function formatRecipients(addresses) {
  const shown = addresses.slice(0, 3).join(", ");
  return addresses.length > 3 ? `${shown} and ${addresses.length - 3} more` : shown;
}

/** @param {string} text */
export function capitalized(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
