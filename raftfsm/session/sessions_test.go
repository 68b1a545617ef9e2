package session

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/task"
)

// errNotLeader is the error that Member.Refusal returns in these tests.
var errNotLeader = errors.New("another member leads")

// tasks returns an enqueue of n tasks.
func tasks(queue string, n int) *task.Enqueue {
	return &task.Enqueue{Tasks: slices.Repeat([]task.NewTask{{Queue: queue, Kind: "k", Priority: 5}}, n)}
}

// keeperTest is a Keeper on a real state machine without raft. Commands are applied immediately, unless the field fail holds an error for
// them.
type keeperTest struct {
	*Keeper
	t *testing.T

	state   sync.Mutex // guards the fields below
	machine *task.Machine
	term    uint64 // term in which entries are applied
	valid   bool
	fail    error
	seen    []*task.ExpireSessions
	marked  []*task.MarkSilent
}

func newKeeperTest(t *testing.T) *keeperTest {
	x := &keeperTest{t: t, machine: task.NewMachine(), term: 5, valid: true}
	counter := func() prometheus.Counter { return prometheus.NewCounter(prometheus.CounterOpts{Name: "n"}) }
	x.Keeper = New(Member{
		TTL: 30 * time.Second, Valid: func() bool { return locked(x, func() bool { return x.valid }) },
		Read: x.readState, Submit: x.submit, Now: func() task.Time { return time.Now().UnixMicro() }, Refusal: func() error { return errNotLeader },
		Logger: slog.New(slog.DiscardHandler), Expired: counter(), Pauses: counter(),
	})
	x.apply(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	return x
}

func locked[T any](x *keeperTest, fn func() T) T {
	x.state.Lock()
	defer x.state.Unlock()
	return fn()
}

func (x *keeperTest) set(fn func()) {
	x.state.Lock()
	defer x.state.Unlock()
	fn()
}

func (x *keeperTest) readState(fn func(task.View)) { x.set(func() { fn(x.machine.View()) }) }

// proposals waits until all goroutines are blocked, and returns the proposed expiries.
func (x *keeperTest) proposals() []*task.ExpireSessions {
	synctest.Wait()
	return locked(x, func() []*task.ExpireSessions { return x.seen })
}

func (x *keeperTest) isOpen(id uint64) (open bool) {
	x.readState(func(state task.View) { _, open = state.Session(id) })
	return open
}

func (x *keeperTest) apply(c task.Command) task.Result {
	x.state.Lock()
	entry := task.AppendHeader(nil, task.Header{Time: time.Now().UnixMicro()})
	rs, eff, err := x.machine.Apply(x.term, task.AppendCommand(entry, c), true)
	x.state.Unlock()
	if err != nil {
		x.t.Error(err)
	}
	x.Applied([]task.Command{c}, rs, eff.Closed)
	return rs[0]
}

func (x *keeperTest) submit(cs []task.Command, _ bool, done func([]task.Result, error)) {
	fail := locked(x, func() error {
		switch c := cs[0].(type) {
		case *task.ExpireSessions:
			x.seen = append(x.seen, c)
		case *task.MarkSilent:
			x.marked = append(x.marked, c)
		}
		return x.fail
	})
	if fail != nil {
		done(nil, fail)
		return
	}
	done([]task.Result{x.apply(cs[0])}, nil)
}

func (x *keeperTest) openSession() uint64 {
	r := x.apply(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}})
	return uint64(r.Items[0].ID)
}

// inBubble calls fn with a running Keeper, under a fake clock.
func inBubble(t *testing.T, fn func(x *keeperTest)) {
	synctest.Test(t, func(t *testing.T) {
		x := newKeeperTest(t)
		x.Lead(x.term)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			x.Run(ctx)
		}()
		synctest.Wait()
		fn(x)
		cancel()
		<-done
	})
}

