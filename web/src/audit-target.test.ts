import { expect, test } from "vitest";
import { changedTasks, operationIn } from "./audit-target";

test("only tasks are counted, and a bulk operation has its own count", () => {
  const counted = (action: string, changed: number, ...changes: string[]) => changedTasks({ action, changed, changes });
  const purge = "tasks changed by operation 0A1b: 10";
  expect(operationIn(purge)?.id).toBe("0A1b");
  expect(counted("start operation delete", 1, "rate: 7", purge)).toBe(10);
  expect(counted("start operation delete", 1, "rate: 7")).toBe(0);
  expect(counted("hold tasks", 1)).toBe(0);
  expect(counted("set key limits", 1)).toBe(0);
  expect(counted("delete tasks", 3)).toBe(3);
  expect(counted("purge queue", 4)).toBe(4);
});
