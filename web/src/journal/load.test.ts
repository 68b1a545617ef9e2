import { expect, test, vi } from "vitest";
import type { Task } from "../schema";
import { renderHook, stubFetch } from "../testing";
import { useJournal } from "./load";

test("a finished task's long journal follows a child that outlives the task", async () => {
  vi.useFakeTimers();
  let state = "pending";
  stubFetch(() => Response.json({ journal: { entries: [{ number: 1, kind: "child", state }] } }));
  const hook = renderHook(() => useJournal({ id: "1", state: "completed", journal: { more: true, total: 1 } } as Task));
  await vi.advanceTimersByTimeAsync(1000);
  expect(hook.current.entries[0]?.state).toBe("pending");
  state = "done";
  await vi.advanceTimersByTimeAsync(31_000);
  expect(hook.current.entries[0]?.state).toBe("done");
});
