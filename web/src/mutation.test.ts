import { expect, test, vi } from "vitest";
import { Failure } from "./http";
import { unlessRemoved, useMutation } from "./mutation";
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

test("a change of the input after a lost response can apply twice, and a repetition cannot", async () => {
  const hook = renderHook(() => useMutation(() => Promise.reject(new Failure("504", 504, "unreachable"))));
  hook.current.mutate();
  await vi.waitFor(() => expect(hook.current.error).toBeDefined());
  expect(hook.current.mayApplyTwice).toBe(false);
  hook.current.reset();
  await vi.waitFor(() => expect(hook.current.mayApplyTwice).toBe(true));
});

test("a removal that finds nothing succeeds only after a lost response", async () => {
  const [missing, lost] = [new Failure("missing", 404, "not_found"), new Failure("504", 504, "unreachable")];
  const failures = [missing, lost, missing];
  const outcomes: string[] = [];
  const hook = renderHook(() =>
    useMutation((_, repeated) => Promise.reject(failures.shift()).catch(unlessRemoved(repeated)), {
      onSuccess: () => outcomes.push("removed"),
      onError: (e) => outcomes.push(e.message),
    }),
  );
  for (const attempts of [1, 2, 3]) {
    hook.current.mutate();
    await vi.waitFor(() => expect(outcomes).toHaveLength(attempts));
  }
  expect(outcomes).toEqual(["missing", "504", "removed"]);
});
