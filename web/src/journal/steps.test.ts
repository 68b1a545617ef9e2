import { h, render } from "preact";
import { act } from "preact/test-utils";
import { afterEach, expect, test } from "vitest";
import { know } from "../access";
import type { JournalEntry, Task, WhoAmIResponse } from "../schema";
import { StepsPanel } from "./steps";

afterEach(() => {
  know(undefined);
});

const waiting = { kind: "signal", name: "ok", state: "pending" } as JournalEntry;
const failed = { kind: "step", name: "pay", state: "failed", provisional: true, run: true } as JournalEntry;

function buttons(role: string, queue: string, more: Partial<Task> = {}, entry = waiting) {
  know({ access_control: true, grants: [{ role, queues: [queue] }] } as WhoAmIResponse);
  const task = { queue: "refunds", state: "blocked", errors: [], ...more } as Task;
  const box = document.createElement("div");
  void act(() => render(h(StepsPanel, { task, journal: { entries: [entry], complete: true } }), box));
  const names = [...box.querySelectorAll(".button")].map((b) => b.getAttribute("aria-label"));
  render(null, box);
  return names;
}

test("actions are offered only where the server accepts them", () => {
  const [signal, retry] = ["Send signal ok", "Retry from this step: ok"];
  expect(buttons("viewer", "refunds")).toEqual([]);
  expect(buttons("operator", "mail")).toEqual([]);
  expect(buttons("producer", "refunds")).toEqual([signal]);
  expect(buttons("operator", "refunds")).toEqual([retry, signal]);
  expect(buttons("operator", "refunds", { state: "running" })).toEqual([signal]);
  expect(buttons("operator", "refunds", { state: "cancelled" })).toEqual([retry]);
});

test("completing a step needs an operator of the queue in which the task runs", () => {
  const offered = (role: string, queue: string, more: Partial<Task> = {}) =>
    buttons(role, queue, more, failed).includes("Complete step pay");
  expect(offered("operator", "refunds")).toBe(true);
  expect(offered("producer", "refunds")).toBe(false);
  expect(offered("operator", "mail")).toBe(false);
  expect(offered("operator", "refunds", { state: "dead_letter", origin_queue: "payments" })).toBe(false);
  expect(offered("operator", "*", { state: "dead_letter", origin_queue: "payments" })).toBe(true);
});

test.each([
  ["scheduled", undefined, true],
  ["scheduled", "2100-01-02T00:00:00Z", true],
  ["scheduled", "2099-01-01T00:00:00Z", false],
  ["dead_letter", "2020-01-01T00:05:00Z", false],
  ["cancelled", undefined, false],
])("the waterfall promises a retry only if one will come: %s, giving up at %s", (state, give_up_at, promises) => {
  const at = "2020-01-01T00:00:00Z";
  const finished_at = state === "scheduled" ? undefined : "2020-01-01T00:05:00Z";
  const task = { queue: "refunds", state, errors: [], enqueued_at: at, finished_at, give_up_at } as unknown as Task;
  const entries = [
    { number: 1, kind: "sleep", name: "pay (retry)", backoff: true, state: "pending", started_at: at, deadline: "2100-01-01T00:00:00Z" },
    { ...failed, number: 2, attempt: 3, started_at: at, finished_at: at },
  ] as JournalEntry[];
  const box = document.createElement("div");
  void act(() => render(h(StepsPanel, { task, journal: { entries, complete: true } }), box));
  const shown = box.innerHTML;
  render(null, box);

  expect(shown).toContain("attempt 3 failed");
  expect(["will be retried", "next attempt", " to go"].map((text) => shown.includes(text))).toEqual([promises, promises, promises]);
});
