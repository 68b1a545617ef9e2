// Booking is the handler of steps.sh in Go.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

type booking struct {
	Outcome string `json:"outcome"`
}

func (booking) Kind() string { return "book" }

// DeclinedError has the methods whose results a steps.StepFailedError keeps.
type DeclinedError struct{}

func (DeclinedError) Error() string { return "declined" }

// ErrorCode returns the failure's code.
func (DeclinedError) ErrorCode() string { return "card" }

// ErrorDetails returns the failure's details.
func (DeclinedError) ErrorDetails() any { return []string{"expired"} }

// note appends a line to a file, and returns its number.
func note(file, line string) (int, error) {
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return 0, err
	}
	text = append(text, line+"\n"...)
	return bytes.Count(text, []byte("\n")), os.WriteFile(file, text, 0o600)
}

func (b booking) reserve(context.Context) (string, error) {
	_, err := note(b.Outcome+".reserve", "reserved")
	return "seat-12", err
}

func (b booking) charge(ctx context.Context) (int, error) {
	calls, err := note(b.Outcome+".charge", steps.IdempotencyKey(ctx, "charge"))
	switch {
	case b.Outcome == "success" || b.Outcome == "flaky" && calls == 3:
		return 120, err
	case b.Outcome == "flaky" || b.Outcome == "exhausted":
		return 0, errors.New("busy")
	}
	return 0, worker.Permanent(DeclinedError{})
}

func book(ctx context.Context, t *worker.Task[booking]) error {
	seat, err := steps.Run(ctx, "reserve", t.Args.reserve)
	if err != nil {
		return err
	}
	amount, err := steps.Run(ctx, "charge", t.Args.charge)
	if e, ok := errors.AsType[*steps.StepFailedError](err); ok && t.Args.Outcome == "replay" {
		var runs int
		if runs, err = note("replay.seen", fmt.Sprint([]string{seat, e.Name, e.Type, e.Message, e.Code, e.Details})); runs == 1 {
			return errors.New("failed after the steps")
		}
	}
	if err != nil {
		return err
	}
	return t.SetResult(map[string]any{"seat": seat, "amount": amount})
}

func run(ctx context.Context) error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"bookings": 1}})
	if err != nil {
		return err
	}
	worker.Handle(w, book)
	return w.Run(ctx)
}

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
