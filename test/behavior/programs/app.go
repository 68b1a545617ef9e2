// App is the Go application of the corpus. It runs a task for each outcome of a handler, and prints what it observed.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

type order struct {
	Outcome string `json:"outcome"`
}

func (order) Kind() string { return "order" }

type shop struct{ calls atomic.Int32 }

func (s *shop) handle(_ context.Context, t *worker.Task[order]) error {
	first := s.calls.Add(1) == 1
	switch outcome := t.Args.Outcome; {
	case outcome == "error":
		return errors.New("declined")
	case outcome == "permanent":
		return worker.Permanent(errors.New("no such account"))
	case outcome == "panic" && first:
		panic("out of stock")
	case outcome == "snooze" && first:
		return worker.Snooze(time.Millisecond)
	}
	return t.SetResult(map[string]any{"attempt": t.Attempt})
}

func (s *shop) observe(ctx context.Context, c *client.Client) error {
	seen := map[string]any{}
	for _, outcome := range []string{"success", "error", "permanent", "panic", "snooze"} {
		receipt, err := c.Enqueue(ctx, order{outcome}, client.Queue("shop"), client.MaxAttempts(2))
		if err != nil {
			return err
		}
		info, err := c.Wait(ctx, receipt.ID)
		if err != nil {
			return err
		}
		seen[outcome] = map[string]any{"state": info.State, "result": string(info.Result), "calls": s.calls.Swap(0)}
	}
	for _, name := range []string{"first_conflicts", "second_conflicts"} {
		_, err := c.Enqueue(ctx, order{}, client.Unique("key"))
		seen[name] = errors.Is(err, client.ErrConflict)
	}
	_, err := c.Get(ctx, "00000000ZZZZZ")
	seen["not_found"] = errors.Is(err, client.ErrNotFound)
	return json.NewEncoder(os.Stdout).Encode(seen)
}

func run(ctx context.Context) error {
	c, err := client.New(client.Config{Addrs: []string{os.Getenv("ROWLOCK_ADDR")}})
	if err != nil {
		return err
	}
	defer c.Close()
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"shop": 1}})
	if err != nil {
		return err
	}
	var s shop
	worker.Handle(w, s.handle)
	ctx, stop := context.WithCancel(ctx)
	stopped := make(chan error, 1)
	go func() { stopped <- w.Run(ctx) }()
	err = s.observe(ctx, c)
	stop()
	return errors.Join(err, <-stopped)
}

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1) //nolint:forbidigo // the exit code is a recorded result
	}
}
