// Embedded is a web application that contains its own Rowlock server. With ROWLOCK_ADDR, it uses that cluster instead.
//
//	ADMIN_PASSWORD=secret go run ./examples/go/embedded
//	curl localhost:8080/signup -d email=ada@example.com
//	curl -u admin:secret localhost:8080/confirm -d email=ada@example.com
//
// An administrator confirms each signup. The dashboard is at http://localhost:8080/jobs/, for any user name with that password.
package main

import (
	"cmp"
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

type signup struct{ Email string }

func (signup) Kind() string { return "signup" }

func onboard(ctx context.Context, t *worker.Task[signup]) error {
	if _, err := steps.Wait[bool](ctx, "confirmed", 72*time.Hour); err != nil {
		return err
	}
	_, err := fmt.Println("welcome", t.Args.Email)
	return err
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	mux := http.NewServeMux()
	if os.Getenv("ROWLOCK_ADDR") != "" {
		c, err := client.FromEnv()
		if err != nil {
			return err
		}
		return errors.Join(serve(ctx, c, mux), c.Close())
	}

	opening, cancel := context.WithTimeout(ctx, time.Minute) // the previous process may still be stopping
	defer cancel()
	r, err := rowlock.Open(opening, rowlock.Config{Dir: "jobs"})
	if err != nil {
		return err
	}
	go func() { <-r.Done(); stop() }() // a failed disk stops the application
	mux.Handle("/jobs/", requireAdmin(r.Dashboard("/jobs/")))
	return errors.Join(serve(ctx, r.Client(), mux), r.Close())
}

// serve runs the web server and the worker until ctx is done.
func serve(ctx context.Context, c *client.Client, mux *http.ServeMux) error {
	w, err := worker.New(c, worker.Config{})
	if err != nil {
		return err
	}
	worker.Handle(w, onboard)
	mux.HandleFunc("POST /signup", func(w http.ResponseWriter, r *http.Request) {
		email := r.FormValue("email")
		if _, err := c.Enqueue(r.Context(), signup{email}, client.Unique(email)); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	// Anyone can guess a task's unique key or ID, so a request that names one needs authorization.
	mux.Handle("POST /confirm", requireAdmin(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := c.SignalByKey(r.Context(), client.DefaultQueue, r.FormValue("email"), "confirmed", true); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})))
	web := &http.Server{Addr: cmp.Or(os.Getenv("LISTEN"), "localhost:8080"), Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return errors.Join(w.Run(ctx), web.Close()) })
	group.Go(func() error {
		if err := web.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	return group.Wait()
}

func requireAdmin(next http.Handler) http.Handler {
	want := []byte(os.Getenv("ADMIN_PASSWORD"))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, got, _ := r.BasicAuth(); got == "" || subtle.ConstantTimeCompare([]byte(got), want) != 1 {
			w.Header().Set("WWW-Authenticate", `Basic realm="jobs"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}