// keep renews a session every 10 seconds for the duration until.
func (x *keeperTest) keep(id uint64, until time.Duration) {
	x.t.Helper()
	for end := time.Now().Add(until); time.Now().Before(end); time.Sleep(10 * time.Second) {
		if err := x.Renew(id); err != nil {
			x.t.Fatalf("renew: %v", err)
		}
	}
}

func TestSessionsExpire(t *testing.T) {
	inBubble(t, func(x *keeperTest) {
		x.apply(tasks("q", 3))
		silent, alive := x.openSession(), x.openSession()
		leased := x.apply(&task.Lease{Session: silent, Max: 3}).Leased
		x.MarkStarted(silent, []uint64{leased[1].Token, 999})
		x.keep(alive, 20*time.Second)
		if len(x.proposals()) != 0 {
			t.Fatal("expired too early")
		}
		x.keep(alive, 20*time.Second)
		if len(x.proposals()) != 1 || x.proposals()[0].Term != 5 || len(x.proposals()[0].Sessions) != 1 {
			t.Fatalf("%+v", x.proposals())
		}
		e := x.proposals()[0].Sessions[0]
		if e.Session != silent || !slices.Equal(e.Started, []uint64{leased[1].Token}) {
			t.Fatalf("%+v", e)
		}
		for i, l := range leased {
			var got task.Task
			x.readState(func(state task.View) { got, _ = state.Task(l.ID) })
			if (got.WorkerDeaths == 1) != (i == 1) {
				t.Errorf("task %d has seen %d deaths", i, got.WorkerDeaths)
			}
		}
		if err := x.Renew(silent); !errors.Is(err, ErrUnknown) {
			t.Fatalf("renewed after its expiry: got %v, want ErrUnknown", err)
		}
		x.keep(alive, time.Hour)
		if !x.LastBeat(silent).IsZero() || x.LastBeat(alive).IsZero() {
			t.Error("last beats")
		}
	})
}

// TestNewLeaderAllowsForThePreviousLease checks that a new leader adds Member.Overlap to each deadline. The previous leader can renew a
// session until its lease ends, and the worker counts a full TTL from that renewal.
func TestNewLeaderAllowsForThePreviousLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newKeeperTest(t)
		x.member.Overlap = x.TTL() // more than the random spread
		id := x.openSession()
		x.Lead(x.term)
		for end := time.Now().Add(x.member.Overlap + x.TTL()); time.Now().Before(end); time.Sleep(time.Second) {
			x.checkSessions()
		}
		if !x.isOpen(id) {
			t.Fatal("the session expired while its worker could still rely on it")
		}
		for end := time.Now().Add(x.TTL()); time.Now().Before(end); time.Sleep(time.Second) {
			x.checkSessions()
		}
		if x.isOpen(id) {
			t.Error("the session did not expire")
		}
	})
}

// TestNoRenewalAfterExpiryIsProposed checks that a session cannot be renewed once its expiry has been proposed (etcd#15247), and that a
// failed expiry is retried.
func TestNoRenewalAfterExpiryIsProposed(t *testing.T) {
	inBubble(t, func(x *keeperTest) {
		id := x.openSession()
		x.set(func() { x.fail = errors.New("overloaded") })
		synctest.Sleep(31 * time.Second)
		if len(x.proposals()) != 1 {
			t.Fatalf("%d proposals", len(x.proposals()))
		}
		if err := x.Renew(id); !errors.Is(err, ErrUnknown) {
			t.Fatalf("renewed while its expiry was proposed: got %v, want ErrUnknown", err)
		}
		x.set(func() { x.fail = nil })
		synctest.Sleep(5 * time.Second)
		if x.isOpen(id) {
			t.Fatal("the expiry wasn't repeated")
		}
	})
}

// TestOldLeaderExpiresNothing checks that an expiry that was proposed in another term is ignored (etcd#12528).
func TestOldLeaderExpiresNothing(t *testing.T) {
	inBubble(t, func(x *keeperTest) {
		id := x.openSession()
		x.set(func() { x.term = 6 }) // the expiry is applied in a later term
		synctest.Sleep(40 * time.Second)
		if len(x.proposals()) == 0 {
			t.Fatal("nothing was proposed")
		}
		if !x.isOpen(id) {
			t.Fatal("an old leader expired a session")
		}
	})
}

