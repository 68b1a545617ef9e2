import { expect, test } from "vitest";
import { restate, type Wording } from "./refusal";

const fields = new Map<string, Wording>([
  ["age_seconds", { label: "Wait (minutes)", scale: 60 }],
  ["failure_rate", { label: "Failures (%)", scale: 0.01 }],
  ["rate", { label: "Rate" }],
  ["rate.burst", { label: "Burst" }],
  ["queue", { label: "Queue" }],
]);

test.each([
  ["age_seconds is 6, want 10 or more", "Wait (minutes) is 0.1, want 0.167 or more"],
  ["age_seconds must not exceed 100 years", "Wait (minutes) must not exceed 100 years"],
  ["age_seconds: this has changed", "Wait (minutes): this has changed"],
  ["failure_rate is 1, want 0 to less than 1: 0.05 is 5 %", "Failures (%) is 100, want 0 to less than 100"],
  ["keys[0].rate.burst must be at most 10, not 11", "Burst must be at most 10, not 11"],
  ["rate must be at most 9, or 0 for no limit", "Rate must be at most 9, or empty for no limit"],
  ['tasks[0].queue "age_seconds x" is not a queue name', 'Queue "age_seconds x" is not a queue name'],
  ["a condition is required: failure_rate or age_seconds", "a condition is required: Failures (%) or Wait (minutes)"],
  ["invalid request body: settings.rate 99999999999: out of range", "Rate 99999999999: out of range"],
  ["queues has 3 names", "queues has 3 names"],
])("%s", (message, text) => expect(restate(message, fields).text).toBe(text));
