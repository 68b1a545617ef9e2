import { h, render } from "preact";
import { expect, onTestFinished, test, vi } from "vitest";
import { refresh } from "../query";
import { byHealth } from "../queue-marks";
import type { Queue } from "../schema";
import { stubFetch } from "../testing";
import { HealthPanel } from "./panel";

const queue = (name: string, health: object) => ({ name, health: { verdict: "ok", unhealthy: false, ...health } }) as Queue;

const queues = [
  queue("fine", { failing_warning: "", hung_warning: "" }),
  queue("invoices", { failing_warning: "3 attempts have failed." }),
  queue("images", { verdict: "busy", hung_warning: "Tasks are due." }),
  queue("mail", { breaker_warning: "Open for 15 minutes." }),
];

test("the overview names the queues with a warning, and counts paused schedules", async () => {
  stubFetch((url) => {
    if (!url.includes("paused=true")) return Response.json({ alerts: [], schedules: [], quotas: [], next_cursor: "" });
    return Response.json({ schedules: [{ paused: true }], next_cursor: url.includes("cursor=a") ? "" : "a" });
  });
  const box = document.createElement("div");
  render(h(HealthPanel, { queues, complete: true }), box);
  onTestFinished(() => render(null, box));
  await vi.waitFor(() => expect(box.textContent).toContain("2 paused schedules"), { timeout: 30_000 });
  expect(box.textContent).toMatch(/Queues\s+3 with a warning/);
  expect([...box.querySelectorAll("li")].map((li) => li.textContent)).toEqual([
    "Queue invoices All attempts fail 3 attempts have failed.",
    "Queue images Handlers may hang Tasks are due.",
    "Queue mail Breaker stays open Open for 15 minutes.",
  ]);
}, 60_000);

const quiet = { name: "slow", causes: [] };

test.each([
  ["None firing", () => Response.json({ alerts: [quiet], next_cursor: "" })],
  ["Unknown", () => Response.json({ alerts: [quiet], next_cursor: "slow" })],
  ["Unknown", () => Response.json({ code: 14, message: "no leader" }, { status: 503 })],
])(
  "the overview calls the alerts quiet only if it has read them all: %s",
  async (summary, respond) => {
    stubFetch((url) => (url.includes("alerts") ? respond() : Response.json({ schedules: [], quotas: [], next_cursor: "" })));
    const box = document.createElement("div");
    render(h(HealthPanel, { queues: [], complete: true }), box);
    onTestFinished(() => render(null, box));
    await refresh();
    await vi.waitFor(() => expect(box.querySelector("a")?.textContent).toBe(`Alerts ${summary}`), { timeout: 30_000 });
  },
  60_000,
);

test("queues with a warning come after the unhealthy ones", () => {
  const sorted = [...queues, queue("stuck", { unhealthy: true })].toSorted(byHealth);
  expect(sorted.map((q) => q.name)).toEqual(["stuck", "invoices", "images", "mail", "fine"]);
});
