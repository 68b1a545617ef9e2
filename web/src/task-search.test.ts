import { expect, test } from "vitest";
import type { SearchTasksResponse, Task } from "./schema";
import { append, sortTasks } from "./task-search";

const task = (id: string, more: Partial<Task> = {}) => ({ id, errors: [], ...more }) as Task;
const page = (tasks: Task[], visited: string): SearchTasksResponse => ({ tasks, visited, total: "9", next_cursor: "" });

test("a task that finishes during a search is listed once", () => {
  const list = append(page([task("A", { state: "running" })], "2"), page([task("B"), task("A", { state: "completed" })], "3"));
  expect(list).toEqual(page([task("A", { state: "completed" }), task("B")], "5"));
});

test("rows sort by duration and by the time of their last change", () => {
  const at = (seconds: number) => new Date(seconds * 1000).toISOString();
  const tasks = [
    task("quick", { started_at: at(8), finished_at: at(9) }),
    task("slow", { started_at: at(1), finished_at: at(5) }),
    task("waiting", { enqueued_at: at(7) }),
  ];
  expect(sortTasks(tasks, "-duration").map((t) => t.id)).toEqual(["slow", "quick", "waiting"]);
  expect(sortTasks(tasks, "time").map((t) => t.id)).toEqual(["slow", "waiting", "quick"]);
});