// TestSessionsPauseWithoutLeaderLease checks that no session is renewed or expired without the leader lease, and that deadlines are
// extended afterward.
func TestSessionsPauseWithoutLeaderLease(t *testing.T) {
	inBubble(t, func(x *keeperTest) {
		id := x.openSession()
		time.Sleep(20 * time.Second)
		x.set(func() { x.valid = false })
		if err := x.Renew(id); !errors.Is(err, errNotLeader) {
			t.Fatalf("renewed without a lease: got %v, want errNotLeader", err)
		}
		synctest.Sleep(time.Hour)
		if len(x.proposals()) != 0 {
			t.Fatal("expired without a lease")
		}
		x.set(func() { x.valid = true })
		synctest.Sleep(9 * time.Second)
		if len(x.proposals()) != 0 {
			t.Fatal("expired before its worker could have reached the leader")
		}
		if err := x.Renew(id); err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(40 * time.Second)
		if len(x.proposals()) != 1 {
			t.Fatal("didn't expire")
		}
	})
}

// TestNewLeaderGrantsFullTTL checks that a new leader gives each session a full TTL, and spreads their deadlines.
func TestNewLeaderGrantsFullTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newKeeperTest(t)
		for range 100 {
			x.openSession()
		}
		if len(x.sessions) != 0 {
			t.Fatal("a follower watches sessions")
		}
		time.Sleep(time.Hour)
		x.Lead(x.term)
		ctx, cancel := context.WithCancel(t.Context())
		go x.Run(ctx)
		synctest.Sleep(29 * time.Second)
		if len(x.proposals()) != 0 {
			t.Fatal("expired before a full TTL")
		}
		synctest.Sleep(10 * time.Second)
		left := 0
		x.readState(func(state task.View) { left = len(state.Sessions()) })
		if left != 0 || len(x.proposals()) < 5 {
			t.Fatalf("%d sessions left, %d proposals", left, len(x.proposals()))
		}
		cancel()
		synctest.Wait()
	})
}

// TestRenewFindsUntrackedSession renews an open session that the Keeper is not tracking yet.
func TestRenewFindsUntrackedSession(t *testing.T) {
	inBubble(t, func(x *keeperTest) {
		id := x.openSession()
		x.mu.Lock()
		delete(x.sessions, id)
		x.mu.Unlock()
		if err := x.Renew(id); err != nil {
			t.Fatal(err)
		}
		if err := x.Renew(id + 1); !errors.Is(err, ErrUnknown) {
			t.Fatalf("got %v, want ErrUnknown", err)
		}
		x.apply(&task.CloseSession{Session: id})
		if err := x.Renew(id); !errors.Is(err, ErrUnknown) {
			t.Fatalf("got %v, want ErrUnknown", err)
		}
	})
}

// TestStartedTokensArePruned checks that the tokens of ended leases are discarded.
func TestStartedTokensArePruned(t *testing.T) {
	inBubble(t, func(x *keeperTest) {
		id := x.openSession()
		x.apply(tasks("q", 1))
		live := x.apply(&task.Lease{Session: id, Max: 1}).Leased[0].Token
		x.MarkStarted(id, []uint64{live})
		for i := range uint64(10_000) {
			x.MarkStarted(id, []uint64{1_000_000 + i})
		}
		x.mu.Lock()
		defer x.mu.Unlock()
		if n := len(x.sessions[id].started); n > pruneStartedAt {
			t.Errorf("%d tokens", n)
		}
		if _, ok := x.sessions[id].started[live]; !ok {
			t.Error("the token of a live lease was pruned")
		}
	})
}

