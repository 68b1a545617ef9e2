package tracing_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/tracing"
	"github.com/rowlock/rowlock/worker/workertest"
)

const (
	traceID = "0af7651916cd43dd8448eb211c80319c"
	parent  = "b7ad6b7169203331"
)

// from gives a task the trace context of its producer.
func from(t *worker.RawTask) { t.TraceContext = "00-" + traceID + "-" + parent + "-01" }

// TestAttemptContinuesProducerTrace checks that each attempt has a span in the producer's trace, and that the handler's context and
// TraceContext carry it.
func TestAttemptContinuesProducerTrace(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	use := workertest.Use(tracing.Middleware(sdk.NewTracerProvider(sdk.WithSpanProcessor(spans))))
	for i, result := range []error{nil, errors.New("no paper"), worker.Snooze(1)} {
		var within trace.SpanContext
		var carried string
		workertest.RunRaw(t, func(ctx context.Context, t *worker.RawTask) error {
			within, carried = trace.SpanContextFromContext(ctx), t.TraceContext
			return result
		}, "print", []byte("{}"), use, workertest.Task(from), workertest.Attempt(i+1))
		span := spans.Ended()[i]
		if span.Parent().SpanID().String() != parent || span.SpanContext().TraceID().String() != traceID || span.SpanKind() != trace.SpanKindConsumer {
			t.Errorf("the span is %v below %v", span.SpanContext(), span.Parent())
		}
		if !within.Equal(span.SpanContext()) || !strings.Contains(carried, span.SpanContext().SpanID().String()) {
			t.Errorf("the handler runs within %v, and passes on %q", within, carried)
		}
		has := attribute.NewSet(span.Attributes()...)
		if attempt, _ := has.Value("rowlock.task.attempt"); attempt.AsInt64() != int64(i+1) {
			t.Errorf("attempt %d is %v", i+1, attempt)
		}
		if failed := i == 1; failed != (span.Status().Code == codes.Error) {
			t.Errorf("%v: the status is %v", result, span.Status())
		}
	}
}

// TestStepSpans checks that only a step that runs has a span, that a suspension is not an error, and that a child continues the trace.
func TestStepSpans(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	workertest.RunRaw(t, func(ctx context.Context, _ *worker.RawTask) error {
		_ = steps.Exec(ctx, "a", func(context.Context) error { return nil })
		child, _ := steps.Spawn[int](ctx, "child", client.Raw("child", nil))
		_, err := child.Result(ctx)
		return err
	}, "parent", nil, workertest.Use(tracing.Middleware(sdk.NewTracerProvider(sdk.WithSpanProcessor(spans)))),
		workertest.ChildFunc("child", func(context.Context, *worker.RawTask) error { return nil }))
	all := spans.Ended() // the step, the parent, the child, and the parent again
	if len(all) != 4 || all[0].Name() != "step a" || all[1].Status().Code == codes.Error {
		t.Fatalf("%d spans: %v", len(all), all)
	}
	if attempt := all[1].SpanContext().SpanID(); all[0].Parent().SpanID() != attempt || all[2].Parent().SpanID() != attempt {
		t.Errorf("the step is below %v and the child below %v, want %v", all[0].Parent(), all[2].Parent(), attempt)
	}
}

// TestMissingTraceContextStartsTrace checks that a task with an empty or invalid trace context starts a new trace.
func TestMissingTraceContextStartsTrace(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	use := workertest.Use(tracing.Middleware(sdk.NewTracerProvider(sdk.WithSpanProcessor(spans))))
	for _, context := range []string{"", "nonsense", "00-" + traceID} {
		workertest.RunRaw(t, func(_ goContext, _ *worker.RawTask) error { return nil }, "print", nil, use,
			workertest.Task(func(t *worker.RawTask) { t.TraceContext = context }))
	}
	for _, span := range spans.Ended() {
		if span.Parent().IsValid() || !span.SpanContext().IsValid() {
			t.Errorf("the span is %v below %v", span.SpanContext(), span.Parent())
		}
	}
}

// TestPanicMarksSpanAsError checks the spans of a step that panics and of its attempt, with and without worker.Recover.
func TestPanicMarksSpanAsError(t *testing.T) {
	for _, inner := range [][]worker.Middleware{nil, {worker.Recover}} {
		spans := tracetest.NewSpanRecorder()
		workertest.RunRaw(t, func(ctx goContext, _ *worker.RawTask) error {
			return steps.Exec(ctx, "print", func(goContext) error { panic("oh") })
		}, "print", nil, workertest.Use(tracing.Middleware(sdk.NewTracerProvider(sdk.WithSpanProcessor(spans)))), workertest.Use(inner...))
		if len(spans.Ended()) != 2 {
			t.Errorf("got the spans %v, want a step and an attempt", spans.Ended())
		}
		for _, span := range spans.Ended() {
			if span.Status().Code != codes.Error || !slices.Contains(span.Attributes(), attribute.String("error.type", "panic")) {
				t.Errorf("%s: got %v and %v, want an error of type panic", span.Name(), span.Status(), span.Attributes())
			}
		}
	}
}

type goContext = context.Context

// BenchmarkHandler measures the cost of a span.
func BenchmarkHandler(b *testing.B) {
	handler := func(context.Context, *worker.RawTask) error { return nil }
	for name, h := range map[string]worker.HandlerFunc{
		"off":         handler,
		"not sampled": tracing.Middleware(noop.NewTracerProvider())(handler),
		"sampled":     tracing.Middleware(sdk.NewTracerProvider())(handler),
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			task := &worker.RawTask{ID: "1", Queue: "q", Kind: "k"}
			for b.Loop() {
				from(task)
				if err := h(b.Context(), task); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
