package rowlock_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

// #region open

type Welcome struct{ Name string }

func (Welcome) Kind() string { return "welcome" }

// #endregion

// One process is the server, the producer and the worker.
func Example() {
	dir, err := os.MkdirTemp("", "jobs")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)

	// #region open
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	r, err := rowlock.Open(ctx, rowlock.Config{Dir: dir})
	if err != nil {
		panic(err)
	}
	defer r.Close()

	if _, err := r.Client().Enqueue(ctx, Welcome{Name: "Ada"}); err != nil {
		panic(err)
	}
	w, err := worker.New(r.Client(), worker.Config{})
	if err != nil {
		panic(err)
	}
	worker.Handle(w, func(_ context.Context, t *worker.Task[Welcome]) error {
		fmt.Println("Welcome,", t.Args.Name)
		stop() // end the example after one task
		return nil
	})
	if err := w.Run(ctx); err != nil {
		panic(err)
	}
	// #endregion

	// Output: Welcome, Ada
}

// With Join, the next version of a program can start before the previous one stops.
func ExampleOpen_join() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "jobs")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)

	previous, err := rowlock.Open(ctx, rowlock.Config{Dir: dir, Join: true})
	if err != nil {
		panic(err)
	}
	next, err := rowlock.Open(ctx, rowlock.Config{Dir: dir, Join: true})
	if err != nil {
		panic(err)
	}
	defer next.Close()

	receipt, err := previous.Client().Enqueue(ctx, client.Raw("report", nil))
	if err != nil {
		panic(err)
	}
	if err := previous.Close(); err != nil {
		panic(err)
	}
	task, err := next.Client().Get(ctx, receipt.ID) // waits for the takeover
	if err != nil {
		panic(err)
	}
	fmt.Println(task.Kind, task.State)
	// Output: report pending
}

func ExampleServer_Dashboard() {
	dir, err := os.MkdirTemp("", "jobs")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	r, err := rowlock.Open(context.Background(), rowlock.Config{Dir: dir})
	if err != nil {
		panic(err)
	}
	defer r.Close()

	// The handler gives full access. Replace this function with the program's authentication.
	requireAdmin := func(next http.Handler) http.Handler { return next }

	// #region dashboard
	mux := http.NewServeMux()
	mux.Handle("/jobs/", requireAdmin(r.Dashboard("/jobs/")))
	// #endregion

	response := httptest.NewRecorder()
	mux.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/jobs/v1/queues", nil))
	fmt.Println(response.Code)
	// Output: 200
}
