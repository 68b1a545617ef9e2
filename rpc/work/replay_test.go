package work_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/rpc/work"
)

func listLeases(m *rpctest.Member, session uint64, tasks ...*pb.LeasedTask) {
	m.T.Helper()
	m.Must(m.Workers.Heartbeat(m.Ctx(), &pb.HeartbeatRequest{SessionId: session, Held: held(tasks...)}))
}

func TestExchangeStoresNoRequestIDs(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(rpctest.Some(100, "q")...)
		s := m.Session("q")
		before := m.StoredRequestIDs()
		first := &pb.ExchangeRequest{SessionId: s, MaxTasks: 1, WaitSeconds: 60, RequestId: "lost"}
		lost := m.Exchange(first).GetTasks()
		var tasks []*pb.LeasedTask
		for i := range 70 { // more than a session's cache holds
			tasks = m.Exchange(&pb.ExchangeRequest{SessionId: s, Outcomes: completions(tasks, nil), MaxTasks: 1, RequestId: fmt.Sprint(i)}).GetTasks()
		}
		if n := m.StoredRequestIDs() - before; n != 0 {
			t.Errorf("exchanges stored %d request IDs, want 0", n)
		}
		if again := m.Exchange(first).GetTasks(); !slices.Equal(leaseTokens(again), leaseTokens(lost)) {
			t.Errorf("finished responses evicted one that is still leased: got %v, want %v", again, lost)
		}
		m.Exchange(&pb.ExchangeRequest{SessionId: s, Outcomes: completions(append(tasks, lost...), nil)})
		listLeases(m, s)
		if n := m.WorkService.Stats().ReplayBytes; n != 0 {
			t.Errorf("%d bytes are cached for a session without leases, want 0", n)
		}
		m.Lease(&pb.LeaseRequest{SessionId: s, RequestId: "lease"})
		if n := m.StoredRequestIDs() - before; n != 1 {
			t.Errorf("Lease stored %d request IDs, want 1", n)
		}
	})
}

func TestExchangeReplaysOnlyHeldLeases(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(rpctest.Some(2, "q")...)
		s := m.Session("q")
		req := &pb.ExchangeRequest{SessionId: s, MaxTasks: 2, RequestId: "a"}
		first := m.Exchange(req).GetTasks()
		release := func(l *pb.LeasedTask) {
			m.Must(m.Workers.Release(m.Ctx(), &pb.ReleaseRequest{TaskId: l.GetId(), Token: l.GetToken()}))
		}
		release(first[0])
		other := m.Exchange(&pb.ExchangeRequest{SessionId: m.Session("q"), MaxTasks: 2, RequestId: "a"})
		if other.GetReplayed() || len(other.GetTasks()) != 1 || other.GetTasks()[0].GetId() != first[0].GetId() {
			t.Fatalf("another session with the same ID: %v", other)
		}
		out := m.Exchange(req)
		if !out.GetReplayed() || !slices.Equal(leaseTokens(out.GetTasks()), leaseTokens(first[1:])) || !out.GetTasks()[0].GetRedelivered() {
			t.Fatalf("retry after one release: %v", out)
		}
		release(first[1])
		out = m.Exchange(req)
		if out.GetReplayed() || len(out.GetTasks()) != 1 || out.GetTasks()[0].GetToken() == first[1].GetToken() {
			t.Fatalf("retry after both releases: %v", out)
		}
		if again := m.Exchange(req); !slices.Equal(leaseTokens(again.GetTasks()), leaseTokens(out.GetTasks())) {
			t.Errorf("retry of the new response: %v", again)
		}
		before := m.WorkService.Stats().ReplayBytes
		m.Must(m.Workers.CloseSession(m.Ctx(), &pb.CloseSessionRequest{SessionId: s}))
		m.Until("the session's responses are dropped", func() bool { return m.WorkService.Stats().ReplayBytes < before })
	})
}

func TestConcurrentExchangeRetries(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		s := m.Session("q")
		req := &pb.ExchangeRequest{SessionId: s, MaxTasks: 1, WaitSeconds: 60, RequestId: "poll"}
		retry := func(req *pb.ExchangeRequest, n int) (wait func() []*pb.LeasedTask) {
			var wg sync.WaitGroup
			got, ctx := make([][]*pb.LeasedTask, n), m.Ctx()
			for i := range n {
				wg.Go(func() {
					out, err := m.Workers.Exchange(ctx, req)
					if err != nil {
						t.Error(err)
					}
					got[i] = out.GetTasks()
				})
			}
			return func() []*pb.LeasedTask {
				wg.Wait()
				for _, tasks := range got {
					if len(tasks) != 1 || !slices.Equal(leaseTokens(tasks), leaseTokens(got[0])) {
						t.Fatalf("requests with one ID received %v", got)
					}
				}
				return got[0]
			}
		}

		ctx, cancel := context.WithCancel(m.Ctx())
		defer cancel()
		go func() { _, _ = m.Workers.Exchange(ctx, req) }()
		m.Until("the original waits", func() bool { return m.WorkService.Stats().Takers == 1 })
		if out := m.Exchange(&pb.ExchangeRequest{SessionId: s, MaxTasks: 1, RequestId: "poll"}); len(out.GetTasks()) != 0 {
			t.Errorf("retry without a wait: %v", out)
		}
		wait := retry(req, 3)
		m.Until("the retries wait", func() bool { return m.WorkService.Stats().Retries == 3 })
		cancel()
		m.Until("one retry takes over", func() bool {
			stats := m.WorkService.Stats()
			return stats.Takers == 1 && stats.Retries == 2
		})
		m.Enqueue(rpctest.Some(10, "q")...)
		retry(&pb.ExchangeRequest{SessionId: s, Outcomes: completions(wait(), nil), MaxTasks: 1, RequestId: "outcomes"}, 5)()
	})
}

func TestExchangeResponseLostAcrossLeaderChange(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := servertest.StartGroup(t, 2)
		old, next := group[0], group[1]
		old.Enqueue(rpctest.Some(3, "q")...)
		s := old.Session("q")
		done := old.Exchange(&pb.ExchangeRequest{SessionId: s, MaxTasks: 1}).GetTasks()
		req := &pb.ExchangeRequest{SessionId: s, Outcomes: completions(done, nil), MaxTasks: 1, RequestId: "a"}
		lost := old.Exchange(req).GetTasks()[0]
		old.HandOver(group)
		old.Until("the old leader drops its responses", func() bool { return old.WorkService.Stats().ReplayBytes == 0 })

		out := next.Exchange(req)
		if !slices.Equal(out.GetAcked(), leaseTokens(done)) || len(out.GetTasks()) != 1 || out.GetTasks()[0].GetId() == lost.GetId() {
			t.Fatalf("retry at the new leader: %v", out)
		}
		listLeases(next, s, out.GetTasks()...)
		time.Sleep(work.UnlistedFor)
		listLeases(next, s, out.GetTasks()...)
		again := next.Exchange(&pb.ExchangeRequest{SessionId: s, MaxTasks: 2, WaitSeconds: 60}).GetTasks()
		if len(again) != 1 || again[0].GetId() != lost.GetId() || again[0].GetAttempt() != 1 || again[0].GetWorkerDeaths() != 0 {
			t.Errorf("the lost task came back as %v", again)
		}
	})
}
