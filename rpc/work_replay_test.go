package rpc

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/rpc/work"
	"github.com/rowlock/rowlock/task"
)

func (m *member) storedRequestIDs() uint64 {
	var all []task.Usage
	m.node.Machine(func(machine *task.Machine) { all = machine.Usage() })
	return all[slices.IndexFunc(all, func(u task.Usage) bool { return u.Name == "request_ids" })].Used
}

func (m *member) listLeases(session uint64, tasks ...*pb.LeasedTask) {
	m.t.Helper()
	m.must(m.workers.Heartbeat(m.ctx(), &pb.HeartbeatRequest{SessionId: session, Held: held(tasks...)}))
}

func TestExchangeStoresNoRequestIDs(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		m.enqueue(some(100, "q")...)
		s := m.session("q")
		before := m.storedRequestIDs()
		first := &pb.ExchangeRequest{SessionId: s, MaxTasks: 1, WaitSeconds: 60, RequestId: "lost"}
		lost := m.exchange(first).GetTasks()
		var tasks []*pb.LeasedTask
		for i := range 70 { // more than a session's cache holds
			tasks = m.exchange(&pb.ExchangeRequest{SessionId: s, Outcomes: completions(tasks, nil), MaxTasks: 1, RequestId: fmt.Sprint(i)}).GetTasks()
		}
		if n := m.storedRequestIDs() - before; n != 0 {
			t.Errorf("exchanges stored %d request IDs, want 0", n)
		}
		if again := m.exchange(first).GetTasks(); !slices.Equal(leaseTokens(again), leaseTokens(lost)) {
			t.Errorf("finished responses evicted one that is still leased: got %v, want %v", again, lost)
		}
		m.exchange(&pb.ExchangeRequest{SessionId: s, Outcomes: completions(append(tasks, lost...), nil)})
		m.listLeases(s)
		if n := m.server.workers.Stats().ReplayBytes; n != 0 {
			t.Errorf("%d bytes are cached for a session without leases, want 0", n)
		}
		m.lease(&pb.LeaseRequest{SessionId: s, RequestId: "lease"})
		if n := m.storedRequestIDs() - before; n != 1 {
			t.Errorf("Lease stored %d request IDs, want 1", n)
		}
	})
}

func TestExchangeReplaysOnlyHeldLeases(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		m.enqueue(some(2, "q")...)
		s := m.session("q")
		req := &pb.ExchangeRequest{SessionId: s, MaxTasks: 2, RequestId: "a"}
		first := m.exchange(req).GetTasks()
		release := func(l *pb.LeasedTask) {
			m.must(m.workers.Release(m.ctx(), &pb.ReleaseRequest{TaskId: l.GetId(), Token: l.GetToken()}))
		}
		release(first[0])
		other := m.exchange(&pb.ExchangeRequest{SessionId: m.session("q"), MaxTasks: 2, RequestId: "a"})
		if other.GetReplayed() || len(other.GetTasks()) != 1 || other.GetTasks()[0].GetId() != first[0].GetId() {
			t.Fatalf("another session with the same ID: %v", other)
		}
		out := m.exchange(req)
		if !out.GetReplayed() || !slices.Equal(leaseTokens(out.GetTasks()), leaseTokens(first[1:])) || !out.GetTasks()[0].GetRedelivered() {
			t.Fatalf("retry after one release: %v", out)
		}
		release(first[1])
		out = m.exchange(req)
		if out.GetReplayed() || len(out.GetTasks()) != 1 || out.GetTasks()[0].GetToken() == first[1].GetToken() {
			t.Fatalf("retry after both releases: %v", out)
		}
		if again := m.exchange(req); !slices.Equal(leaseTokens(again.GetTasks()), leaseTokens(out.GetTasks())) {
			t.Errorf("retry of the new response: %v", again)
		}
		before := m.server.workers.Stats().ReplayBytes
		m.must(m.workers.CloseSession(m.ctx(), &pb.CloseSessionRequest{SessionId: s}))
		m.until("the session's responses are dropped", func() bool { return m.server.workers.Stats().ReplayBytes < before })
	})
}

func TestConcurrentExchangeRetries(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		s := m.session("q")
		req := &pb.ExchangeRequest{SessionId: s, MaxTasks: 1, WaitSeconds: 60, RequestId: "poll"}
		retry := func(req *pb.ExchangeRequest, n int) (wait func() []*pb.LeasedTask) {
			var wg sync.WaitGroup
			got, ctx := make([][]*pb.LeasedTask, n), m.ctx()
			for i := range n {
				wg.Go(func() {
					out, err := m.workers.Exchange(ctx, req)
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

		ctx, cancel := context.WithCancel(m.ctx())
		defer cancel()
		go func() { _, _ = m.workers.Exchange(ctx, req) }()
		m.until("the original waits", func() bool { return m.server.workers.Stats().Takers == 1 })
		if out := m.exchange(&pb.ExchangeRequest{SessionId: s, MaxTasks: 1, RequestId: "poll"}); len(out.GetTasks()) != 0 {
			t.Errorf("retry without a wait: %v", out)
		}
		wait := retry(req, 3)
		m.until("the retries wait", func() bool { return m.server.workers.Stats().Retries == 3 })
		cancel()
		m.until("one retry takes over", func() bool {
			stats := m.server.workers.Stats()
			return stats.Takers == 1 && stats.Retries == 2
		})
		m.enqueue(some(10, "q")...)
		retry(&pb.ExchangeRequest{SessionId: s, Outcomes: completions(wait(), nil), MaxTasks: 1, RequestId: "outcomes"}, 5)()
	})
}

func TestExchangeResponseLostAcrossLeaderChange(t *testing.T) {
	simulate(t, func(t *testing.T) {
		group := startGroup(t, 2)
		old, next := group[0], group[1]
		old.enqueue(some(3, "q")...)
		s := old.session("q")
		done := old.exchange(&pb.ExchangeRequest{SessionId: s, MaxTasks: 1}).GetTasks()
		req := &pb.ExchangeRequest{SessionId: s, Outcomes: completions(done, nil), MaxTasks: 1, RequestId: "a"}
		lost := old.exchange(req).GetTasks()[0]
		old.handOver(group)
		old.until("the old leader drops its responses", func() bool { return old.server.workers.Stats().ReplayBytes == 0 })

		out := next.exchange(req)
		if !slices.Equal(out.GetAcked(), leaseTokens(done)) || len(out.GetTasks()) != 1 || out.GetTasks()[0].GetId() == lost.GetId() {
			t.Fatalf("retry at the new leader: %v", out)
		}
		next.listLeases(s, out.GetTasks()...)
		time.Sleep(work.UnlistedFor)
		next.listLeases(s, out.GetTasks()...)
		again := next.exchange(&pb.ExchangeRequest{SessionId: s, MaxTasks: 2, WaitSeconds: 60}).GetTasks()
		if len(again) != 1 || again[0].GetId() != lost.GetId() || again[0].GetAttempt() != 1 || again[0].GetWorkerDeaths() != 0 {
			t.Errorf("the lost task came back as %v", again)
		}
	})
}
