import { h, render } from "preact";
import { expect, test } from "vitest";
import type { Task } from "../schema";
import { DependencyWarning, guardOne } from "./retry-guard";

function textOf(node: Parameters<typeof render>[0]): string {
  const box = document.createElement("div");
  render(node, box);
  const text = box.textContent;
  render(null, box);
  return text;
}

const dead = (reason: string, depends_on: string[]) => ({ id: "2", state: "dead_letter", reason, depends_on }) as Task;

test("a task that expired while it was blocked is forced only after a warning", () => {
  const blocked = dead("expired", ["1"]);
  expect(textOf(h(DependencyWarning, { task: blocked }))).toContain("runs anyway");
  expect(guardOne(blocked)).toEqual({ unfinished_only: true });

  const unblocked = dead("expired", []);
  expect(textOf(h(DependencyWarning, { task: unblocked }))).toBe("");
  expect(guardOne(unblocked)).toEqual({ unfinished_only: true, keep_dependencies: true });
});
