package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/task"
)

func smallMemory(c *Config) { c.Memory.Limit = MinMemoryLimit }

// heavyTasks returns an enqueue that needs about 400 KiB of memory.
func heavyTasks() *task.Enqueue {
	c := enqueue("heavy", 50)
	for i := range c.Tasks {
		c.Tasks[i].Labels = []task.Label{{Key: "k", Value: strings.Repeat("x", 8000)}}
	}
	return c
}

// proposalError proposes to the leader and retries while earlier proposals have yet to release their reservations.
func (g *testCluster) proposalError(c task.Command) (err error) {
	g.t.Helper()
	eventually.True(g.t, "a definite response", func() bool {
		_, err = g.leader().Propose(g.t.Context(), c)
		return !errors.Is(err, ErrOverloaded)
	})
	return err
}

// fillMemory enqueues until new tasks are refused.
func (g *testCluster) fillMemory() {
	g.t.Helper()
	for range 40 {
		if err := g.proposalError(heavyTasks()); errors.Is(err, ErrNoMemory) {
			return
		} else if err != nil {
			g.t.Fatal(err)
		}
	}
	g.t.Fatal("16 MB were accepted")
}

func TestFullMemoryRefusesOnlyGrowth(t *testing.T) {
	g := newCluster(t, 1, smallMemory)
	producer := uint64(g.mustApply(&task.OpenProducer{}).Items[0].ID)
	tasks := enqueue("q", 1).Tasks
	named, sequenced := &task.Request{ID: "a", Command: enqueue("q", 1)}, &task.Enqueue{Producer: producer, Sequence: 1, Tasks: tasks}
	propose(t, g.leader().Node, named)
	propose(t, g.leader().Node, sequenced)
	g.fillMemory()
	for i, c := range []task.Command{
		&task.Request{ID: "b", Command: enqueue("q", 1)}, &task.Enqueue{Producer: producer, Sequence: 2, Tasks: tasks},
		&task.EnqueueGraph{Tasks: tasks}, &task.CreateBatch{}, &task.ImportTasks{}, &task.PutSchedule{}, &task.FireSchedules{},
		&task.TriggerSchedule{}, &task.BackfillSchedule{}, &task.Signal{Queue: "q", UniqueKey: "k", Name: "s", Start: &tasks[0]},
	} {
		if err := g.proposalError(c); !errors.Is(err, ErrNoMemory) {
			t.Errorf("command %d, %T: %v, want ErrNoMemory", i, c, err)
		}
	}
	for i, c := range []task.Command{
		named, sequenced, &task.Audited{Command: named}, // retries, and the remaining parts of their requests
		&task.Request{ID: "a#1", Command: &task.Enqueue{Part: 1, Tasks: tasks}},
		&task.Enqueue{Producer: producer, Sequence: 1, Part: 1, Tasks: tasks},
		&task.WriteJournal{}, &task.Signal{ID: 1, Name: "s"}, &task.OpenProducer{},
		&task.Finish{}, &task.Cancel{}, &task.CloseBatch{}, &task.SetQueueMode{Queue: "q"}, &task.PurgeQueue{Queue: "heavy"},
	} {
		if err := g.proposalError(c); err != nil {
			t.Errorf("command %d, %T: %v", i, c, err)
		}
	}
	g.retry(heavyTasks())
	eventually.True(t, "all reservations are released", func() bool { return g.leader().memory.reserved.Load() == 0 })
}

// TestSessionOpenedWithFullMemoryHasDeadline checks that the leader tracks a session whose entry begins with a limit on error detail.
func TestSessionOpenedWithFullMemoryHasDeadline(t *testing.T) {
	g := newCluster(t, 1, smallMemory)
	g.fillMemory()
	n, done := g.leader(), make(chan error, 1)
	var results []task.Result
	open := &task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}}
	n.Submit([]task.Command{open, &task.Finish{}}, true, func(rs []task.Result, err error) { results = rs; done <- err })
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if n.leadership.sessions.LastBeat(uint64(results[0].Items[0].ID)).IsZero() {
		t.Error("the leader does not track the session, so it would never expire")
	}
}

