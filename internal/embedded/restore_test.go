package embedded_test

import (
	"context"
	"io"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/worker"
)

func TestRestoredDirectoryIsResumed(t *testing.T) {
	ctx, old, dir := t.Context(), t.TempDir(), t.TempDir()
	r := must(rowlock.Open(ctx, rowlock.Config{Dir: old}))
	id := must(r.Client().Enqueue(ctx, nap{})).ID
	check(t, r.Close())
	state := must(os.Open(store.Dir(old).State()))
	defer state.Close()
	must((&offline.Restore{
		Members: []offline.Member{{NodeID: "web", Address: "127.0.0.1:0", Dir: dir}}, Why: "a test", Now: time.Now,
		Fetch:   func(to *os.File) error { _, err := io.Copy(to, state); return err },
		Confirm: func(offline.Summary) error { return nil }, Logger: slog.New(slog.DiscardHandler),
	}).Run())

	r = must(rowlock.Open(ctx, rowlock.Config{Dir: dir}))
	t.Cleanup(func() { check(t, r.Close()) })
	c := r.Client()
	if must(c.Status(ctx)).SuspendedSince.IsZero() || !must(c.ResumeCluster(ctx)) || must(c.ResumeCluster(ctx)) {
		t.Fatal("want a suspended server, which only the first call resumes")
	}
	work(t, r, func(context.Context, *worker.Task[nap]) error { return nil })
	must(c.Wait(ctx, id))
}
