package embedded_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/worker"
)

// crashDirVariable makes TestCrashingTaskIsQuarantined run the program that crashes, in the given directory.
const (
	crashDirVariable = "ROWLOCK_TEST_CRASH_DIR"
	crashCode        = 42
)

// work runs a worker with one handler at a time, until the server is closed.
func work(t *testing.T, s *rowlock.Server, handler func(context.Context, *worker.Task[nap]) error) {
	w := must(worker.New(s.Client(), worker.Config{Concurrency: 1}))
	worker.Handle(w, handler)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- w.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
}

func TestCrashingTaskIsQuarantined(t *testing.T) {
	if dir := os.Getenv(crashDirVariable); dir != "" {
		work(t, must(rowlock.Open(t.Context(), rowlock.Config{Dir: dir})), func(context.Context, *worker.Task[nap]) error {
			os.Exit(crashCode)
			return nil
		})
		time.Sleep(20 * time.Second) // fixed wait: the task must run before the session of the previous process would expire
		return
	}
	dir := t.TempDir()
	s := must(rowlock.Open(t.Context(), rowlock.Config{Dir: dir}))
	id := must(s.Client().Enqueue(t.Context(), nap{}, client.MaxWorkerDeaths(2))).ID
	check(t, s.Close())
	for range 2 {
		program := exec.Command(os.Args[0], "-test.run=^TestCrashingTaskIsQuarantined$")
		program.Env = append(os.Environ(), crashDirVariable+"="+dir)
		output, err := program.CombinedOutput()
		if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != crashCode {
			t.Fatalf("got %v, want the handler's exit code\n%s", err, output)
		}
	}
	s = must(rowlock.Open(t.Context(), rowlock.Config{Dir: dir}))
	defer s.Close()
	eventually.True(t, "the lease has ended", func() bool { return must(s.Client().Get(t.Context(), id)).State != client.Running })
	if task := must(s.Client().Get(t.Context(), id)); task.State != client.DeadLetter || task.Reason != "poison" || task.WorkerDeaths != 2 {
		t.Errorf("got %+v, want a dead letter after two worker deaths", task)
	}
}

// TestCloseWithARunningTaskCountsNoDeath is for programs that do not stop their workers before Close.
func TestCloseWithARunningTaskCountsNoDeath(t *testing.T) {
	dir, running := t.TempDir(), make(chan struct{})
	s := must(rowlock.Open(t.Context(), rowlock.Config{Dir: dir}))
	id := must(s.Client().Enqueue(t.Context(), nap{}, client.MaxWorkerDeaths(2))).ID
	work(t, s, func(context.Context, *worker.Task[nap]) error {
		close(running)
		<-t.Context().Done()
		return nil
	})
	<-running
	check(t, s.Close())
	again := must(rowlock.Open(t.Context(), rowlock.Config{Dir: dir}))
	defer again.Close()
	eventually.True(t, "the lease has ended", func() bool { return must(again.Client().Get(t.Context(), id)).State != client.Running })
	if task := must(again.Client().Get(t.Context(), id)); task.State != client.Pending || task.WorkerDeaths != 0 {
		t.Errorf("got %+v, want a pending task without a worker death", task)
	}
}
