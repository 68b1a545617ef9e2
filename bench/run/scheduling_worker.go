package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

// nap is a task that sleeps.
type nap struct {
	Number int `json:"number"`
	Millis int `json:"ms"`
}

func (nap) Kind() string { return "nap" }

// napWorker is the Go worker of the scheduling benchmark. Like the workers in bench/peers/sdks, it has BENCH_SLOTS slots, and appends a
// line for each task to the file BENCH_LOG: the task's number, its start and end in Unix seconds, and the process ID.
type napWorker struct{}

func (napWorker) defineFlags(*flag.FlagSet) {}

func (napWorker) run(ctx context.Context) error {
	slots, err := intVariable("BENCH_SLOTS")
	if err != nil {
		return err
	}
	log, err := os.OpenFile(os.Getenv("BENCH_LOG"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer log.Close()
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	w, err := worker.New(c, worker.Config{Concurrency: slots})
	if err != nil {
		return err
	}
	worker.Handle(w, func(_ context.Context, t *worker.Task[nap]) error {
		start := unixSeconds()
		time.Sleep(time.Duration(t.Args.Millis) * time.Millisecond)
		_, err := fmt.Fprintf(log, "%d %f %f %d\n", t.Args.Number, start, unixSeconds(), os.Getpid())
		return err
	})
	return w.Run(ctx)
}

func unixSeconds() float64 { return float64(time.Now().UnixMicro()) / 1e6 }

// intVariable returns the integer in an environment variable.
func intVariable(name string) (int, error) {
	value, err := strconv.Atoi(os.Getenv(name))
	if err != nil {
		return 0, fmt.Errorf("%s: %w", name, err)
	}
	return value, nil
}
