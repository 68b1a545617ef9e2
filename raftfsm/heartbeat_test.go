package raftfsm

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/task"
)

// TestNewerTermHeartbeatIsQueued checks that a heartbeat of a newer term goes through raft's main goroutine. If it were handled
// concurrently, entries that the old leader is appending could get the new term.
func TestNewerTermHeartbeatIsQueued(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := startReady(t, testConfig(t, t.TempDir()))
		var node atomic.Pointer[raft.Raft]
		node.Store(m.raft)
		self := m.id
		to := newTransport(listenTest(t, "test"), &receiver{self: self, raft: &node, replica: m.replica}, newMetrics(nil).appendSeconds, testLogger(t))
		t.Cleanup(func() { _ = to.Close() })
		handled := make(chan string, 2)
		to.SetHeartbeatHandler(func(rpc raft.RPC) {
			handled <- "concurrently"
			rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: headerOf(string(self), to)}, nil)
		})
		done := make(chan struct{})
		t.Cleanup(func() { close(done) })
		go func() {
			for {
				select {
				case rpc := <-to.Consumer():
					handled <- "through the queue"
					rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: headerOf(string(self), to)}, nil)
				case <-done:
					return
				}
			}
		}()
		from := sender(t, "test")
		q := &raft.AppendEntriesRequest{RPCHeader: headerOf("n9~sender", from), Term: m.raft.CurrentTerm() + 1}
		if err := from.AppendEntries(self, to.LocalAddr(), q, &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
		if how := take(t, handled); how != "through the queue" {
			t.Errorf("a leader handles the heartbeat of a newer term %s", how)
		}
	})
}

// TestHeartbeatDoesNotWaitForStateLock checks that the target check of an older version's heartbeat does not need the state lock, which a
// long read or a large entry may hold.
func TestHeartbeatDoesNotWaitForStateLock(t *testing.T) {
	m := startReady(t, testConfig(t, t.TempDir()))
	eventually.True(t, "the latest level", func() bool { return m.replica.level() == task.SupportedLevel })
	m.replica.mu.Lock()
	defer m.replica.mu.Unlock()
	judged := make(chan struct{})
	go func() {
		defer close(judged)
		if err := m.transport.receiver.checkTarget(&raft.AppendEntriesRequest{}); !errors.Is(err, errNoTarget) {
			t.Errorf("at the latest level: got %v, want errNoTarget", err)
		}
	}()
	select {
	case <-judged:
	case <-time.After(testTimeout):
		t.Error("a heartbeat waits for the state")
	}
}
