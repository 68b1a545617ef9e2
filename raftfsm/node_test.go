package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// testLogger returns a logger that writes to the test's output if ROWLOCK_TEST_LOG is set, and discards otherwise.
func testLogger(t testing.TB) *slog.Logger {
	w := io.Discard
	if os.Getenv("ROWLOCK_TEST_LOG") != "" {
		w = t.Output()
	}
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// member is a node that runs in the test.
type member struct {
	*Node
	id   raft.ServerID
	addr raft.ServerAddress
	stop context.CancelFunc
	done chan struct{}
	err  error // result of Run, valid once done is closed
}

// close stops the member gracefully.
func (m *member) close(t testing.TB) {
	t.Helper()
	m.stop()
	wait(t, m.done)
	if m.err != nil {
		t.Fatalf("run: %v", m.err)
	}
	m.awaitUnlocked(t)
}

// awaitUnlocked waits until a stopped member has released its data directory. Run can return before that, because it expects the process to
// exit.
func (m *member) awaitUnlocked(t testing.TB) {
	t.Helper()
	eventually.True(t, "the data directory is unlocked", func() bool {
		release, err := store.Hold(m.config.DataDir)
		if err == nil {
			err = release()
		}
		return err == nil
	})
}

// testConfig returns the config of a single-member cluster.
func testConfig(t testing.TB, dir string) Config {
	host, addr := newHost(t)
	c := Config{
		DataDir: dir, NodeID: "n1", Bootstrap: true, Logger: testLogger(t), MinFree: 1, Network: host, RaftAddr: addr,
		SessionTTL: time.Hour, // the tests' workers send no heartbeats
	}
	if host == nil {
		c.Raft.HungDisk = time.Minute // a busy machine can delay a write in real time
	}
	return c
}

// start opens and runs a node, and stops it at the end of the test. The prepare functions may replace parts of the node before it runs. A
// later write would race with the node's goroutines.
func start(t testing.TB, c Config, prepare ...func(*Node)) *member {
	t.Helper()
	n, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range prepare {
		f(n)
	}
	ctx, cancel := context.WithCancel(context.Background())
	m := &member{Node: n, id: identity.ServerID(n.identity), addr: n.transport.LocalAddr(), stop: cancel, done: make(chan struct{})}
	go func() {
		defer close(m.done)
		m.err = n.Run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		wait(t, m.done)
		if a := n.leadership.archiver; a != nil { // finish archive requests before their directory is removed
			eventually.True(t, "no archive request is pending", func() bool { return len(a.calls.busy) == 0 })
		}
		if _, err := os.Stat(c.DataDir); err == nil { // the node may still write after Run, and the directory is about to be removed
			m.awaitUnlocked(t)
		}
	})
	return m
}

// startReady is like start, but also waits until the node is ready.
func startReady(t testing.TB, c Config, prepare ...func(*Node)) *member {
	t.Helper()
	m := start(t, c, prepare...)
	wait(t, m.Ready())
	return m
}

// restartWithSameState restarts the only member, and checks the state that it loads, before its first entry as the leader changes it.
func (m *member) restartWithSameState(t testing.TB, c Config) *member {
	t.Helper()
	m.close(t)
	want := hashOf(m.Node)
	return startReady(t, c, func(n *Node) {
		if got := hashOf(n); got != want {
			t.Errorf("state hash after the restart: got %x, want %x", got, want)
		}
	})
}

// testTimeout is how long a test waits for an expected event. It allows for a busy machine, and exceeds every backoff.
const testTimeout = 90 * time.Second

func wait(t testing.TB, c <-chan struct{}) {
	t.Helper()
	select {
	case <-c:
	case <-time.After(testTimeout):
		t.Fatalf("nothing happened in %s", testTimeout)
	}
}

// take receives from c, and fails the test after testTimeout.
func take[T any](t testing.TB, c <-chan T) (x T) {
	t.Helper()
	select {
	case x = <-c:
	case <-time.After(testTimeout):
		t.Fatalf("received nothing in %s", testTimeout)
	}
	return x
}

func enqueue(queue string, n int) *task.Enqueue {
	e := &task.Enqueue{}
	for i := range n {
		e.Tasks = append(e.Tasks, task.NewTask{Queue: queue, Kind: "k", Payload: fmt.Appendf(nil, "payload %d", i), Priority: 5})
	}
	return e
}

// propose proposes a command and fails the test if it is rejected.
func propose(t testing.TB, n *Node, c task.Command) task.Result {
	t.Helper()
	r, err := n.Propose(t.Context(), c)
	if err := errors.Join(err, r.Code.Err()); err != nil {
		t.Fatalf("%T: %v", c, err)
	}
	return r
}

