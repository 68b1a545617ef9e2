package main

import (
	"context"
	"fmt"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

type greet struct{ Name string }

func (greet) Kind() string { return "greet" }

func main() {
	ctx := context.Background()
	c := must(client.FromEnv())
	defer c.Close()
	receipt := must(c.Enqueue(ctx, greet{Name: "Ada"}))

	w := must(worker.New(c, worker.Config{UntilEmpty: true}))
	worker.Handle(w, func(_ context.Context, t *worker.Task[greet]) error {
		return t.SetResult("Hello " + t.Args.Name)
	})
	if err := w.Run(ctx); err != nil {
		panic(err)
	}
	fmt.Println(must(client.Result[string](ctx, c, receipt.ID)))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
