package worker_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
)

// lateStream withholds what would tell the server about the old lease, as if the new lease had overtaken it.
type lateStream struct {
	grpc.ClientStream
	old *atomic.Pointer[worker.RawTask]
}

func (s lateStream) SendMsg(m any) error {
	r, ok := m.(*rowlockv1.WorkRequest)
	if old := s.old.Load(); ok && old != nil {
		if r.GetHello() != nil {
			r.Hello.Held = nil
		}
		r.Outcomes = slices.DeleteFunc(r.Outcomes, func(o *rowlockv1.Outcome) bool { return o.GetTaskId() == old.ID })
	}
	return s.ClientStream.SendMsg(m)
}

// TestReissuedTokenRunsNewTask rolls a server back to a copy of its directory, which contains the worker's session. The next task gets the
// token of a lease that the worker still has.
func TestReissuedTokenRunsNewTask(t *testing.T) {
	binary := os.Getenv(clienttest.BinaryVariable)
	if binary == "" {
		var err error
		binary, err = clienttest.Build(t.TempDir())
		noError(t, err)
	}
	for name, returned := range map[string]bool{"the old handler runs": false, "the old outcome is not acknowledged": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			data, backup := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "copy")
			s, err := clienttest.Start(binary, "--data-dir", data)
			noError(t, err)
			defer func() { _ = s.Stop() }()
			restart := func(dir string, between func()) {
				noError(t, s.Stop())
				between()
				next, err := clienttest.Start(binary, "--data-dir", dir, "--api-addr", s.Addr)
				noError(t, err)
				s = next
			}
			var old atomic.Pointer[worker.RawTask]
			intercept := func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer,
				options ...grpc.CallOption,
			) (grpc.ClientStream, error) {
				stream, err := open(ctx, d, cc, method, options...)
				return lateStream{stream, &old}, err
			}
			c, err := client.New(client.Config{Addrs: []string{s.Addr}, DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(intercept)}})
			noError(t, err)
			defer c.Close()
			w, err := worker.New(c, worker.Config{Concurrency: 2, Logger: slog.New(slog.DiscardHandler)})
			noError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			started, cause := make(chan struct{}), make(chan error, 1)
			w.HandleFunc("old", func(running context.Context, task *worker.RawTask) error {
				old.Store(&worker.RawTask{ID: task.ID})
				close(started)
				if !returned {
					<-running.Done()
					cause <- context.Cause(running)
					<-ctx.Done()
				}
				return task.SetResult("old")
			})
			var runs atomic.Int32
			w.HandleFunc("new", func(_ context.Context, task *worker.RawTask) error {
				runs.Add(1)
				return task.SetResult("new")
			})
			go func() { _ = w.Run(ctx) }()
			<-w.Ready()

			restart(data, func() { noError(t, os.CopyFS(backup, os.DirFS(data))) })
			_, err = c.Enqueue(ctx, client.Raw("old", nil))
			noError(t, err)
			<-started
			restart(backup, func() {})
			receipt, err := c.Enqueue(ctx, client.Raw("new", nil))
			noError(t, err)

			info, err := c.Wait(ctx, receipt.ID)
			noError(t, err)
			if string(info.Result) != `"new"` || info.Attempt != 1 || runs.Load() != 1 {
				t.Errorf(`got result %s in attempt %d after %d runs, want "new", 1 and 1`, info.Result, info.Attempt, runs.Load())
			}
			if !returned {
				if err := <-cause; !errors.Is(err, worker.ErrLeaseLost) {
					t.Errorf("the old handler was cancelled with %v, want ErrLeaseLost", err)
				}
			}
		})
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
