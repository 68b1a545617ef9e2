import { h, render } from "preact";
import { afterEach, expect, test } from "vitest";
import { know } from "../access";
import type { JournalEntry, Task, WhoAmIResponse } from "../schema";
import { StepsPanel } from "./steps";

afterEach(() => know(undefined));

function buttons(role: string, queue: string, state = "blocked") {
  know({ access_control: true, grants: [{ role, queues: [queue] }] } as WhoAmIResponse);
  const entries = [{ kind: "signal", name: "ok", state: "pending" } as JournalEntry];
  const box = document.createElement("div");
  render(h(StepsPanel, { task: { queue: "refunds", state } as Task, journal: { entries, complete: true } }), box);
  const names = [...box.querySelectorAll("button")].map((b) => b.getAttribute("aria-label"));
  render(null, box);
  return names;
}

test("actions are offered only where the server accepts them", () => {
  const [signal, retry] = ["Send signal ok", "Retry from this step: ok"];
  expect(buttons("viewer", "refunds")).toEqual([]);
  expect(buttons("operator", "mail")).toEqual([]);
  expect(buttons("producer", "refunds")).toEqual([signal]);
  expect(buttons("operator", "refunds")).toEqual([signal, retry]);
  expect(buttons("operator", "refunds", "running")).toEqual([signal]);
  expect(buttons("operator", "refunds", "cancelled")).toEqual([retry]);
});
