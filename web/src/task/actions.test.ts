import { h, render } from "preact";
import { expect, onTestFinished, test } from "vitest";
import { know } from "../access";
import type { Task, WhoAmIResponse } from "../schema";
import { TaskActions } from "./actions";

function offered(role: string, queues: string[]): string[] {
  know({ access_control: true, token_id: "", grants: [{ role, queues }] } as WhoAmIResponse);
  const root = document.createElement("div");
  onTestFinished(() => {
    render(null, root);
    know(undefined);
  });
  render(h(TaskActions, { task: { id: "1", state: "scheduled", queue: "mail" } as Task }), root);
  return [...root.querySelectorAll("button")].map((b) => b.getAttribute("aria-label") ?? b.textContent);
}

test("a task offers the actions that the server allows the role", () => {
  expect(offered("reader", [])).toEqual([]);
  expect(offered("producer", ["ma*"])).toEqual(["Reschedule", "Enqueue a copy", "Cancel"]);
  expect(offered("operator", ["mail"])).toHaveLength(8);
  expect(offered("operator", ["orders"])).toEqual([]);
});
