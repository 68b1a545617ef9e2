import { expect, test, vi } from "vitest";
import { Failure } from "./http";
import { useMutation } from "./mutation";
import { renderHook } from "./testing";

test("an intent runs once and keeps its request ID while its outcome is unknown", async () => {
  const outcomes = [new Failure("502", 502, "unreachable"), undefined, new Failure("invalid", 400, ""), undefined];
  const ids: string[] = [];
  const hook = renderHook(() =>
    useMutation(async (id) => {
      const failure = outcomes[ids.push(id) - 1];
      if (failure) throw failure;
    }),
  );
  for (const [i, outcome] of outcomes.entries()) {
    hook.current.mutate();
    hook.current.mutate();
    expect(ids).toHaveLength(i + 1);
    await vi.waitFor(() => expect(hook.current).toMatchObject({ pending: false, error: outcome }));
  }
  expect(ids[1]).toBe(ids[0]);
  expect(new Set(ids).size).toBe(3);
});
