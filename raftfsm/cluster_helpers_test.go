package raftfsm

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/task"
)

// testCluster is a cluster whose members run in this process. Their Discoverer requests bypass the network.
type testCluster struct {
	t testing.TB

	mu      sync.Mutex // guards members
	members []*member

	unreachable atomic.Bool      // if set, Discoverer requests other than SetStandby fail
	onImage     func(to *member) // called after a member has received an image; may be nil
}

// Describe implements Discoverer by calling the member directly.
func (g *testCluster) Describe(_ context.Context, address string) (Description, error) {
	if m := g.at(address); m != nil && !g.unreachable.Load() {
		return m.Describe(), nil
	}
	return Description{}, errors.New("the member does not respond")
}

func (g *testCluster) SetStandby(_ context.Context, address string, standby bool) error {
	if m := g.at(address); m != nil {
		return m.Node.SetStandby(standby)
	}
	return errors.New("the member does not respond")
}

func (g *testCluster) SendImage(ctx context.Context, address string, a ImageAnnouncement, image io.Reader) error {
	if m := g.at(address); m != nil && !g.unreachable.Load() {
		if err := m.TakeImage(ctx, a, image); err != nil {
			return err
		}
		if g.onImage != nil {
			g.onImage(m)
		}
		return nil
	}
	return errors.New("the member does not respond")
}

func (g *testCluster) ReadIndex(ctx context.Context, address string) (uint64, error) {
	if m := g.at(address); m != nil && !g.unreachable.Load() {
		return m.Node.ReadIndex(ctx)
	}
	return 0, errors.New("the member does not respond")
}

func (g *testCluster) Judge(_ context.Context, address string) error {
	if m := g.at(address); m != nil && !g.unreachable.Load() {
		return m.Node.Judge()
	}
	return errors.New("the member does not respond")
}

func (g *testCluster) at(address string) *member {
	for _, m := range g.running() {
		if string(m.addr) == address {
			return m
		}
	}
	return nil
}

// running returns the members that have not stopped.
func (g *testCluster) running() []*member {
	g.mu.Lock()
	defer g.mu.Unlock()
	var out []*member
	for _, m := range g.members {
		select {
		case <-m.done:
		default:
			out = append(out, m)
		}
	}
	return out
}

// newCluster starts a cluster of n voters that the first one leads. If change is not nil, it modifies each member's config. A test must
// run with simulate if n is more than 1.
func newCluster(t testing.TB, n int, change func(c *Config)) *testCluster {
	t.Helper()
	g := &testCluster{t: t}
	first := g.add(true, change)
	eventually.True(t, "the feature level rises", func() bool { return first.replica.level() == first.config.allowedLevel() })
	for i := 1; i < n; i++ {
		g.join(g.add(false, change), true)
	}
	for _, m := range g.members {
		wait(t, m.Ready())
	}
	return g
}

// add starts another member, without adding it to the Raft configuration.
func (g *testCluster) add(bootstrap bool, change func(c *Config)) *member {
	g.t.Helper()
	c := testConfig(g.t, g.t.TempDir())
	c.NodeID, c.ClusterID, c.Bootstrap = fmt.Sprintf("n%d", len(g.members)+1), "test", bootstrap
	if change != nil {
		change(&c)
	}
	m := start(g.t, c)
	m.SetDiscoverer(g)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.members = append(g.members, m)
	return m
}

// restart starts a stopped member again, with its config and the given changes.
func (g *testCluster) restart(old *member, changes ...func(c *Config)) *member {
	g.t.Helper()
	old.awaitUnlocked(g.t)
	c := old.config
	c.Bootstrap = false
	for _, change := range changes {
		change(&c)
	}
	m := start(g.t, c)
	m.SetDiscoverer(g)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.members[slices.Index(g.members, old)] = m
	return m
}

// restartAll restarts one member after another.
func (g *testCluster) restartAll() {
	g.t.Helper()
	for _, m := range g.running() {
		m.close(g.t)
		g.restart(m)
	}
}

// stopAll stops the running members.
func (g *testCluster) stopAll() {
	g.t.Helper()
	for _, m := range g.running() {
		m.close(g.t)
	}
}

// join adds a member to the Raft configuration, without the checks of Join.
func (g *testCluster) join(m *member, voter bool) {
	g.t.Helper()
	add := g.leader().raft.AddNonvoter
	if voter {
		add = g.leader().raft.AddVoter
	}
	if err := add(m.id, m.addr, 0, testTimeout).Error(); err != nil {
		g.t.Fatal(err)
	}
}

