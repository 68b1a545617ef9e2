// Embedded is a Go application with its own server. It runs tasks, requests the mounted handler and restarts on the same directory.
// It prints what it observed.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

type greeting struct {
	Name string `json:"name"`
}

func (greeting) Kind() string { return "greeting" }

// app is the application, with what it has observed.
type app struct {
	config  rowlock.Config
	seen    map[string]any
	ids     map[string]string // of the tasks, by the name that they greet
	greeted []string
}

func (a *app) greet(_ context.Context, t *worker.Task[greeting]) error {
	a.greeted = append(a.greeted, t.Args.Name)
	return t.SetResult("hello, " + t.Args.Name)
}

func (a *app) enqueue(ctx context.Context, r *rowlock.Server, name string) error {
	receipt, err := r.Client().Enqueue(ctx, greeting{name}, client.Queue("mail"))
	a.ids[name] = receipt.ID
	return err
}

// work runs a worker until the task for a name has finished.
func (a *app) work(ctx context.Context, r *rowlock.Server, name string) error {
	w, err := worker.New(r.Client(), worker.Config{Queues: map[string]int{"mail": 1}, Concurrency: 1})
	if err != nil {
		return err
	}
	worker.Handle(w, a.greet)
	working, stop := context.WithCancel(ctx)
	stopped := make(chan error, 1)
	go func() { stopped <- w.Run(working) }()
	_, err = r.Client().Wait(ctx, a.ids[name])
	stop()
	return errors.Join(err, <-stopped)
}

// request sends requests to the handler, which is mounted under /jobs/. A POST enqueues a task.
func (a *app) request(ctx context.Context, r *rowlock.Server) {
	mux := http.NewServeMux()
	mux.Handle("/", r.Dashboard("/jobs/"))
	for name, q := range map[string]struct{ method, path, origin, text string }{
		"page":         {"GET", "/jobs/", "", "<title>Rowlock"},
		"no_slash":     {"GET", "/jobs", "", `href="/jobs/"`},
		"outside":      {"GET", "/v1/queues", "", "not found"},
		"task":         {"GET", "/jobs/v1/tasks/" + a.ids["ada"], "", `"greeting"`},
		"metrics":      {"GET", "/jobs/metrics", "", "rowlock_"},
		"change":       {"POST", "/jobs/v1/tasks", "http://example.com", "task_id"},
		"other_origin": {"POST", "/jobs/v1/tasks", "http://other.example", "origin"},
	} {
		request, response := httptest.NewRequestWithContext(ctx, q.method, q.path, nil), httptest.NewRecorder()
		if q.method == "POST" {
			request = httptest.NewRequestWithContext(ctx, q.method, q.path, strings.NewReader(`{"tasks":[{"queue":"web"}]}`))
			request.Header = http.Header{"Content-Type": {"application/json"}, "Origin": {q.origin}}
		}
		mux.ServeHTTP(response, request)
		a.seen["http_"+name] = map[string]any{"status": response.Code, "has_text": strings.Contains(response.Body.String(), q.text)}
	}
}

// first completes one task, and leaves another for the next start.
func (a *app) first(ctx context.Context, r *rowlock.Server) error {
	_, err := rowlock.Open(ctx, a.config)
	a.seen["second_open_is_locked"] = errors.Is(err, rowlock.ErrLocked)
	if err := a.enqueue(ctx, r, "ada"); err != nil {
		return err
	}
	if err := a.work(ctx, r, "ada"); err != nil {
		return err
	}
	a.request(ctx, r)
	return a.enqueue(ctx, r, "grace")
}

// second completes the task that first has left.
func (a *app) second(ctx context.Context, r *rowlock.Server) error {
	if err := a.work(ctx, r, "grace"); err != nil {
		return err
	}
	for name, id := range a.ids {
		info, err := r.Client().Get(ctx, id)
		if err != nil {
			return err
		}
		a.seen[name] = map[string]any{"state": info.State, "result": string(info.Result), "attempt": info.Attempt}
	}
	a.seen["greeted"] = a.greeted
	return nil
}

func run(ctx context.Context) error {
	a := &app{config: rowlock.Config{Dir: "data"}, seen: map[string]any{}, ids: map[string]string{}}
	for _, use := range []func(context.Context, *rowlock.Server) error{a.first, a.second} {
		r, err := rowlock.Open(ctx, a.config)
		if err != nil {
			return err
		}
		if err := errors.Join(use(ctx, r), r.Close(), r.Close()); err != nil {
			return err
		}
		<-r.Done()
	}
	_, err := rowlock.Open(ctx, rowlock.Config{})
	a.seen["needs_a_directory"] = err != nil
	return json.NewEncoder(os.Stdout).Encode(a.seen)
}

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
