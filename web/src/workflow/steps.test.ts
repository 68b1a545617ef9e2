import { expect, test } from "vitest";
import type { Task } from "../schema";
import { groupSteps } from "./folds";
import { layOut } from "./layout";
import { compensated, dependentsOf, filterSteps, focusOf, listSteps, readyToRetry, triggeredByFailures } from "./steps";

const step = (id: string, depends_on: string[], more: Partial<Task> = {}) =>
  ({ id, ref: id, depends_on, dependencies: [], errors: [], state: "completed", ...more }) as Task;

const steps = [
  step("begin", []),
  ...Array.from({ length: 20 }, (_, i) => [
    step(`convert-${i}`, ["begin"], i === 17 ? { state: "dead_letter", errors: [{ message: "No such column" }] as Task["errors"] } : {}),
    step(`load-${i}`, [`convert-${i}`], i === 17 ? { state: "dead_letter", reason: "dependency_failed" } : {}),
  ]).flat(),
];
const ids = (tasks: { id: string }[]) => tasks.map((t) => t.id);

test("the focus is the step that failed, not one that failed because of it", () => {
  expect(focusOf(steps.toReversed())?.id).toBe("convert-17");
});

test("a filter searches errors, and the graph adds the neighbors", () => {
  const matches = filterSteps(steps, "column NO", "");
  expect(ids(matches)).toEqual(["convert-17"]);
  expect(ids(groupSteps(steps, matches, 100))).toEqual(["begin", "convert-17", "load-17"]);
});

test("a graph that is too large keeps the failed step", () => {
  expect(ids(groupSteps(steps, steps, 4))).toEqual(["begin", "convert-0", "convert-17", "load-17"]);
});

test("steps read from top to bottom", () => {
  const loads = ids(steps).filter((id) => id.startsWith("load"));
  const all = [...steps, step("publish", loads)];
  const { corners } = layOut(groupSteps(all, all, 100), 176);
  const rows = steps.filter((t) => t.id.startsWith("convert")).map((t) => corners.get(t.id)?.y ?? 0);
  expect(rows).toEqual(rows.toSorted((a, b) => a - b));
});

const after = (task_id: string, when: string) => ({ dependencies: [{ task_id, when }] as Task["dependencies"] });

test("a failure triggers the steps on its failure edges, and their dependents", () => {
  const ran = { started_at: "2026-01-01T00:00:00Z" };
  const order = [
    step("apologize", ["refund"], { state: "pending" }),
    step("charge", [], ran),
    step("ship", ["charge"], { ...ran, state: "dead_letter" }),
    step("refund", [], { ...ran, ...after("ship", "failure") }),
    step("report", [], { ...ran, ...after("ship", "any") }),
    step("archive", [], { ...ran, ...after("refund", "any") }),
    step("restock", [], { state: "cancelled", ...after("ship", "failure") }),
    step("remind", [], { ...ran, ...after("charge", "failure") }),
  ];
  expect(listSteps(triggeredByFailures(order))).toBe("refund (completed), apologize (pending)");
});

test("a step is ready to retry once all its dependencies have completed", () => {
  const notRun = { state: "dead_letter", reason: "dependency_failed" } as const;
  const more = [
    step("ship", ["begin"], notRun),
    step("orphan", ["begin", "deleted"], notRun),
    step("refund", [], { ...notRun, ...after("begin", "failure") }),
  ];
  expect(ids(readyToRetry([...steps, ...more]))).toEqual(["ship"]);
});

test("a long list of steps is cut", () => {
  expect(listSteps(steps)).toMatch(/convert-4 \(completed\) and 31 more$/);
});

test("a step in a backoff is retrying, and is found by its error", () => {
  const error = { message: "HTTP 503" } as Task["errors"][number];
  const all = [
    step("delayed", [], { state: "scheduled", retry_count: 0 }),
    step("asleep", [], { state: "scheduled", reason: "sleeping", retry_count: 1, errors: [error] }),
    step("backoff", [], { state: "scheduled", retry_count: 1, errors: [error] }),
    step("durable", [], { state: "scheduled", reason: "sleeping", failing_step: error }),
  ];
  expect(ids(filterSteps(all, "503", "retrying"))).toEqual(["backoff", "durable"]);
  expect(ids(filterSteps(all, "", "waiting"))).toEqual(["delayed", "asleep"]);
  expect(focusOf(all)?.id).toBe("backoff");
});

test("a refunded shipment is compensated, and not ready to retry", () => {
  const after = (...edges: [string, string][]) => edges.map(([task_id, when]) => ({ task_id, when })) as Task["dependencies"];
  const order = [
    step("charge", []),
    step("ship", ["charge"], { state: "dead_letter", reason: "dependency_failed" }),
    step("alert", [], { dependencies: after(["ship", "failure"]) }),
  ];
  expect(ids(readyToRetry(order))).toEqual(["ship"]);
  order.push(step("refund", [], { dependencies: after(["charge", "success"], ["ship", "failure"]) }));
  expect([ids(compensated(order)), readyToRetry(order)]).toEqual([["ship"], []]);
});

test("a repair frees the steps that depend on it at any depth, unless another failure holds them up", () => {
  const notRun = { state: "dead_letter", reason: "dependency_failed" } as const;
  const repaired = step("a", [], { state: "dead_letter" });
  const others = [
    step("b", [], { state: "dead_letter" }),
    step("c", [], { state: "pending" }),
    step("f", ["d"], notRun),
    step("d", ["a"], notRun),
    step("e", ["a", "b"], notRun),
    step("g", ["c"], notRun),
    step("h", ["g"], notRun),
  ];
  expect(ids(dependentsOf([repaired, ...others], [repaired]))).toEqual(["d", "f"]);
  expect(ids(readyToRetry([repaired, ...others]))).toEqual(["g", "h"]);
});
