import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { context, propagation, type Tracer, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import { steps, task } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";

describe("OpenTelemetry", () => {
  const span = { traceId: "4bf92f3577b34da6a3ce929d0e0e4736", spanId: "00f067aa0ba902b7", traceFlags: 1 };
  const where = task("where", async () => {
    await Promise.resolve();
    return trace.getSpanContext(context.active())?.traceId ?? "nowhere";
  });

  it("isn't needed", async () => {
    const client = new TestClient();
    const receipt = await client.enqueue(where);
    await client.run(where);
    assert.equal(await client.result(receipt), "nowhere");
  });

  describe("where it is set up", () => {
    before(() => {
      context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
      propagation.setGlobalPropagator(new W3CTraceContextPropagator());
    });
    after(() => {
      context.disable();
      propagation.disable();
    });

    it("has the producer's trace go on in the handler", async () => {
      const client = new TestClient();
      const receipt = await context.with(trace.setSpanContext(context.active(), span), () => client.enqueue(where));
      assert.equal((await client.get(receipt)).traceContext, `00-${span.traceId}-${span.spanId}-01`);
      await client.run(where);
      assert.equal(await client.result(receipt), span.traceId);
    });

    it("leaves the trace out of a schedule, whose declaration would otherwise change at every start", async () => {
      const client = new TestClient();
      await context.with(trace.setSpanContext(context.active(), span), () =>
        client.schedules.put("nightly", "@daily", where.of()),
      );
      const id = (await client.schedules.trigger("nightly")) as string;
      await client.run(where);
      assert.equal(await client.result(id), "nowhere");
    });

    it("has a span for each step that runs, and passes the trace on to children", async (t) => {
      const spans: string[] = [];
      const startActiveSpan = (name: string, run: (span: object) => unknown) =>
        run({ setStatus: () => spans.push(`failed ${name}`), end: () => spans.push(name) });
      trace.setGlobalTracerProvider({ getTracer: () => ({ startActiveSpan }) as unknown as Tracer });
      t.after(() => trace.disable());
      const parent = task("parent", async () => {
        await steps.run("a", () => 1);
        await steps.run("b", () => Promise.reject(new Error("no")), { maxAttempts: 1 }).catch(() => {});
        return (await steps.spawn("child", where)).result();
      });
      const client = new TestClient();
      const receipt = await context.with(trace.setSpanContext(context.active(), span), () => client.enqueue(parent));
      await client.run([parent, where]);
      assert.equal(await client.result(receipt), span.traceId);
      assert.deepEqual(spans, ["step a", "failed step b", "step b"]);
    });
  });
});
