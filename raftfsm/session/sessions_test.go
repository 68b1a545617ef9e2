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

// errFollows is what a member that doesn't lead says.
var errFollows = errors.New("another member leads")

// tasks enqueues some.
func tasks(queue string, n int) *task.Enqueue {
	return &task.Enqueue{Tasks: slices.Repeat([]task.NewTask{{Queue: queue, Kind: "k", Priority: 5}}, n)}
}

// lessorTest is a lessor on a real machine, without raft: commands are executed at once, or fail.
type lessorTest struct {
	*Keeper
	t *testing.T

	state   sync.Mutex // guards the rest
	machine *task.Machine
	term    uint64 // of the entries
	valid   bool
	fail    error
	seen    []*task.ExpireSessions
	marked  []*task.MarkSilent
}

func newLessorTest(t *testing.T) *lessorTest {
	x := &lessorTest{t: t, machine: task.NewMachine(), term: 5, valid: true}
	counter := func() prometheus.Counter { return prometheus.NewCounter(prometheus.CounterOpts{Name: "n"}) }
	x.Keeper = New(Member{
		TTL: 30 * time.Second, Valid: func() bool { return locked(x, func() bool { return x.valid }) },
		Read: x.readState, Submit: x.submit, Now: func() task.Time { return time.Now().UnixMicro() }, Refusal: func() error { return errFollows },
		Logger: slog.New(slog.DiscardHandler), Expired: counter(), Pauses: counter(),
	})
	x.execute(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	return x
}

func locked[T any](x *lessorTest, fn func() T) T {
	x.state.Lock()
	defer x.state.Unlock()
	return fn()
}

func (x *lessorTest) set(fn func()) {
	x.state.Lock()
	defer x.state.Unlock()
	fn()
}

func (x *lessorTest) readState(fn func(*task.Machine)) { x.set(func() { fn(x.machine) }) }

// proposals returns the expiries that were proposed, once all goroutines wait.
func (x *lessorTest) proposals() []*task.ExpireSessions {
	synctest.Wait()
	return locked(x, func() []*task.ExpireSessions { return x.seen })
}

func (x *lessorTest) isOpen(id uint64) (open bool) {
	x.readState(func(m *task.Machine) { _, open = m.Session(id) })
	return open
}

func (x *lessorTest) execute(c task.Command) task.Result {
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

func (x *lessorTest) submit(cs []task.Command, _ bool, done func([]task.Result, error)) {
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
	done([]task.Result{x.execute(cs[0])}, nil)
}

func (x *lessorTest) openSession() uint64 {
	r := x.execute(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}})
	return uint64(r.Items[0].ID)
}

// inBubble runs a test of the lessor with its loop, under a fake clock.
func inBubble(t *testing.T, fn func(x *lessorTest)) {
	synctest.Test(t, func(t *testing.T) {
		x := newLessorTest(t)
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

// keep renews for a while; until is how long.
func (x *lessorTest) keep(id uint64, until time.Duration) {
	x.t.Helper()
	for end := time.Now().Add(until); time.Now().Before(end); time.Sleep(10 * time.Second) {
		if err := x.Renew(id); err != nil {
			x.t.Fatalf("renew: %v", err)
		}
	}
}

func TestSessionsExpire(t *testing.T) {
	inBubble(t, func(x *lessorTest) {
		x.execute(tasks("q", 3))
		silent, alive := x.openSession(), x.openSession()
		leased := x.execute(&task.Lease{Session: silent, Max: 3}).Leased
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
			x.readState(func(m *task.Machine) { got, _ = m.Task(l.ID) })
			if (got.WorkerDeaths == 1) != (i == 1) {
				t.Errorf("task %d has seen %d deaths", i, got.WorkerDeaths)
			}
		}
		if err := x.Renew(silent); !errors.Is(err, ErrUnknown) {
			t.Fatalf("renewed after its expiry: %v", err)
		}
		x.keep(alive, time.Hour)
		if !x.LastBeat(silent).IsZero() || x.LastBeat(alive).IsZero() {
			t.Error("last beats")
		}
	})
}

// The previous leader can renew a session until its lease ends, and the worker then counts a full TTL.
func TestNewLeaderAllowsForThePreviousLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newLessorTest(t)
		x.member.Overlap = x.TTL() // more than the random spread
		id := x.openSession()
		x.Lead(x.term)
		for end := time.Now().Add(x.member.Overlap + x.TTL()); time.Now().Before(end); time.Sleep(time.Second) {
			x.look()
		}
		if !x.isOpen(id) {
			t.Fatal("the session expired while its worker could still rely on it")
		}
		for end := time.Now().Add(x.TTL()); time.Now().Before(end); time.Sleep(time.Second) {
			x.look()
		}
		if x.isOpen(id) {
			t.Error("the session did not expire")
		}
	})
}