func TestProducersCannotFillTheMargin(t *testing.T) {
	g := newCluster(t, 1, smallMemory)
	guard := newMemoryGuard(g.leader().replica, clusterMemory{budget: 100_000})
	g.mustApply(heavyTasks())
	for range 50 {
		reserved, err := guard.admit([]task.Command{&task.OpenProducer{}}, 0)
		if errors.Is(err, ErrNoMemory) {
			return
		}
		guard.release(reserved)
		g.mustApply(&task.OpenProducer{})
	}
	t.Error("producers took a quarter of the budget while it was full")
}

// TestRequestIDsGetNoMargin checks that follow-ups cannot reach the size at which recent request IDs are evicted.
func TestRequestIDsGetNoMargin(t *testing.T) {
	g := newCluster(t, 1, smallMemory)
	guard := newMemoryGuard(g.leader().replica, clusterMemory{budget: 5000})
	g.mustApply(enqueue("q", 100))
	child := []task.Command{&task.WriteJournal{Writes: []task.JournalWrite{{ID: 1, Token: 1, Child: &task.NewTask{Queue: "q"}}}}}
	reserved, err := guard.admit(child, 0)
	if err != nil {
		t.Fatal(err)
	}
	guard.release(reserved)

	for i := range 50 {
		g.mustApply(&task.Request{ID: fmt.Sprint(i), Command: enqueue("q", 1)})
	}
	if _, err := guard.admit(child, 0); !errors.Is(err, ErrNoMemory) {
		t.Errorf("got %v, want ErrNoMemory", err)
	}
}

func TestJournalsCannotGrowFarBeyondTheBudget(t *testing.T) {
	g := newCluster(t, 1, smallMemory)
	first := g.mustApply(enqueue("q", 100)).Items[0].ID
	g.fillMemory()
	for i := range 1000 {
		signals := make([]task.Command, 100)
		for k := range signals {
			signals[k] = &task.Signal{ID: first + task.ID(k), Name: fmt.Sprint(i), Payload: make([]byte, 256)}
		}
		done := make(chan error, 1)
		g.leader().Submit(signals, false, func(_ []task.Result, err error) { done <- err })
		if errors.Is(<-done, ErrNoMemory) {
			return
		}
	}
	t.Error("100,000 signals were accepted while memory was full")
}

// TestSmallestMemberLimitsTheCluster checks that the smallest memory limit of any member applies to the whole cluster. The limit must also
// hold while that member is down, even under a new leader.
func TestSmallestMemberLimitsTheCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g := newCluster(t, 3, func(c *Config) {
			if c.Memory.Limit = 1 << 30; c.NodeID == "n3" {
				smallMemory(c)
			}
		})
		for _, m := range g.members {
			eventually.True(t, "all members know the smallest", func() bool { return m.Status().Memory.LimitedBy == "n3" })
		}
		g.fillMemory()
		g.members[2].close(t)
		g.transfer(g.members[1])
		if c := (&memoryMonitor{node: g.leader().Node}).survey(); c.limitedBy != "n3" {
			t.Errorf("the new leader finds %+v", c)
		}
		if err := g.proposalError(heavyTasks()); !errors.Is(err, ErrNoMemory) || !strings.Contains(err.Error(), "member n3") {
			t.Errorf("under the new leader: %v", err)
		}
		g.restart(g.members[2], func(c *Config) { c.Memory.Limit = 1 << 30 })
		g.retry(heavyTasks())
	})
}

func TestFullHeapOfAFollowerRefusesTasks(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var full atomic.Bool
		g := newCluster(t, 2, func(c *Config) {
			if smallMemory(c); c.NodeID == "n2" {
				c.Memory.HeapFull = full.Load
			}
		})
		full.Store(true)
		eventually.True(t, "tasks are refused", func() bool {
			err := g.proposalError(enqueue("q", 1))
			return errors.Is(err, ErrNoMemory) && strings.Contains(err.Error(), "heap of member n2") &&
				strings.Contains(err.Error(), "wait for running checks and backups")
		})
		full.Store(false)
		g.retry(enqueue("q", 1))
	})
}

