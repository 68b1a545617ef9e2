package client_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/leasecontext"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestTasksThatShareARequestKeepTheirLeases(t *testing.T) {
	f := startFake(t)
	c := newClient(t, client.Config{Addrs: []string{f.addr}})
	var calls sync.WaitGroup
	for token := range uint64(200) {
		ctx, kind := t.Context(), " 0"
		if token%2 == 1 {
			ctx, kind = client.WithLease(ctx, fmt.Sprint("task", token), token), fmt.Sprint("task", token, " ", token)
		}
		calls.Go(func() {
			if _, err := c.Enqueue(ctx, raw(kind)); err != nil {
				t.Error(err)
			}
		})
	}
	calls.Wait()
	if !slices.ContainsFunc(f.requests(), func(r *rowlockv1.EnqueueRequest) bool { return len(r.GetTasks()) > 1 }) {
		t.Error("no request was shared")
	}
	for _, r := range f.requests() {
		for _, task := range r.GetTasks() {
			if by := task.GetAddedBy(); task.GetKind() != fmt.Sprint(by.GetTaskId(), " ", by.GetToken()) {
				t.Errorf("the task %q has the lease %v", task.GetKind(), by)
			}
		}
	}
}

// A retry gets the recorded results only if its requests have the same tasks.
func TestLeaseDoesNotChangeHowANamedCallIsDivided(t *testing.T) {
	tasks := slices.Repeat([]client.NewTask{{Args: client.Raw("k", make([]byte, 1000)), Options: []client.Option{client.InBatch("b")}}}, 1500)
	firstRequest := func(ctx context.Context) int {
		f := startFake(t)
		if _, err := newClient(t, client.Config{Addrs: []string{f.addr}}).EnqueueMany(client.WithRequestID(ctx, "id"), tasks); err != nil {
			t.Fatal(err)
		}
		requests := f.requests()
		return len(requests[slices.IndexFunc(requests, func(r *rowlockv1.EnqueueRequest) bool { return r.GetRequestId() == "id" })].GetTasks())
	}
	const id = "0000000000001"
	if got, want := firstRequest(client.WithLease(t.Context(), id, 1)), firstRequest(t.Context()); got != want {
		t.Errorf("got %d tasks in the first request, want %d as without a lease", got, want)
	}
	if got := firstRequest(leasecontext.With(t.Context(), leasecontext.Lease{TaskID: id, Token: 1, BatchID: "b"})); got != 1<<20/1049 {
		t.Errorf("got %d tasks in the first request of a member, want %d", got, 1<<20/1049)
	}
}