// TestNoRenewalAfterProposal: once the expiry is on its way a renewal would be a promise that can't be kept
// (etcd#15247); and the expiry is repeated until it is executed.
func TestNoRenewalAfterProposal(t *testing.T) {
	inBubble(t, func(x *lessorTest) {
		id := x.openSession()
		x.set(func() { x.fail = errors.New("overloaded") })
		time.Sleep(31 * time.Second)
		synctest.Wait()
		if len(x.proposals()) != 1 {
			t.Fatalf("%d proposals", len(x.proposals()))
		}
		if err := x.Renew(id); !errors.Is(err, ErrUnknown) {
			t.Fatalf("renewed while its expiry was proposed: %v", err)
		}
		x.set(func() { x.fail = nil })
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if x.isOpen(id) {
			t.Fatal("the expiry wasn't repeated")
		}
	})
}

// TestOldLeaderExpiresNothing: an expiry that was proposed under another term is refused (etcd#12528).
func TestOldLeaderExpiresNothing(t *testing.T) {
	inBubble(t, func(x *lessorTest) {
		id := x.openSession()
		x.set(func() { x.term = 6 }) // somebody else's, by the time the expiry is executed
		time.Sleep(40 * time.Second)
		synctest.Wait()
		if len(x.proposals()) == 0 {
			t.Fatal("nothing was proposed")
		}
		if !x.isOpen(id) {
			t.Fatal("an old leader expired a session")
		}
	})
}

// TestLostLease: without a leader lease nothing is renewed and nothing expires, and the time comes back to the sessions.
func TestLostLease(t *testing.T) {
	inBubble(t, func(x *lessorTest) {
		id := x.openSession()
		time.Sleep(20 * time.Second)
		x.set(func() { x.valid = false })
		if err := x.Renew(id); !errors.Is(err, errFollows) {
			t.Fatalf("renewed without a lease: %v", err)
		}
		time.Sleep(time.Hour)
		synctest.Wait()
		if len(x.proposals()) != 0 {
			t.Fatal("expired without a lease")
		}
		x.set(func() { x.valid = true })
		time.Sleep(9 * time.Second)
		synctest.Wait()
		if len(x.proposals()) != 0 {
			t.Fatal("expired before its worker could have reached the leader")
		}
		if err := x.Renew(id); err != nil {
			t.Fatal(err)
		}
		time.Sleep(40 * time.Second)
		synctest.Wait()
		if len(x.proposals()) != 1 {
			t.Fatal("didn't expire")
		}
	})
}

// TestNewLeader gives every session that it finds a full TTL, and not all the same.
func TestNewLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newLessorTest(t)
		for range 100 {
			x.openSession()
		}
		if len(x.all) != 0 {
			t.Fatal("a follower watches sessions")
		}
		time.Sleep(time.Hour)
		x.Lead(x.term)
		ctx, cancel := context.WithCancel(t.Context())
		go x.Run(ctx)
		time.Sleep(29 * time.Second)
		synctest.Wait()
		if len(x.proposals()) != 0 {
			t.Fatal("expired before a full TTL")
		}
		time.Sleep(10 * time.Second)
		synctest.Wait()
		left := 0
		x.readState(func(m *task.Machine) { left = len(m.Sessions()) })
		if left != 0 || len(x.proposals()) < 5 {
			t.Fatalf("%d sessions left, %d proposals", left, len(x.proposals()))
		}
		cancel()
		synctest.Wait()
	})
}

// TestRenewFindsSession renews a session that was opened without this leader's knowledge.
func TestRenewFindsSession(t *testing.T) {
	inBubble(t, func(x *lessorTest) {
		id := x.openSession()
		x.mu.Lock()
		delete(x.all, id)
		x.mu.Unlock()
		if err := x.Renew(id); err != nil {
			t.Fatal(err)
		}
		if err := x.Renew(id + 1); !errors.Is(err, ErrUnknown) {
			t.Fatalf("%v", err)
		}
		x.execute(&task.CloseSession{Session: id})
		if err := x.Renew(id); !errors.Is(err, ErrUnknown) {
			t.Fatalf("%v", err)
		}
	})
}