// leader waits until a running member serves as leader, and returns it.
func (g *testCluster) leader() *member {
	g.t.Helper()
	return g.successor(nil)
}

// successor waits until a member other than old serves as leader, and returns it. It ignores a leader that has yet to learn of a later one.
func (g *testCluster) successor(old *member) (l *member) {
	g.t.Helper()
	eventually.True(g.t, "a leader", func() bool {
		leaders := slices.DeleteFunc(g.running(), func(m *member) bool { return m == old || m.raft.State() != raft.Leader })
		if len(leaders) == 0 {
			return false
		}
		l = slices.MaxFunc(leaders, func(a, b *member) int { return cmp.Compare(a.raft.CurrentTerm(), b.raft.CurrentTerm()) })
		return l.Serving()
	})
	return l
}

// roles returns the leader and the two members that follow it in the list.
func (g *testCluster) roles() (leader, a, b *member) {
	g.t.Helper()
	i, n := slices.Index(g.members, g.leader()), len(g.members)
	return g.members[i], g.members[(i+1)%n], g.members[(i+2)%n]
}

// follower returns a member that is not the leader.
func (g *testCluster) follower() *member {
	g.t.Helper()
	_, m, _ := g.roles()
	return m
}

// transfer transfers leadership to the given member, or to any other if it is nil, and returns the new leader.
func (g *testCluster) transfer(to *member) *member {
	g.t.Helper()
	old, id := g.leader(), ""
	if to != nil {
		id = to.identity.NodeID
	}
	if err := old.Transfer(g.t.Context(), id); err != nil {
		g.t.Fatal(err)
	}
	next := g.successor(old)
	if to != nil && next != to {
		g.t.Fatalf("%s leads after a transfer to %s", next.id, to.id)
	}
	return next
}

// converge waits until all running members have applied the same entries, and compares their state hashes.
func (g *testCluster) converge() {
	g.t.Helper()
	g.mustApply(&task.Tick{})
	eventually.True(g.t, "all members have applied the same entries", func() bool {
		index, want := stateOf(g.leader().Node)
		for _, m := range g.running() {
			at, hash := stateOf(m.Node)
			if at != index {
				return false
			}
			if hash != want {
				g.t.Errorf("the state of member %s differs from the leader's", m.identity.NodeID)
			}
		}
		return true
	})
}

// mustApply proposes a command to the leader, which must accept it.
func (g *testCluster) mustApply(c task.Command) task.Result {
	g.t.Helper()
	r, err := g.leader().Propose(g.t.Context(), c)
	if err != nil {
		g.t.Fatalf("%T: %v", c, err)
	}
	return r
}

// retry proposes a command until it succeeds, as a client does during a fault. The command is applied only once.
func (g *testCluster) retry(c task.Command) (r task.Result) {
	g.t.Helper()
	if e, ok := c.(*task.Enqueue); !ok || e.Producer == 0 {
		c = &task.Request{ID: rand.Text(), Command: c}
	}
	eventually.True(g.t, "the command is applied", func() bool {
		var err error
		r, err = g.leader().Propose(g.t.Context(), c)
		return err == nil
	})
	return r
}

// enqueued returns the total number of tasks that were enqueued in a queue.
func (m *member) enqueued(queue string) (n uint64) {
	m.Inspect(func(x task.View) {
		q, _ := x.Queue(queue)
		n = q.Enqueued
	})
	return n
}

func (m *member) liveTasks() (n uint64) {
	m.Inspect(func(x task.View) { n = x.LiveTasks() })
	return n
}

// openSession opens a worker session for a queue.
func (m *member) openSession(t testing.TB, queue string) uint64 {
	t.Helper()
	return uint64(propose(t, m.Node, &task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: queue, Weight: 1}}}).Items[0].ID)
}

// TestRetryAppliesOnce checks that a request is applied only once if it is proposed twice, which retry relies on.
func TestRetryAppliesOnce(t *testing.T) {
	g := newCluster(t, 1, nil)
	c := &task.Request{ID: rand.Text(), Command: enqueue("q", 3)}
	if first, second := g.mustApply(c), g.mustApply(c); first.Items[0] != second.Items[0] {
		t.Errorf("%+v, then %+v", first, second)
	}
	if n := g.leader().enqueued("q"); n != 3 {
		t.Errorf("got %d tasks, want 3", n)
	}
}
