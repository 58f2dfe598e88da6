// Formats numbers and times for people. An unknown value is a dash.

import { element } from "./dom.js";

const known = (format) => (value) => (value === null || value === undefined ? "–" : format(value));
const ROUNDED = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const COMPACT = new Intl.NumberFormat("en", { maximumSignificantDigits: 3, notation: "compact" });

/** A whole number with separators. A number in text form keeps all digits. */
export const count = known((value) =>
  (typeof value === "string" ? BigInt(value) : Math.round(value)).toLocaleString("en"),
);

export const compact = known((value) => COMPACT.format(value));

export const rate = known((value) => `${value < 100 ? ROUNDED.format(value.toFixed(2)) : count(value)}/s`);

export const size = known((bytes) => {
  const units = ["B", "kB", "MB", "GB", "TB"];
  const unit = Math.min(Math.max(Math.floor(Math.log10(bytes) / 3), 0), units.length - 1);
  return `${ROUNDED.format(bytes / 1000 ** unit)} ${units[unit]}`;
});

export const percent = known((share) => `${Math.floor(100 * share)} %`);

export const byteRate = known((bytes) => `${size(bytes)}/s`);

export const milliseconds = known((ms) => `${ROUNDED.format(ms)} ms`);

/** Milliseconds, rounded down to the longest unit of which there are at least two. */
export const duration = known((ms) => {
  const units = { d: 86_400_000, h: 3_600_000, min: 60_000 };
  const [unit, length] = Object.entries(units).find(([, length]) => ms >= 2 * length) ?? ["s", 1000];
  return `${count(Math.floor(ms / length))} ${unit}`;
});

export function plural(number, noun) {
  return `${count(number)} ${noun}${Number(number) === 1 ? "" : "s"}`;
}

/** Hours and minutes. Swedish times have the order of ISO 8601. */
export function clock(ms) {
  return new Date(ms).toLocaleTimeString("sv-SE", { timeStyle: "short" });
}

/** Milliseconds since the epoch in the browser's time zone. Records may have any number. */
export const time = known((ms) => {
  const date = new Date(Number(ms));
  if (ms < 0 || Number.isNaN(date.getTime())) {
    return String(ms);
  }
  const local = `${date.toLocaleString("sv-SE")}.${String(date.getMilliseconds()).padStart(3, "0")}`;
  return element("time", { dateTime: date.toISOString(), title: `${date.toISOString()} (${ms})` }, local);
});

/** The sum of the known values, or null if there are none. */
export function sum(values) {
  return values.reduce((total, value) => (value === null || value === undefined ? total : total + value), null);
}