// TestStartedIsBounded: tokens of leases that have ended are forgotten.
func TestStartedIsBounded(t *testing.T) {
	inBubble(t, func(x *lessorTest) {
		id := x.openSession()
		x.execute(tasks("q", 1))
		live := x.execute(&task.Lease{Session: id, Max: 1}).Leased[0].Token
		x.MarkStarted(id, []uint64{live})
		for i := range uint64(10_000) {
			x.MarkStarted(id, []uint64{1_000_000 + i})
		}
		x.mu.Lock()
		defer x.mu.Unlock()
		if n := len(x.all[id].started); n > pruneStarted {
			t.Errorf("%d tokens", n)
		}
		if _, ok := x.all[id].started[live]; !ok {
			t.Error("the live lease's was forgotten")
		}
	})
}

// marks returns what the log was told of silences, once all goroutines wait.
func (x *lessorTest) marks() []*task.MarkSilent {
	synctest.Wait()
	return locked(x, func() []*task.MarkSilent { return x.marked })
}

// since returns since when the log has a session as silent.
func (x *lessorTest) since(id uint64) (at task.Time) {
	synctest.Wait()
	x.readState(func(m *task.Machine) {
		s, _ := m.Session(id)
		at = s.SilentSince
	})
	return at
}

// TestSilenceIsNotedOnce: a worker that misses its beats is noted in the log once, and once more when it is heard again;
// one that beats costs the log nothing.
func TestSilenceIsNotedOnce(t *testing.T) {
	inBubble(t, func(x *lessorTest) {
		silent, alive := x.openSession(), x.openSession()
		begin := time.Now()
		x.keep(alive, 20*time.Second)
		if n := len(x.marks()); n != 1 {
			t.Fatalf("the log was told %d times of one silence", n)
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

// TestSilenceIsNotedAgain: a mark that wasn't executed is proposed again.
func TestSilenceIsNotedAgain(t *testing.T) {
	inBubble(t, func(x *lessorTest) {
		id := x.openSession()
		x.set(func() { x.fail = errors.New("overloaded") })
		time.Sleep(20 * time.Second)
		if len(x.marks()) == 0 || x.since(id) != 0 {
			t.Fatal("nothing was refused")
		}
		x.set(func() { x.fail = nil })
		time.Sleep(4 * time.Second)
		if x.since(id) == 0 {
			t.Error("the silence wasn't noted after it had been refused")
		}
	})
}

// TestSilenceOutlivesLeaders: leaders that last for less than a TTL each don't keep a dead worker alive.
func TestSilenceOutlivesLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newLessorTest(t)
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
			time.Sleep(20 * time.Second)
			synctest.Wait()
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

// TestSilentWorkerReachesNewLeader: however long the log says that a worker has been silent, a new leader gives it a third
// of a TTL.
func TestSilentWorkerReachesNewLeader(t *testing.T) {
	inBubble(t, func(x *lessorTest) {
		id := x.openSession()
		time.Sleep(20 * time.Second)
		if x.since(id) == 0 {
			t.Fatal("the silence wasn't noted")
		}
		x.Follow()
		time.Sleep(time.Hour)
		x.Lead(x.term)
		time.Sleep(9 * time.Second)
		synctest.Wait()
		if err := x.Renew(id); err != nil {
			t.Fatalf("9 s after the new leader began: %v", err)
		}
		time.Sleep(29 * time.Second)
		synctest.Wait()
		if !x.isOpen(id) || len(x.proposals()) != 0 {
			t.Error("it didn't get a full TTL with its renewal")
		}
	})
}

// TestLowLevelHasOldCommandsOnly: what needs a level isn't proposed below it.
func TestLowLevelHasOldCommandsOnly(t *testing.T) {
	inBubble(t, func(x *lessorTest) {
		x.set(func() { x.machine = task.NewMachine() })
		x.openSession()
		time.Sleep(20 * time.Second)
		if n := len(x.marks()); n != 0 {
			t.Errorf("%d silences were noted", n)
		}
	})
}
