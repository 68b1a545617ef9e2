"""Examples of docs/guides/tracing.md."""

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider

from rowlock import task


@task
def report() -> str:
    return str(trace.get_current_span().get_span_context().trace_id)


if __name__ == "__main__":
    trace.set_tracer_provider(TracerProvider())
    # region trace
    with trace.get_tracer("shop").start_as_current_span("checkout") as span:
        receipt = report.enqueue()  # the handler continues this trace
    # endregion
    assert receipt.result(timeout=30) == str(span.get_span_context().trace_id)
