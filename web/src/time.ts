// Times. All of them use a 24-hour clock and the zone that the user has selected: the browser's or UTC.

import { brief } from "./format";
import { Store, useStore } from "./store";

const utcKey = "rowlock.utc";

/** Whether times are shown in UTC. The whole page renders again when this changes. */
export const utc = new Store(localStorage.getItem(utcKey) !== null);
utc.subscribe(() => (utc.value ? localStorage.setItem(utcKey, "1") : localStorage.removeItem(utcKey)));

export const localZone = new Intl.DateTimeFormat().resolvedOptions().timeZone;
/** The IANA name of the selected zone. */
export const displayZone = () => (utc.value ? "UTC" : localZone);

const now = new Store(Date.now() / 1000);
setInterval(() => globalThis.document?.hidden || now.set(Date.now() / 1000), 1000);

/** Returns the time in seconds since 1970, and renders the component again every second. */
export function useNow(): number {
  useStore(now);
  return Date.now() / 1000;
}

/** Converts a timestamp of the API to seconds since 1970. A missing one is 0. */
export const unix = (at: string | undefined) => (at ? Date.parse(at) / 1000 : 0);

/** A timestamp of the API, or seconds since 1970. */
type Instant = string | number;
const toDate = (at: Instant) => new Date(typeof at === "number" ? at * 1000 : at);

const formats = new Map<string, Intl.DateTimeFormat>();

function formatter(options: Intl.DateTimeFormatOptions, timeZone: string, locale?: string): Intl.DateTimeFormat {
  const key = JSON.stringify([options, timeZone, locale]);
  const format = formats.get(key) ?? new Intl.DateTimeFormat(locale, { ...options, hourCycle: "h23", timeZone });
  formats.set(key, format);
  return format;
}

/** Returns the zone, or UTC if this browser does not know it. */
export function supportedZone(zone: string): string {
  try {
    formatter({}, zone);
    return zone;
  } catch {
    return "UTC";
  }
}

const format = (at: Instant, options: Intl.DateTimeFormatOptions, zone = displayZone()) =>
  formatter(options, supportedZone(zone)).format(toDate(at));

const minutes = { hour: "2-digit", minute: "2-digit" } as const;
const seconds = { ...minutes, second: "2-digit" } as const;
const date = { day: "numeric", month: "short" } as const;
const named = { timeZoneName: "short" } as const;

/** Dec 22, 2026, 13:05:09 UTC */
export const dateTime = (at: Instant) => format(at, { year: "numeric", ...date, ...seconds, ...named });
/** Dec 22, 2026, 13:05:09.250 UTC */
export const exactTime = (at: Instant) => format(at, { year: "numeric", ...date, ...seconds, fractionalSecondDigits: 3, ...named });
/** 13:05, for axes. */
export const hour = (at: Instant) => format(at, minutes);
/** Dec 22, for axes. */
export const day = (at: Instant) => format(at, date);
/** 13:05:09, where the zone is named nearby. */
export const clock = (at: Instant) => format(at, seconds);

/** Tue, Dec 22, 13:05 UTC, with the year unless it is this year, and with seconds unless they are zero. */
export function dayTime(at: Instant, zone = displayZone()): string {
  const year = { year: "numeric" } as const;
  const thisYear = format(at, year, zone) === format(Date.now() / 1000, year, zone);
  const time = toDate(at).getUTCSeconds() ? seconds : minutes;
  return format(at, { weekday: "short", ...(thisYear ? {} : year), ...date, ...time, ...named }, zone);
}

/** 13:05:09 UTC, with the date unless it is today's. */
export const moment = (at: Instant, now: number) =>
  toInput(at).slice(0, 10) === toInput(now).slice(0, 10) ? format(at, { ...seconds, ...named }) : dateTime(at);

/** 5 min ago, or in 2 h. */
export function relative(at: string, now: number): string {
  const ahead = unix(at) - now;
  if (Math.abs(ahead) < 1) return "now";
  if (Math.abs(ahead) < 60) return ahead > 0 ? `in ${Math.round(ahead)} s` : `${Math.floor(-ahead)} s ago`;
  return ahead > 0 ? `in ${brief(ahead)}` : `${brief(-ahead)} ago`;
}

/** In 2 h, or now if the time has passed: the server may act a moment later, or its clock may differ. */
export const upcoming = (at: string, now: number) => relative(at, Math.min(now, unix(at)));

/** Returns the value of an <input type="datetime-local"> that shows the instant in a zone. */
export function toInput(at: Instant, zone = displayZone()): string {
  const parts = formatter({ year: "numeric", month: "2-digit", day: "2-digit", ...minutes }, zone, "en-US").formatToParts(toDate(at));
  const p = Object.fromEntries(parts.map(({ type, value }) => [type, value]));
  return `${p.year?.padStart(4, "0")}-${p.month}-${p.day}T${p.hour}:${p.minute}`;
}

/**
 * Returns the timestamp that the value of an <input type="datetime-local"> means in a zone, or "" if it is invalid. Of a time that
 * occurs twice it returns the earlier occurrence, or the later one on request. A time that the clocks skip moves forward by the gap.
 */
export function fromInput(value: string, zone = displayZone(), occurrence: "earlier" | "later" = "earlier"): string {
  if (!/^[1-9]\d{3}-\d\d-\d\dT\d\d:\d\d$/.test(value)) return "";
  const wall = unix(`${value}Z`);
  const [before = 0, after = 0] = [wall - 86400, wall + 86400].map((at) => wall - (unix(`${toInput(at || 0, zone)}Z`) - at));
  if (Number.isNaN(before + after)) return "";
  const matches = [before, after].filter((at) => toInput(at, zone) === value);
  return toDate(matches.at(occurrence === "later" ? -1 : 0) ?? before).toISOString();
}
