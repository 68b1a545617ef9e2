package handlers

import (
	"context"
	"testing"

	"github.com/rowlock/rowlock/client"
	clienttracing "github.com/rowlock/rowlock/client/tracing"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
	workertracing "github.com/rowlock/rowlock/worker/tracing"
	"go.opentelemetry.io/otel/trace"
)

func TestHandlerContinuesTheTrace(t *testing.T) {
	t.Parallel()
	addrs := []string{fixture.Server(t).Addr}
	// #region trace
	c, err := client.New(client.Config{
		Addrs:      addrs,
		Middleware: []client.Middleware{clienttracing.Middleware(nil)},
	})
	// #endregion
	fixture.Check(t, err)
	t.Cleanup(func() { c.Close() })
	w := fixture.Worker(t, c)
	// #region trace
	w.Use(workertracing.Middleware(nil)) // in the worker, before w.Run
	// #endregion
	worker.Handle(w, func(ctx context.Context, t *worker.Task[Greet]) error {
		return t.SetResult([]byte(trace.SpanContextFromContext(ctx).TraceID().String()))
	})
	fixture.Run(t, w)
	span := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}})
	receipt, err := c.Enqueue(trace.ContextWithSpanContext(t.Context(), span), Greet{})
	fixture.Check(t, err)
	if got, want := string(waitFor(t, c, receipt.ID, client.Completed).Result), span.TraceID().String(); got != want {
		t.Errorf("got trace %s, want %s", got, want)
	}
}
