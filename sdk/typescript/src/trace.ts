import { messageOf } from "./errors.js";

// Every copy of the OpenTelemetry API registers the application's setup under this symbol, so traces propagate from producer to
// worker without a dependency. Only documented methods of the context manager, the propagator and the tracer are called.
const API = Symbol.for("opentelemetry.js.api.1");

interface Span {
  setStatus(status: { code: number; message: string }): void;
  end(): void;
}

const STATUS_ERROR = 2;

interface OpenTelemetry {
  trace?: { getTracer(name: string): { startActiveSpan<T>(name: string, run: (span: Span) => T): T } };
  context?: { active(): unknown; with<T>(context: unknown, run: () => T): T };
  propagation?: {
    inject(context: unknown, carrier: Carrier, setter: { set(c: Carrier, key: string, value: string): void }): void;
    extract(
      context: unknown,
      carrier: Carrier,
      getter: { get(c: Carrier, key: string): string | undefined; keys(c: Carrier): string[] },
    ): unknown;
  };
}

type Carrier = Record<string, string>;

function api(): OpenTelemetry | undefined {
  return (globalThis as { [API]?: OpenTelemetry })[API];
}

/** Returns the traceparent of the active span, if there is one. */
export function currentTrace(): string | undefined {
  const { context, propagation } = api() ?? {};
  if (!context || !propagation) return undefined;
  const carrier: Carrier = {};
  propagation.inject(context.active(), carrier, {
    set: (c, key, value) => {
      c[key] = value;
    },
  });
  return carrier.traceparent;
}

/** Runs a function so that its spans continue a trace. */
export function inTrace<T>(traceparent: string, run: () => T): T {
  const { context, propagation } = api() ?? {};
  if (!traceparent || !context || !propagation) return run();
  const getter = { get: (c: Carrier, key: string) => c[key], keys: (c: Carrier) => Object.keys(c) };
  return context.with(propagation.extract(context.active(), { traceparent }, getter), run);
}

/** Runs a function in a span of its own, if the application has a tracer. */
export function inSpan<T>(name: string, run: () => Promise<T>): Promise<T> {
  const tracer = api()?.trace?.getTracer("@rowlock/sdk");
  if (!tracer) return run();
  return tracer.startActiveSpan(name, async (span) => {
    try {
      return await run();
    } catch (e) {
      span.setStatus({ code: STATUS_ERROR, message: messageOf(e) });
      throw e;
    } finally {
      span.end();
    }
  });
}
