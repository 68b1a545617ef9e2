// Package tracing creates an OpenTelemetry span for each attempt, as part of the trace in which the
// task was enqueued. Package client/tracing is the counterpart for producers. It is a separate
// package so that programs that do not use OpenTelemetry do not link it.
//
// This package is for applications; docs/reference/go-packages.md lists the others.
//
// Attributes follow OpenTelemetry's semantic conventions for messaging.
package tracing

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// scope names this library in traces.
const scope = "github.com/rowlock/rowlock/worker/tracing"

// Middleware creates a span for each attempt. Pass it to [worker.Worker.Use] before other
// middleware that creates spans. If provider is nil, the global provider is used.
//
// The span is set in the handler's context and in the task's TraceContext. Package exec passes it
// to programs as TRACEPARENT, and package webhook sends it as a header. Each durable step that runs
// gets a child span; replayed steps get none.
func Middleware(provider trace.TracerProvider) worker.Middleware {
	if provider == nil {
		provider = otel.GetTracerProvider()
	}
	tracer := provider.Tracer(scope)
	stepSpans := traceSteps(tracer)
	return func(next worker.HandlerFunc) worker.HandlerFunc {
		return func(ctx context.Context, t *worker.RawTask) error {
			context := propagation.TraceContext{}
			ctx = context.Extract(ctx, propagation.MapCarrier{"traceparent": t.TraceContext})
			ctx, span := tracer.Start(ctx, "process "+t.Queue, trace.WithSpanKind(trace.SpanKindConsumer), trace.WithAttributes(
				attribute.String("messaging.system", "rowlock"),
				attribute.String("messaging.operation.name", "process"),
				attribute.String("messaging.operation.type", "process"),
				attribute.String("messaging.destination.name", t.Queue),
				attribute.String("messaging.message.id", t.ID),
				attribute.Int("messaging.message.body.size", len(t.Payload)),
				attribute.String("rowlock.task.kind", t.Kind),
				attribute.Int("rowlock.task.attempt", t.Attempt),
			))
			failure := errNoReturn
			defer func() { end(span, failure) }()
			carrier := propagation.MapCarrier{}
			context.Inject(ctx, carrier)
			if carrier["traceparent"] != "" {
				t.TraceContext = carrier["traceparent"]
			}
			err := next(journal.WithInterceptor(ctx, stepSpans), t)
			outcome := worker.OutcomeOf(ctx, t, err)
			span.SetAttributes(attribute.String("rowlock.task.outcome", outcome.Kind.String()))
			failure = nil
			if outcome.Kind == worker.Failed || outcome.Kind == worker.FailedForGood {
				failure = outcome.Err
			}
			return err
		}
	}
}

func traceSteps(tracer trace.Tracer) journal.Interceptor {
	return func(ctx context.Context, name string, run func(context.Context) error) error {
		ctx, span := tracer.Start(ctx, "step "+name, trace.WithAttributes(attribute.String("rowlock.step.name", name)))
		failure := errNoReturn
		defer func() { end(span, failure) }()
		failure = run(ctx)
		return failure
	}
}

// errNoReturn is the failure of a function that panicked or called runtime.Goexit.
var errNoReturn = errors.New("the handler didn't return")

// end ends a span. A panic has the same error type whether or not worker.Recover has converted it.
func end(span trace.Span, failure error) {
	defer span.End()
	if failure == nil {
		return
	}
	kind := "_OTHER"
	if _, recovered := errors.AsType[*worker.PanicError](failure); recovered || errors.Is(failure, errNoReturn) {
		kind = "panic"
	}
	span.SetAttributes(attribute.String("error.type", kind))
	span.SetStatus(codes.Error, failure.Error())
}
