// Examples of docs/guides/tracing.md.
import assert from "node:assert/strict";
import { context, propagation, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import { Client, task } from "@rowlock/sdk";

context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
propagation.setGlobalPropagator(new W3CTraceContextPropagator());
const parent = { traceId: "4bf92f3577b34da6a3ce929d0e0e4736", spanId: "00f067aa0ba902b7", traceFlags: 1 };
const report = task("report", () => trace.getSpanContext(context.active())?.traceId);
const client = new Client();
const enqueued = await context.with(trace.setSpanContext(context.active(), parent), async () => {
  // #region trace
  const tracer = trace.getTracer("shop");
  const receipt = await tracer.startActiveSpan("checkout", (span) =>
    // The handler continues this trace.
    client.enqueue(report).finally(() => span.end()),
  );
  // #endregion
  return receipt;
});
await client.work(report, { maxTasks: 1 });
assert.equal(await client.result(enqueued), parent.traceId);
