// Package tracing creates OpenTelemetry spans for enqueued tasks. Package worker/tracing continues
// the traces in workers. It is a separate package so that programs that do not use OpenTelemetry do
// not link it.
//
//	c, err := client.New(client.Config{Middleware: []client.Middleware{tracing.Middleware(nil)}})
//
// Attributes follow OpenTelemetry's semantic conventions for messaging.
//
// This package is for applications; docs/reference/go-packages.md lists the others.
package tracing

import (
	"context"
	"slices"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// scope names this library in traces.
const scope = "github.com/rowlock/rowlock/client/tracing"

// Middleware creates a span for each Enqueue, EnqueueMany and graph, and propagates its context to
// the tasks. If provider is nil, the global provider is used.
func Middleware(provider trace.TracerProvider) client.Middleware {
	if provider == nil {
		provider = otel.GetTracerProvider()
	}
	tracer := provider.Tracer(scope)
	return func(next client.EnqueueFunc) client.EnqueueFunc {
		return func(ctx context.Context, tasks []client.NewTask) ([]client.Receipt, error) {
			ctx, span := start(ctx, tracer, tasks)
			defer span.End()
			carry := Context(ctx)
			for i := range tasks { // insert it first, so that the caller's own option overrides it
				tasks[i].Options = slices.Insert(tasks[i].Options, 0, carry)
			}
			receipts, err := next(ctx, tasks)
			if len(receipts) == 1 {
				if err == nil {
					err = receipts[0].Err
				}
				if receipts[0].ID != "" {
					span.SetAttributes(attribute.String("messaging.message.id", receipts[0].ID))
				}
			}
			if err != nil {
				span.SetAttributes(attribute.String("error.type", "_OTHER"))
				span.SetStatus(codes.Error, err.Error())
			}
			return receipts, err
		}
	}
}

// Context returns an option that propagates the trace in ctx as W3C trace context. Use it for tasks
// that do not pass through the middleware, such as batch callbacks.
func Context(ctx context.Context) client.Option {
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	return client.TraceContext(carrier["traceparent"])
}

func start(ctx context.Context, tracer trace.Tracer, tasks []client.NewTask) (context.Context, trace.Span) {
	name := "enqueue"
	attributes := []attribute.KeyValue{
		attribute.String("messaging.system", "rowlock"),
		attribute.String("messaging.operation.name", "enqueue"),
		attribute.String("messaging.operation.type", "send"),
	}
	if queue := destination(tasks); queue != "" {
		name += " " + queue
		attributes = append(attributes, attribute.String("messaging.destination.name", queue))
	}
	if len(tasks) != 1 {
		attributes = append(attributes, attribute.Int("messaging.batch.message_count", len(tasks)))
	}
	return tracer.Start(ctx, name, trace.WithSpanKind(trace.SpanKindProducer), trace.WithAttributes(attributes...))
}

// destination returns the queue of the tasks, or "" if they go to several queues.
func destination(tasks []client.NewTask) (queue string) {
	for i, t := range tasks {
		if name := queueOf(&t); i == 0 {
			queue = name
		} else if name != queue {
			return ""
		}
	}
	return queue
}

func queueOf(task *client.NewTask) string {
	t := &rowlockv1.NewTask{Queue: client.DefaultQueue}
	if w, ok := task.Args.(client.WithOptions); ok {
		for _, o := range w.EnqueueOptions() {
			o(t)
		}
	}
	for _, o := range task.Options {
		o(t)
	}
	return t.GetQueue()
}
