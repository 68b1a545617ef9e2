// How a step's error is recorded and rebuilt.
import assert from "node:assert/strict";
import { Socket } from "node:net";
import { describe, it } from "node:test";
import { inherits } from "node:util";
import { Permanent, RowlockError, type StepOptions, steps, task } from "@rowlock/sdk";
import { runTask } from "@rowlock/sdk/testing";
import fc from "fast-check";

/** Returns what a handler catches when it replays a step that threw. */
async function replayed<T>(thrown: T, options?: StepOptions): Promise<T> {
  const caught: T[] = [];
  const type = task("error", async () => {
    await steps.step("a", () => Promise.reject(thrown), options).catch((e) => caught.push(e));
    await steps.sleep("resume", "1h");
  });
  assert.equal((await runTask(type)).outcome, "completed");
  assert.equal(caught[0], thrown);
  return caught[1] as T;
}

describe("a replayed error", () => {
  it("equals the original", async () => {
    const data = fc.oneof(fc.string(), fc.integer(), fc.bigInt(), fc.date({ noInvalidDate: true }), fc.uint8Array());
    const key = fc.constantFrom("code", "status", "rowlock.types", "value", "errors");
    const fields = fc.dictionary(
      key,
      fc.oneof(data, fc.array(data), fc.dictionary(key, data, { noNullPrototype: true })),
    );
    const { error } = fc.letrec<{ error: Error }>((tie) => ({
      error: fc
        .tuple(
          fc.constantFrom(Error, TypeError, SyntaxError),
          fc.string(),
          fields,
          fc.option(tie("error"), { maxDepth: 3, freq: 2 }),
        )
        .map(([Type, message, own, cause]) => Object.assign(new Type(message, cause ? { cause } : {}), own)),
    }));
    const chain = (e: unknown): unknown[] => (e ? [e, ...chain((e as Error).cause)] : []);
    const roundTrip = async (e: unknown) => assert.deepEqual(chain(await replayed(e)), chain(e));
    await fc.assert(fc.asyncProperty(fc.oneof(error, data, fc.constant({ a: 1 })), roundTrip), {
      seed: 1,
      numRuns: 200,
    });
  });

  it("keeps the classes of the runtime and of the SDK", async () => {
    const abort = await replayed(new DOMException("stop", "AbortError"));
    assert.deepEqual([abort instanceof DOMException, abort.name, abort.code], [true, "AbortError", 20]);
    assert.ok(RowlockError.is(await replayed(new RowlockError("conflict", "taken")), "conflict"));
    const permanent = await replayed(new Permanent("no"));
    assert.equal((await runTask(task("rethrow", () => Promise.reject(permanent)))).outcome, "permanent");
  });

  it("is an instance of a class that this process has never thrown, and of no other", async () => {
    const define = () => {
      class PaymentError extends Error {}
      return { PaymentError, Declined: class Declined extends PaymentError {}, Other: class Other extends Error {} };
    };
    const e: unknown = await replayed(new (define().Declined)());
    const { PaymentError, Declined, Other } = define();
    class Subclass extends Declined {}
    assert.deepEqual(
      [Other, Subclass, TypeError, PaymentError, Declined].map((type) => e instanceof type),
      [false, false, false, true, true],
    );
    assert.equal(new (define().Declined)() instanceof Declined, false);
  });

  it("is an instance of a listed constructor function", async () => {
    function LegacyError(): void {}
    inherits(LegacyError, Error);
    const e: unknown = await replayed(Object.create(LegacyError.prototype), { errors: [LegacyError] });
    assert.ok(e instanceof LegacyError);
  });

  it("keeps its small fields, but no credentials, if it is large or circular", async () => {
    const response = { status: 402, body: "x".repeat(1e6), socket: new Socket(), headers: { Authorization: "secret" } };
    const e = Object.assign(new Error("m".repeat(1e5)), { code: "declined", response });
    Object.assign(response, { error: e });
    const { code, response: kept } = await replayed(e);
    assert.deepEqual([code, kept.status, kept.headers, kept.socket], ["declined", 402, {}, undefined]);
  });
});
