import { expect, test } from "vitest";
import { seeded } from "./testing";
import { dateTime, dayTime, fromInput, moment, toInput, unix, upcoming, utc } from "./time";

test("an input's value round-trips in every zone", () => {
  const random = seeded(1);
  const zones = ["UTC", "America/Los_Angeles", "Asia/Kathmandu", "Australia/Lord_Howe", "Europe/Berlin", "Pacific/Kiritimati"];
  for (let i = 0; i < 600; i++) {
    const zone = zones[i % zones.length];
    const at = 1.7e9 - 20 + 60 * random(2e6);
    const value = toInput(at, zone);
    expect([unix(fromInput(value, zone)), unix(fromInput(value, zone, "later"))]).toContain(at);
  }
});

test("a date outside this year shows its year", () => {
  const year = new Date().getUTCFullYear();
  const shown = [year - 1, year, year + 1].map((y) => dayTime(`${y}-06-15T12:00:00Z`, "UTC").includes(String(y)));
  expect(shown).toEqual([true, false, true]);
});

test("times around a clock change", () => {
  expect(fromInput("2026-10-25T02:30", "Europe/Berlin")).toBe("2026-10-25T00:30:00.000Z");
  expect(fromInput("2026-10-25T02:30", "Europe/Berlin", "later")).toBe("2026-10-25T01:30:00.000Z");
  expect(fromInput("2026-03-29T02:30", "Europe/Berlin")).toBe("2026-03-29T01:30:00.000Z");
});

test.each(["", "2026-13-01T00:00", "0002-01-01T00:00", "yesterday"])("%j is invalid", (value) => expect(fromInput(value)).toBe(""));

test("times use a 24-hour clock and name their zone", () => {
  utc.set(true);
  const at = "2026-12-22T13:05:09Z";
  expect(dateTime(at)).toMatch(/13:05:09 UTC$/);
  expect(moment(at, unix(at) + 60)).toBe("13:05:09 UTC");
  expect(moment(at, unix(at) + 11 * 3600)).toContain("22");
});

test("an upcoming time is never in the past", () => {
  const at = "2030-01-01T00:00:00Z";
  expect([upcoming(at, unix(at) - 5), upcoming(at, unix(at) + 2)]).toEqual(["in 5 s", "now"]);
});