// takeCheckpoint brings the member's state file up to date.
func (m *member) takeCheckpoint(t testing.TB) {
	t.Helper()
	if err := m.checkpoints.take(nil); err != nil {
		t.Fatal(err)
	}
}

func hashOf(n *Node) uint64 {
	_, hash := stateOf(n)
	return hash
}

// stateOf returns the index of the last applied entry and the state hash.
func stateOf(n *Node) (index, hash uint64) {
	n.replica.mu.Lock()
	defer n.replica.mu.Unlock()
	return n.replica.position.Index, n.replica.machine.Hash()
}

func TestProposeReadRestart(t *testing.T) {
	c := testConfig(t, t.TempDir())
	m := startReady(t, c)
	ids := propose(t, m.Node, enqueue("q", 100)).Items
	for i, item := range ids {
		if item.Code != task.OK {
			t.Fatalf("task %d: %v", i, item.Code)
		}
	}
	session := m.openSession(t, "q")
	leased := propose(t, m.Node, &task.Lease{Session: session, Max: 10}).Leased
	if len(leased) != 10 || string(leased[3].Payload) != "payload 3" {
		t.Fatalf("leased %d: %+v", len(leased), leased)
	}
	propose(t, m.Node, &task.Finish{Outcomes: []task.Outcome{{ID: leased[0].ID, Token: leased[0].Token, Data: []byte("done")}}})
	check := func(n *Node) {
		t.Helper()
		err := n.Read(t.Context(), false, func(v *View) error {
			for i, item := range ids {
				x, ok, err := v.Task(item.ID)
				if err != nil || !ok || string(x.Payload) != fmt.Sprintf("payload %d", i) {
					t.Errorf("task %d: %v %v %+v", i, ok, err, x)
				}
			}
			x, _, _ := v.Task(ids[0].ID)
			if x.State != task.Completed || string(x.Result) != "done" {
				t.Errorf("finished task: %+v", x)
			}
			q, _ := v.Queue("q")
			if q.Live[task.Running] != 9 || q.Live[task.Pending] != 90 || q.Completed != 1 {
				t.Errorf("queue: %+v", q)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	check(m.Node)
	for range 2 {
		m = m.restartWithSameState(t, c)
		check(m.Node)
	}
}

// TestRestartAppliesNoEntryTwice ends the log with an enqueue, because most other entries have no effect when they are repeated.
func TestRestartAppliesNoEntryTwice(t *testing.T) {
	t.Parallel()
	c := testConfig(t, t.TempDir())
	m := startReady(t, c)
	for enqueued := 1; enqueued <= 3; enqueued++ {
		propose(t, m.Node, enqueue("q", 1))
		m = m.restartWithSameState(t, c)
		err := m.Read(t.Context(), false, func(v *View) error {
			q, _ := v.Queue("q")
			if got := int(q.Live[task.Pending]); got != enqueued {
				t.Errorf("got %d tasks after the restart, want %d", got, enqueued)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// TestAppliedIncludesAcknowledgedEntries protects watches that start "now", which must not repeat a change that was already acknowledged.
func TestAppliedIncludesAcknowledgedEntries(t *testing.T) {
	t.Parallel()
	m := startReady(t, testConfig(t, t.TempDir()))
	propose(t, m.Node, enqueue("q", 1))
	done := make(chan struct{})
	m.Submit([]task.Command{enqueue("q", 1)}, false, func(_ []task.Result, err error) {
		defer close(done)
		if got, want := m.Applied(), m.replica.at().Index; err != nil || got < want {
			t.Errorf("Applied = %d when entry %d is acknowledged; error %v", got, want, err)
		}
	})
	wait(t, done)
}

// TestStopWaitsForAbandonedBarriers checks that a graceful stop leaves no goroutine behind. raft never resolves a barrier that is still
// queued when it shuts down.
func TestStopWaitsForAbandonedBarriers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var d testDisk
		m := newCluster(t, 1, d.configure("n1")).leader()
		thaw := d.freeze(t)
		for range 2 { // the first blocks raft, and the second stays in its queue
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			if err := m.leadership.awaitBarrier(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v, want a timeout", err)
			}
			cancel()
		}
		m.stop()
		if pass(time.Second); m.raft.State() == raft.Shutdown {
			t.Error("raft was shut down with a barrier in its queue")
		}
		thaw()
		m.close(t)
	})
}