// marks waits until all goroutines are blocked, and returns the proposed MarkSilent commands.
func (x *keeperTest) marks() []*task.MarkSilent {
	synctest.Wait()
	return locked(x, func() []*task.MarkSilent { return x.marked })
}

// since returns the time since which the state marks a session as silent, or 0.
func (x *keeperTest) since(id uint64) (at task.Time) {
	synctest.Wait()
	x.readState(func(state task.View) {
		s, _ := state.Session(id)
		at = s.SilentSince
	})
	return at
}

// TestSilenceIsMarkedOnce checks that a silent session is marked once, and unmarked once when it is renewed. A session with regular
// heartbeats must cause no entries.
func TestSilenceIsMarkedOnce(t *testing.T) {
	inBubble(t, func(x *keeperTest) {
		silent, alive := x.openSession(), x.openSession()
		begin := time.Now()
		x.keep(alive, 20*time.Second)
		if n := len(x.marks()); n != 1 {
			t.Fatalf("got %d marks, want 1", n)
		}
		if at := time.UnixMicro(x.since(silent)); at.Sub(begin).Abs() > time.Second {
			t.Errorf("silent since %s after it was last heard", at.Sub(begin))
		}
		if x.since(alive) != 0 {
			t.Error("a worker that beats counts as silent")
		}
		for _, id := range []uint64{silent, alive} {
			if err := x.Renew(id); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(4 * time.Second)
		if x.since(silent) != 0 || len(x.marks()) != 2 {
			t.Errorf("heard again, and silent since %d after %d marks", x.since(silent), len(x.marks()))
		}
	})
}

// TestFailedSilenceMarkIsRetried checks that a mark that was not applied is proposed again.
func TestFailedSilenceMarkIsRetried(t *testing.T) {
	inBubble(t, func(x *keeperTest) {
		id := x.openSession()
		x.set(func() { x.fail = errors.New("overloaded") })
		time.Sleep(20 * time.Second)
		if len(x.marks()) == 0 || x.since(id) != 0 {
			t.Fatal("nothing was refused")
		}
		x.set(func() { x.fail = nil })
		time.Sleep(4 * time.Second)
		if x.since(id) == 0 {
			t.Error("the failed mark was not retried")
		}
	})
}

// TestSilentSessionExpiresAcrossLeaders checks that a dead worker's session expires even if each leader lasts less than a TTL.
func TestSilentSessionExpiresAcrossLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newKeeperTest(t)
		var dead uint64
		begin := time.Now()
		for term := range uint64(6) {
			x.set(func() { x.term = 10 + term })
			x.Lead(10 + term)
			if term == 0 {
				dead = x.openSession()
			}
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan struct{})
			go func() {
				defer close(done)
				x.Run(ctx)
			}()
			synctest.Sleep(20 * time.Second)
			cancel()
			<-done
			x.Follow()
			if !x.isOpen(dead) {
				break
			}
		}
		if x.isOpen(dead) {
			t.Fatalf("a dead worker's session is open after %s under leaders of 20 s each", time.Since(begin))
		}
		if lived := time.Since(begin); lived > time.Minute {
			t.Errorf("a dead worker's session lived for %s", lived)
		}
	})
}

// TestSilentWorkerCanReachNewLeader checks that a new leader gives a session at least a third of a TTL, however long it has been silent.
func TestSilentWorkerCanReachNewLeader(t *testing.T) {
	inBubble(t, func(x *keeperTest) {
		id := x.openSession()
		time.Sleep(20 * time.Second)
		if x.since(id) == 0 {
			t.Fatal("the session was not marked as silent")
		}
		x.Follow()
		time.Sleep(time.Hour)
		x.Lead(x.term)
		synctest.Sleep(9 * time.Second)
		if err := x.Renew(id); err != nil {
			t.Fatalf("9 s after the new leader began: %v", err)
		}
		synctest.Sleep(29 * time.Second)
		if !x.isOpen(id) || len(x.proposals()) != 0 {
			t.Error("the renewal did not grant a full TTL")
		}
	})
}
