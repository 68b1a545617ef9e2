import { h, render } from "preact";
import { expect, test, vi } from "vitest";
import type { Task } from "../schema";
import { DependencyRemark, DependencyWarning, guardOne } from "./retry-guard";

const status = vi.hoisted(() => ({ feature_level: 13 }));
vi.mock("../banners", () => ({ useStatus: () => ({ data: status }) }));

function textOf(node: Parameters<typeof render>[0]): string {
  const box = document.createElement("div");
  render(node, box);
  const text = box.textContent;
  render(null, box);
  return text;
}

const dead = (reason: string, depends_on: string[]) => ({ id: "2", state: "dead_letter", reason, depends_on }) as Task;

test("a task that expired while it was blocked is forced only after a warning", async () => {
  const blocked = dead("expired", ["1"]);
  expect(textOf(h(DependencyWarning, { task: blocked }))).toContain("runs anyway");
  expect(await guardOne(blocked, true)).toEqual({ unfinished_only: true });

  const unblocked = dead("expired", []);
  expect(textOf(h(DependencyWarning, { task: unblocked }))).toBe("");
  expect(await guardOne(unblocked, true)).toEqual({ unfinished_only: true, keep_dependencies: true });
});

test("a bulk retry says whether the cluster guards such a task", () => {
  status.feature_level = 12;
  expect(textOf(h(DependencyRemark, { guarded: true }))).toContain("feature level 13");
  status.feature_level = 13;
  expect(textOf(h(DependencyRemark, { guarded: true }))).toContain("expired while it was blocked is skipped");
});
