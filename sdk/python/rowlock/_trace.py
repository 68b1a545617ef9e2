"""Propagates traces from producers to handlers.

OpenTelemetry is used only if the program has already imported it. A task's `trace_context` holds the traceparent, and other
headers are stored in labels. Baggage is application data, so it passes through the codec as payloads do.
"""

from __future__ import annotations

import functools
import logging
import os
import sys
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any, Protocol

from rowlock._control import control
from rowlock.errors import Snooze, Stopped
from rowlock.keyring import Codec
from rowlock.running import RunningTask, current

log = logging.getLogger("rowlock")

BAGGAGES = BAGGAGE, SENTRY_BAGGAGE = "baggage", "sentry-baggage"
# The servers' limits.
MAX_LABELS = 32
MAX_LABEL_BYTES = 256
MAX_HEADER = 1024  # bytes, before the codec
ENCODED = "rowlock.encoded-"  # precedes the name of a header that the codec has changed, and that is stored in base64


class Outcome(Protocol):
    """The part of `rowlock.outcome.Outcome` that observers read."""

    @property
    def state(self) -> str: ...
    @property
    def error(self) -> str: ...
    @property
    def exception(self) -> BaseException | None: ...


Observer = Callable[[RunningTask], AbstractContextManager[Callable[[Outcome], None]]]
"""Returns a context manager for one attempt. Its value is called with the outcome just before it is exited."""

observers: list[Observer] = []
report_scopes: list[Callable[[RunningTask], AbstractContextManager[object]]] = []
"""Functions that attribute a failure that is logged outside its handler to the task."""
header_sources: list[Callable[[], Mapping[str, str]]] = []
"""Functions that return headers to store with each new task."""


def context() -> str:
    """Return the traceparent of the current OpenTelemetry span, or else that of the running task."""
    if "opentelemetry.trace" in sys.modules:
        from opentelemetry import trace

        span = trace.get_current_span().get_span_context()
        if span.is_valid:
            return f"00-{span.trace_id:032x}-{span.span_id:016x}-{int(span.trace_flags):02x}"
    task = current.get()
    return task.trace_context if task else ""


def headers() -> dict[str, str]:
    """Return the headers to store with a task that is enqueued in this context."""
    found: dict[str, str] = {}
    if (baggage := sys.modules.get("opentelemetry.baggage")) and baggage.get_all() and (propagator := _baggage_propagator()):
        propagator.inject(found)
    for source in header_sources:
        found.update(source())
    return found


@functools.cache
def _baggage_propagator() -> Any:
    from opentelemetry.baggage.propagation import W3CBaggagePropagator

    names = os.environ.get("OTEL_PROPAGATORS") or BAGGAGE
    return W3CBaggagePropagator() if BAGGAGE in map(str.strip, names.split(",")) else None


def with_headers(labels: Mapping[str, str], new: Mapping[str, str], codec: Codec | None = None) -> dict[str, str]:
    """Add ASCII headers to labels, as `name`, `name.2` and so on. List items that do not fit are omitted, so the task is valid."""
    merged = dict(labels)
    for name, value in new.items():
        if name in labels or ENCODED + name in labels:
            continue
        room = (MAX_LABELS - len(merged)) * MAX_LABEL_BYTES
        kept = ""
        for item in value.split(","):
            if len(longer := f"{kept},{item}" if kept else item) <= min(room, MAX_HEADER):
                kept = longer
        label, text = _encode(name, kept, codec)
        while kept and len(text) > room:
            kept = kept.rpartition(",")[0]
            label, text = _encode(name, kept, codec)
        if kept != value:
            _warn_of_omission(name)
        for n, start in enumerate(range(0, len(text), MAX_LABEL_BYTES)):
            merged[_part(label, n)] = text[start : start + MAX_LABEL_BYTES]
    return merged


def _encode(name: str, value: str, codec: Codec | None) -> tuple[str, str]:
    if codec and value and name in BAGGAGES and (data := codec.encode(f"header:{name}", value.encode())) != value.encode():
        return ENCODED + name, b64encode(data).decode()
    return name, value


def decode_baggage(task: RunningTask, codec: Codec) -> None:
    """Decode a task's baggage for `baggage_of`. A failure is logged, and does not keep the task from running."""
    for name in BAGGAGES:
        if ENCODED + name in task.labels:
            try:
                control(task).baggage[name] = codec.decode(
                    f"header:{name}", b64decode(header(task.labels, ENCODED + name))
                ).decode()
            except Exception as e:
                log.warning("task %s runs without its %s: %s", task.id, name, e)


