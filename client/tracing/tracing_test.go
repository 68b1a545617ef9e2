package tracing_test

import (
	"testing"

	"go.opentelemetry.io/otel/attribute"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/client/tracing"
)

type mail struct{}

func (mail) Kind() string { return "mail" }

// TestEnqueueCreatesSpan checks that each call has a child span of the caller's, which its tasks carry unless they set their own trace
// context.
func TestEnqueueCreatesSpan(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	provider := sdk.NewTracerProvider(sdk.WithSpanProcessor(spans))
	m := clienttest.NewMemory(t)
	c := m.Connect(client.Config{Middleware: []client.Middleware{tracing.Middleware(provider)}})
	ctx, outer := provider.Tracer("test").Start(t.Context(), "outer")
	receipt, err := c.Enqueue(ctx, mail{}, client.Queue("letters"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.EnqueueMany(ctx, []client.NewTask{
		{Args: mail{}}, {Args: mail{}, Options: []client.Option{client.Queue("other"), client.TraceContext("own")}},
	}); err != nil {
		t.Fatal(err)
	}
	ended := spans.Ended()
	if len(ended) != 2 || ended[0].Name() != "enqueue letters" || ended[1].Name() != "enqueue" || ended[0].SpanKind() != trace.SpanKindProducer {
		t.Fatalf("the spans are %v", ended)
	}
	has := attribute.NewSet(ended[0].Attributes()...)
	for key, want := range map[attribute.Key]string{
		"messaging.system": "rowlock", "messaging.operation.type": "send", "messaging.destination.name": "letters", "messaging.message.id": receipt.ID,
	} {
		if got, _ := has.Value(key); got.AsString() != want {
			t.Errorf("%s is %q, want %q", key, got.AsString(), want)
		}
	}
	tasks := clienttest.Enqueued[mail](t, m)
	for i, span := range []trace.SpanContext{ended[0].SpanContext(), ended[1].SpanContext()} {
		if want := "00-" + outer.SpanContext().TraceID().String() + "-" + span.SpanID().String() + "-01"; tasks[i].TraceContext != want {
			t.Errorf("task %d carries %q, want %q", i, tasks[i].TraceContext, want)
		}
	}
	if tasks[2].TraceContext != "own" {
		t.Errorf("the caller's own trace context became %q", tasks[2].TraceContext)
	}
}
