// Command app is built against the Go SDK of the last release. It enqueues one task after another,
// runs it, and prints its result. It exits at the first error.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

type Double struct{ N int }

func (Double) Kind() string { return "double" }

func double(ctx context.Context, task *worker.Task[Double]) error {
	fail := func(context.Context) error { return errors.New("no") }
	backoff := client.BackoffPolicy{Delays: []time.Duration{10 * time.Millisecond}}
	err := steps.Exec(ctx, "fail", fail, steps.MaxAttempts(2), steps.Backoff(backoff))
	if _, failed := errors.AsType[*steps.StepFailedError](err); !failed {
		return err
	}
	result, err := steps.Run(ctx, "double", func(context.Context) (int, error) { return 2 * task.Args.N, nil })
	if err != nil {
		return err
	}
	return task.SetResult(result)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	c := must(client.New(client.Config{Addrs: strings.Split(os.Getenv("ROWLOCK_ADDR"), ",")}))
	w := must(worker.New(c, worker.Config{Queues: map[string]int{"go": 1}}))
	worker.Handle(w, double)
	go func() { log.Fatal(w.Run(ctx)) }()

	for n := 1; ; n++ {
		receipt := must(c.Enqueue(ctx, Double{n}, client.Queue("go")))
		fmt.Printf("%s\n", must(c.Wait(ctx, receipt.ID)).Result)
	}
}