def baggage_of(task: RunningTask, name: str) -> str:
    """Return a baggage header, whether or not it was encoded."""
    return control(task).baggage.get(name) or header(task.labels, name)


def header(labels: Mapping[str, str], name: str) -> str:
    """Read a header that `with_headers` has stored."""
    return "".join(labels.get(_part(name, n), "") for n in range(MAX_LABELS)) if name in labels else ""


def _part(name: str, n: int) -> str:
    return f"{name}.{n + 1}" if n else name


@functools.cache
def _warn_of_omission(name: str) -> None:
    log.warning(
        "part of the %s header is not propagated: it must fit in %d bytes and a task's %d labels", name, MAX_HEADER, MAX_LABELS
    )


class Attempt:
    """Reports one attempt to the observers. Their errors are logged, and do not change the outcome."""

    def __init__(self, task: RunningTask, active: list[Observer]) -> None:
        self._stack = ExitStack()
        self._reports: list[Callable[[Outcome], None]] = []
        for observe in active:
            try:
                self._reports.append(self._stack.enter_context(observe(task)))
            except Exception:
                log.exception("tracing failed")

    def end(self, outcome: Outcome) -> None:
        try:
            with self._stack:
                for report in self._reports:
                    report(outcome)
        except Exception:
            log.exception("tracing failed")


def begin(task: RunningTask) -> Attempt | None:
    """Start to observe an attempt, or return None if nothing does."""
    traced = "opentelemetry.trace" in sys.modules or "opentelemetry.baggage" in sys.modules
    active = [_span, *observers] if traced else observers
    return Attempt(task, active) if active else None


@contextmanager
def reporting(task: RunningTask) -> Iterator[None]:
    """Enter the report scopes. Their errors are logged, and do not prevent the report."""
    with ExitStack() as stack:
        for scope in report_scopes:
            try:
                stack.enter_context(scope(task))
            except Exception:
                log.exception("tracing failed")
        yield


@contextmanager
def _span(task: RunningTask) -> Iterator[Callable[[Outcome], None]]:
    """Run a handler in a child span of the producer's span, with the producer's baggage."""
    from opentelemetry import context, trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    parent = context.get_current()
    if task.trace_context:
        parent = TraceContextTextMapPropagator().extract({"traceparent": task.trace_context}, parent)
    if (baggage := baggage_of(task, BAGGAGE)) and (propagator := _baggage_propagator()):
        parent = propagator.extract({BAGGAGE: baggage}, parent)
    attributes: dict[str, str | int] = {
        "messaging.system": "rowlock",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": task.queue,
        "messaging.message.id": task.id,
        "rowlock.kind": task.kind,
        "rowlock.attempt": task.attempt,
    }

    def report(outcome: Outcome) -> None:
        span.set_attribute("rowlock.outcome", outcome.state)
        if outcome.state in ("failed", "permanent"):
            _set_error(span, outcome.exception, outcome.error.partition("\n")[0])

    token = context.attach(parent)
    tracer = trace.get_tracer("rowlock")
    try:
        with tracer.start_as_current_span(f"process {task.queue}", kind=trace.SpanKind.CONSUMER, attributes=attributes) as span:
            yield report
    finally:
        context.detach(token)


def _set_error(span: Any, error: BaseException | None, description: str) -> None:
    from opentelemetry import trace

    if error is not None:
        span.record_exception(error)
    span.set_status(trace.Status(trace.StatusCode.ERROR, description))


@contextmanager
def step_span(task: RunningTask, name: str) -> Iterator[None]:
    """Run the function of a step in a child span of the handler's span."""
    if "opentelemetry.trace" not in sys.modules:
        yield
        return
    from opentelemetry import trace

    attributes = {"messaging.message.id": task.id, "rowlock.kind": task.kind, "rowlock.step": name}
    with trace.get_tracer("rowlock").start_as_current_span(
        f"step {name}", attributes=attributes, record_exception=False, set_status_on_exception=False
    ) as span:
        try:
            yield
        except Exception as e:
            if not isinstance(e, Snooze) and not (isinstance(e, Stopped) and e.cause != "timeout"):
                _set_error(span, e, f"{type(e).__name__}: {e}")
            raise
