"""Propagates traces from producers to handlers.

OpenTelemetry is used only if the program has already imported it.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager

from rowlock.running import RunningTask, _current


def context() -> str:
    """Return the traceparent of the current OpenTelemetry span, or else that of the running task."""
    if "opentelemetry.trace" in sys.modules:
        from opentelemetry import trace

        span = trace.get_current_span().get_span_context()
        if span.is_valid:
            return f"00-{span.trace_id:032x}-{span.span_id:016x}-{int(span.trace_flags):02x}"
    task = _current.get()
    return task.trace_context if task else ""


@contextmanager
def span(task: RunningTask) -> Iterator[None]:
    """Run a handler in a child span of the producer's span."""
    if "opentelemetry.trace" not in sys.modules:
        yield
        return
    from opentelemetry import trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    parent = TraceContextTextMapPropagator().extract({"traceparent": task.trace_context}) if task.trace_context else None
    attributes: dict[str, str | int] = {
        "messaging.system": "rowlock",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": task.queue,
        "messaging.message.id": task.id,
        "rowlock.kind": task.kind,
        "rowlock.attempt": task.attempt,
    }
    tracer = trace.get_tracer("rowlock")
    with tracer.start_as_current_span(f"process {task.queue}", context=parent, kind=trace.SpanKind.CONSUMER, attributes=attributes):
        yield


@contextmanager
def step_span(task: RunningTask, name: str) -> Iterator[None]:
    """Run the function of a step in a child span of the handler's span."""
    if "opentelemetry.trace" not in sys.modules:
        yield
        return
    from opentelemetry import trace

    attributes = {"messaging.message.id": task.id, "rowlock.kind": task.kind, "rowlock.step": name}
    with trace.get_tracer("rowlock").start_as_current_span(f"step {name}", attributes=attributes):
        yield