func TestProposalsInFlightCountAgainstTheBudget(t *testing.T) {
	g := newMemoryGuard(&replica{machine: task.NewMachine()}, clusterMemory{budget: 1 << 20})
	cs := []task.Command{enqueue("q", 3000)}
	reserved, err := g.admit(cs, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := g.admit(cs, 0); !errors.Is(err, ErrOverloaded) {
		t.Errorf("with the budget reserved: got %v, want ErrOverloaded", err)
	}
	g.release(reserved)
	if _, err := g.admit(cs, 0); err != nil {
		t.Errorf("after the release: %v", err)
	}
}

func TestSchedulesCannotAllocateMuchAtOnce(t *testing.T) {
	g := newCluster(t, 1, smallMemory)
	g.mustApply(&task.PutSchedule{
		Name: "s", Spec: task.ScheduleSpec{Expression: "@every 60s"}, Policy: task.SchedulePolicy{Grace: 1e6}, Paused: true,
		Template: task.NewTask{Queue: "q", Payload: make([]byte, 200<<10)},
	})
	if err := g.proposalError(&task.BackfillSchedule{Name: "s", Nominals: make([]task.Time, 1000)}); !errors.Is(err, ErrTooLarge) {
		t.Errorf("a backfill of 200 MB: got %v, want ErrTooLarge", err)
	}
	fire := &task.FireSchedules{}
	for range 500 {
		fire.Ticks = append(fire.Ticks, task.ScheduleTick{Schedule: "s"})
	}
	g.leader().memory.limitTicks(func() []task.Command { return []task.Command{fire} })()
	if n := len(fire.Ticks); n < 1 || n > 4 {
		t.Errorf("%d ticks of 200 KiB in one entry", n)
	}
}

func TestFinishedWorkDoesNotFillMemory(t *testing.T) {
	simulateCluster(t, 1, smallMemory, func(t *testing.T, g *testCluster) {
		onDeath := &task.NewTask{Queue: "q", Payload: make([]byte, 16<<10)}
		n, budget := g.leader().Node, g.leader().Status().Memory.Budget
		for range 2 * budget / (20 * 16 << 10) {
			var wg sync.WaitGroup
			for range 20 {
				wg.Go(func() {
					create := &task.CreateBatch{}
					create.Callbacks[task.CallbackDeath] = onDeath
					if r, err := n.Propose(t.Context(), create); err == nil {
						n.Propose(t.Context(), &task.CloseBatch{ID: r.Items[0].ID})
					}
				})
			}
			wg.Wait()
		}
		eventually.True(t, "finished batches are evicted", func() bool { return n.Status().Memory.Used < budget/100*evictPercent })
		var finished int
		if n.Inspect(func(state task.View) { _, finished = state.GroupBytes() }); uint64(finished) < budget/100*(keepPercent-1) {
			t.Errorf("only %d bytes of finished batches are kept", finished)
		}
	})
}

// TestSessionsAndWeightsHaveTheirOwnShare checks that worker sessions and fair weights are accepted while memory is full, but not without
// limit.
func TestSessionsAndWeightsHaveTheirOwnShare(t *testing.T) {
	g := newCluster(t, 1, smallMemory)
	g.fillMemory()
	exhaust := func(want error, command func(i int) task.Command) { // each command needs about 200 KiB
		t.Helper()
		var err error
		n := 0
		for ; err == nil && n < 30; n++ {
			err = g.proposalError(command(n))
		}
		if !errors.Is(err, want) || n < 10 {
			t.Fatalf("command %d: %v, want %v", n, err, want)
		}
	}
	session := g.leader().openSession(g.t, "q")
	open := &task.OpenSession{Queues: []task.QueueWeight{{Queue: "q"}}, Kinds: slices.Repeat([]string{strings.Repeat("k", 2000)}, 100)}
	exhaust(ErrTooManySessions, func(int) task.Command { return open })
	g.mustApply(&task.CloseSession{Session: session + 1})
	g.retry(open)
	for team, want := range map[task.Team]error{"q*": ErrTooManySessions, "other": nil} {
		c := &task.OpenSession{Queues: []task.QueueWeight{{Queue: string(team)}}, Team: team}
		if err := g.proposalError(c); !errors.Is(err, want) {
			t.Errorf("a session of team %s: %v, want %v", team, err, want)
		}
	}

	weights := task.QueueSettings{FairWeights: make([]task.KeyWeight, 1000)}
	for i := range weights.FairWeights {
		weights.FairWeights[i] = task.KeyWeight{Key: fmt.Sprintf("%0170d", i), Weight: 2}
	}
	set := func(i int) task.Command {
		return &task.SetQueue{Queue: fmt.Sprint("q", i), Fields: task.FieldFairWeights, Settings: weights}
	}
	exhaust(ErrTooManyWeights, set)
	g.mustApply(&task.SetQueue{Queue: "q0", Fields: task.FieldFairWeights})
	g.retry(set(0))
	for team, want := range map[task.Team]error{"*": ErrTooManyWeights, "other": nil} {
		c := set(0).(*task.SetQueue)
		c.Queue, c.Team = "other", team
		if err := g.proposalError(c); !errors.Is(err, want) {
			t.Errorf("weights of team %s: %v, want %v", team, err, want)
		}
	}

	limit := func(batch int, running uint32) task.Command {
		c := &task.SetKeyLimits{Queue: "q"}
		for i := range 550 {
			c.Keys = append(c.Keys, task.KeyChange{Key: fmt.Sprint(batch, "-", i), SetMaxRunning: true, Limits: task.KeyLimits{MaxRunning: running}})
		}
		return c
	}
	exhaust(ErrTooManyHolds, func(i int) task.Command { return limit(i, 1) })
	long, holds := strings.Repeat("x", task.MaxHoldReason), 0
	for err := error(nil); !errors.Is(err, ErrTooManyHolds); holds++ {
		if err != nil || holds == 5000 {
			t.Fatalf("hold %d: %v, want %v", holds, err, ErrTooManyHolds)
		}
		err = g.proposalError(&task.HoldTasks{Queue: "q", Target: task.HoldTarget{Scope: task.HoldKey, Name: fmt.Sprint(long, holds)}, Reason: long, SetBy: long})
	}
	if holds < 100 {
		t.Errorf("got room for %d holds beside the key limits, want at least 100", holds)
	}
	g.mustApply(&task.HoldTasks{Queue: "q", Target: task.HoldTarget{Scope: task.HoldQueue}})
	for team, want := range map[task.Team]error{"q*": ErrTooManyHolds, "other": nil} {
		c := &task.HoldTasks{Queue: "other", Target: task.HoldTarget{Scope: task.HoldKey, Name: string(team)}, Team: team}
		if team == "q*" {
			c.Queue = "q"
		}
		if err := g.proposalError(c); !errors.Is(err, want) {
			t.Errorf("a hold of team %s: %v, want %v", team, err, want)
		}
	}
	g.mustApply(limit(1, 2)) // a change needs no memory
	for batch := range 6 {
		g.mustApply(limit(batch, 0))
	}
	g.retry(limit(0, 1))
}

// TestRecentRequestIDsDoNotOutgrowMemory checks that the memory of recent request IDs stays bounded. It uses requests that are accepted
// even while memory is full.
func TestRecentRequestIDsDoNotOutgrowMemory(t *testing.T) {
	simulateCluster(t, 1, smallMemory, func(t *testing.T, g *testCluster) {
		cancel := &task.Cancel{IDs: slices.Repeat([]task.ID{1 << 50}, 30_000)} // the response needs 360 KB
		for i, item := range g.mustApply(enqueue("q", 45)).Items {
			cancel.IDs[0] = item.ID // a request that changes nothing is not recorded
			g.mustApply(&task.Request{ID: fmt.Sprint(i), Command: cancel})
		}
		eventually.True(t, "request IDs are evicted", func() bool {
			s := g.leader().Status().Memory
			return s.Used > s.Budget && s.Used < s.Budget/100*(requestsPercent+5)
		})
	})
}

// finishAll leases the given number of tasks and reports the same kind of outcome for each.
func (g *testCluster) finishAll(queue string, tasks int, kind task.OutcomeKind, data func(task.ID) []byte) {
	g.t.Helper()
	n, session := g.leader().Node, g.leader().openSession(g.t, queue)
	for tasks > 0 {
		var finish task.Finish
		for _, l := range propose(g.t, n, &task.Lease{Session: session, Max: uint32(400 << 10 / len(data(0)))}).Leased {
			finish.Outcomes = append(finish.Outcomes, task.Outcome{ID: l.ID, Token: l.Token, Kind: kind, Data: data(l.ID)})
		}
		if r := propose(g.t, n, &finish); len(r.Items) == 0 || r.Items[0].Code != task.OK {
			g.t.Fatalf("with %d tasks left: %+v", tasks, r)
		}
		tasks -= len(finish.Outcomes)
	}
}

func TestErrorsDoNotOutgrowMemory(t *testing.T) {
	const tasks = 5000 // their errors total 20 MB
	g := newCluster(t, 1, smallMemory)
	g.mustApply(enqueue("q", tasks))
	text := bytes.Repeat([]byte("e"), 4000)
	g.finishAll("q", tasks, task.OutcomeFailPermanent, func(task.ID) []byte { return text })
	if s := g.leader().Status().Memory; s.Used > s.Budget/100*noDetailPercent {
		t.Errorf("memory: %+v", s)
	}
}

// TestParentResultsLeaveMemory checks that parent results are evicted from memory by a checkpoint and when the state is loaded, and that
// children still receive them.
func TestParentResultsLeaveMemory(t *testing.T) {
	const pairs = 200
	g := newCluster(t, 1, nil)
	graph := &task.EnqueueGraph{}
	for i := range pairs {
		child := task.NewTask{Queue: "children", Edges: []task.Edge{{Member: uint32(2*i + 1)}}}
		graph.Tasks = append(graph.Tasks, task.NewTask{Queue: "parents"}, child)
	}
	items := g.mustApply(graph).Items
	result := func(id task.ID) []byte { return bytes.Repeat([]byte(id.String()), 4000) }
	g.finishAll("parents", pairs, task.OutcomeComplete, result)
	expectEvicted := func() {
		t.Helper()
		cached := 0
		g.leader().Inspect(func(state task.View) {
			for _, item := range items {
				for _, p := range state.Parents(item.ID) {
					cached += len(p.Result)
				}
			}
		})
		if cached == 0 || cached > 4<<20 {
			t.Errorf("%d bytes of results are in memory", cached)
		}
	}
	if report, err := g.leader().Check(t.Context(), func(string) {}); err != nil || !report.Sound() { // takes a checkpoint
		t.Fatalf("check: %+v, %v", report, err)
	}
	expectEvicted()
	g.members[0].close(t)
	g.restart(g.members[0])
	expectEvicted()
	g.mustApply(&task.Tick{})
	var leased []task.Leased
	for lease, more := (&task.Lease{Session: g.leader().openSession(g.t, "children"), Max: pairs}), true; more; {
		res := g.mustApply(lease)
		leased, more = append(leased, res.Leased...), res.Partial
	}
	if len(leased) != pairs {
		t.Fatalf("%d children were leased", len(leased))
	}
	for _, l := range leased {
		if p := l.Parents[0]; p.Omitted || !bytes.Equal(p.Result, result(p.ID)) {
			t.Fatalf("task %s got the wrong result, of %d bytes", l.ID, len(p.Result))
		}
	}
}
