import { h, render, type VNode } from "preact";
import { expect, test } from "vitest";
import { Failure } from "../http";
import { outage } from "../query";
import { QueueMarks } from "../queue-marks";
import { describeRuns } from "../schedule/runs";
import { byCause, readUnhealthy } from "../schedule/unhealthy";
import type { Queue, Schedule, ScheduleRun } from "../schema";
import { stubFetch } from "../testing";
import { MemberVerdict, problemsOf } from "./member";
import type { KnownMember } from "./members";
import { Explanation, Verdict } from "./verdict";

function draw<P>(node: VNode<P>) {
  const box = document.createElement("div");
  render(node, box);
  return box;
}

function tag<P>(node: VNode<P>) {
  const found = draw(node).querySelector(".tag");
  return found && `${found.textContent} (${found.classList[1]})`;
}

/** A member as the leader reports it. */
const reported = (condition: object, healthy = true) => ({ reachable: true, state: { healthy, condition } }) as KnownMember;

test("a verdict that cannot be refreshed does not look healthy", () => {
  outage.set({ failure: new Failure("no leader", 503, "not_leader"), dataAt: 0 });
  const shown = tag(h(Verdict, { of: { verdict: "ok", unhealthy: false, reason: "" } }));
  outage.set(undefined);
  expect(shown).toBe("Unknown (warn)");
});

test("only the verdict ok looks healthy", () => {
  const of = (verdict: string, unhealthy = false) => tag(h(Verdict, { of: { verdict, unhealthy, reason: "" } }));
  expect(tag(h(Verdict, { of: undefined }))).toBe("Unknown (warn)");
  expect([of("ok"), of("unknown"), of("from_the_future"), of("from_the_future", true), of("overdue", true)]).toEqual([
    "OK (good)",
    "Unknown (warn)",
    "Unknown (warn)",
    "Unhealthy (bad)",
    "Overdue (bad)",
  ]);
});

test("a backlog without a verdict is marked", () => {
  expect(tag(h(QueueMarks, { of: { pending: "3", workers: 1, settings: {} } as Queue }))).toBe("Unknown (warn)");
});

test("a member that lags or has a wrong clock is not healthy", () => {
  const member = (condition: object) => reported({ follows: true, ...condition });
  const conditions = [{}, { clock: { wrong: true, problem: "fast" } }, { clock: { problem: "?" } }, { unfit: "slow" }];
  expect(conditions.map((c) => tag(h(MemberVerdict, { of: member(c) })))).toEqual([
    "Healthy (good)",
    "Wrong clock (bad)",
    "Clock in doubt (warn)",
    "Degraded (warn)",
  ]);
  expect(tag(h(MemberVerdict, { of: reported({}, false) }))).toBe("Lagging (warn)");
  expect(problemsOf(member({ unfit: "its clock is fast", clock: { problem: "clock is fast" } }))).toEqual(["its clock is fast"]);
});

test("a damaged member shows its remedy", () => {
  const degraded = "its files are damaged (checksum): run 'rowlock cluster rebuild'";
  const member = (confirmed: boolean) => reported({ degraded, unfit: "its files are damaged", damage: { confirmed } });
  expect([true, false].map((c) => tag(h(MemberVerdict, { of: member(c) })))).toEqual(["Damaged (bad)", "May be damaged (warn)"]);
  expect(problemsOf(member(true))).toEqual([degraded]);
});

test("an explanation links tasks and converts valid times", () => {
  const text = "The run of 2030-01-01 01:30:00 UTC failed: task 01ARZ3NDEKTSV said <b>1234567890123</b> at 2030-99-99 00:00:00 UTC.";
  const box = draw(h(Explanation, { text, zone: "Asia/Tokyo" }));
  expect([...box.querySelectorAll("a")].map((a) => a.getAttribute("href"))).toEqual(["#/tasks/01ARZ3NDEKTSV"]);
  expect(box.textContent).toMatch(/10:30.* failed: task 01ARZ3NDEKTSV said <b>1234567890123<\/b> at 2030-99-99 00:00:00 UTC\.$/);
});

test("unhealthy schedules are read past short pages", async () => {
  const pages = [{ schedules: [] }, { schedules: [{ name: "b", health: { unhealthy: true } }] }];
  stubFetch((url) => Response.json(url.includes("cursor") ? { ...pages[1], next_cursor: "" } : { ...pages[0], next_cursor: "a" }));
  expect(await readUnhealthy()).toMatchObject({ schedules: [{ name: "b" }], complete: true });
});

test("the overview's schedules have different causes, where there are that many", () => {
  const refused = (i: number) => `connect to 10.0.0.${i}: refused (task 01ARZ3NDEKTS${i}${i % 2 ? "; 1 tick skipped" : ""}).`;
  const reasons = [...[0, 1, 2, 3, 4, 5].map(refused), "No worker serves the queue mail.", "exit (signal) (task 01ARZ3NDEKTSV)."];
  const schedules = reasons.map((reason, i) => ({ name: `s${i}`, health: { reason } }) as Schedule);
  expect(byCause(schedules, 3).map((s) => s.name)).toEqual(["s0", "s6", "s7"]);
  expect(byCause(schedules, 5).map((s) => s.name)).toEqual(["s0", "s6", "s7", "s1", "s2"]);
});

test("a strip is described in words", () => {
  const runs = [{ outcome: "succeeded" }, { outcome: "succeeded" }, { outcome: "running", slow: true }, { outcome: "skipped", ticks: 14 }];
  expect(describeRuns(runs as unknown as ScheduleRun[])).toBe("2 succeeded, 1 running (slow), 14 ticks skipped");
});
