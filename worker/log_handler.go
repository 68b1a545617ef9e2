package worker

import (
	"context"
	"log/slog"
)

// recoveringHandler wraps the program's log handler and recovers from its panics. The worker logs
// from its own goroutines, where a panic would terminate the process.
type recoveringHandler struct{ slog.Handler }

// Enabled returns false if the wrapped handler panics.
func (c recoveringHandler) Enabled(ctx context.Context, level slog.Level) (enabled bool) {
	defer func() { _ = recover() }() // the panic cannot be logged, because the logger itself failed
	return c.Handler.Enabled(ctx, level)
}

// Handle drops the record if the wrapped handler panics.
func (c recoveringHandler) Handle(ctx context.Context, r slog.Record) error {
	defer func() { _ = recover() }()
	return c.Handler.Handle(ctx, r)
}

// WithAttrs wraps the derived handler too.
func (c recoveringHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return recoveringHandler{c.Handler.WithAttrs(attrs)}
}

// WithGroup wraps the derived handler too.
func (c recoveringHandler) WithGroup(name string) slog.Handler {
	return recoveringHandler{c.Handler.WithGroup(name)}
}
