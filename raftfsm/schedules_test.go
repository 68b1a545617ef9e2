package raftfsm

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/cron"
)

const usecond = task.Duration(1_000_000)

// putSchedule returns a command for a schedule that starts at now.
func putSchedule(name, expression string, now time.Time, policy task.SchedulePolicy) *task.PutSchedule {
	spec := task.ScheduleSpec{Expression: expression}
	parsed, err := cron.Stored(&spec)
	if err != nil {
		panic(err)
	}
	next, due := parsed.Tick(name, now.UnixMicro())
	return &task.PutSchedule{
		Name: name, Spec: spec, Policy: policy, Next: next, Due: due,
		Template: task.NewTask{Queue: "q", Kind: "k", Payload: []byte("{{schedule}} {{nominal_unix}}"), Priority: 5},
	}
}

// putAll creates n schedules concurrently, so that they share entries.
func (g *testCluster) putAll(n int, expression string, policy task.SchedulePolicy) {
	g.t.Helper()
	results := make(chan error, n)
	for i := range n {
		c := putSchedule(fmt.Sprintf("s%d", i), expression, time.Now(), policy)
		g.leader().Submit([]task.Command{c}, false, func(_ []task.Result, err error) { results <- err })
	}
	for range n {
		if err := take(g.t, results); err != nil {
			g.t.Fatal(err)
		}
	}
}

// fired returns the ledger of a schedule, oldest first.
func fired(m *member, name string) (entries []task.LedgerEntry) {
	m.replica.read(func(state task.View) {
		newest, _ := state.ScheduleLedger(name, 0, task.MaxScheduleLedger)
		for i := len(newest) - 1; i >= 0; i-- {
			entries = append(entries, newest[i])
		}
	})
	return entries
}

// TestSchedulesSurviveFailover stops the leader while many schedules fire every second. Each tick must create exactly one task, except a
// tick that is due when its schedule is paused at the end.
func TestSchedulesSurviveFailover(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n, seconds := 1000, 6
		if !suite.Long() {
			n, seconds = 200, 4
		}
		g := newCluster(t, 3, nil)
		g.putAll(n, "* * * * * *", task.SchedulePolicy{Overlap: task.OverlapAllow, Grace: 60 * usecond, Ledger: 1000})
		atLeast := func(entries int) {
			t.Helper()
			for i := range n {
				eventually.True(t, "ticks fire", func() bool { return len(fired(g.leader(), fmt.Sprintf("s%d", i))) >= entries })
			}
		}
		atLeast(seconds / 2)
		g.leader().close(t)
		atLeast(seconds)
		for i := range n {
			g.mustApply(&task.SetSchedulePaused{Name: fmt.Sprintf("s%d", i), Paused: true})
		}
		g.converge()
		made := map[string]task.ID{} // tasks by tick
		g.leader().replica.read(func(state task.View) {
			tasks, _ := state.List(task.ListFilter{Limit: 1 << 20, Scan: 1 << 20})
			for _, x := range tasks {
				tick := fmt.Sprint(x.Schedule, x.NominalTime)
				if made[tick] != 0 || string(x.Payload) != fmt.Sprintf("%s %d", x.Schedule, x.NominalTime/usecond) {
					t.Errorf("tick %s has task %v and %v, payload %q", tick, made[tick], x.ID, x.Payload)
				}
				made[tick] = x.ID
			}
		})
		ticks := 0
		for i := range n {
			name := fmt.Sprintf("s%d", i)
			entries := fired(g.leader(), name)
			for j, e := range entries {
				if j > 0 && e.Nominal != entries[j-1].Nominal+usecond || made[fmt.Sprint(name, e.Nominal)] != e.Task {
					t.Fatalf("%s: entry %+v after %+v, its task is %v", name, e, entries[max(0, j-1)], made[fmt.Sprint(name, e.Nominal)])
				}
				switch {
				case e.Outcome == task.TickFired && e.Task != 0:
					ticks++
				// The tick was due when the schedule was paused.
				case e.Outcome == task.TickSkipped && e.Code == task.SchedulePaused && j == len(entries)-1:
				default:
					t.Fatalf("%s: entry %+v", name, e)
				}
			}
		}
		if ticks != len(made) {
			t.Errorf("the ledgers have %d ticks, and there are %d tasks", ticks, len(made))
		}
	})
}

// TestSchedulesWithWrongClock restarts a node with a wrong clock. If the clock is behind, no tick may fire twice. If it is far ahead, the
// misfire policy must decide which ticks fire.
func TestSchedulesWithWrongClock(t *testing.T) {
	simulate(t, func(t *testing.T) {
		dir, now := t.TempDir(), time.Now()
		const grace = 60 * usecond
		boot := func(offset time.Duration) *member {
			c := testConfig(t, dir)
			c.Now = func() time.Time { return time.Now().Add(offset) }
			return startReady(t, c)
		}
		m := boot(0)
		pass(0) // the feature level rises
		propose(t, m.Node, putSchedule("s", "@every 1s", now, task.SchedulePolicy{Overlap: task.OverlapAllow, Grace: grace, Ledger: 1000}))
		hourly := putSchedule("hourly", "@every 1h", now, task.SchedulePolicy{Overlap: task.OverlapAllow, Grace: grace, Ledger: 1000})
		propose(t, m.Node, hourly)
		eventually.True(t, "ticks", func() bool { return len(fired(m, "s")) >= 2 })
		m.close(t)

		m = boot(-time.Hour)
		before := len(fired(m, "s"))
		eventually.True(t, "ticks under a clock that is behind", func() bool { return len(fired(m, "s")) >= before+2 })
		m.close(t)

		last := time.UnixMicro(hourly.Next).Add(24 * time.Hour)
		m = boot(time.Until(last) + 30*time.Minute)
		eventually.True(t, "ticks under a clock that is ahead", func() bool {
			entries := fired(m, "s")
			return entries[len(entries)-1].Late < usecond && entries[len(entries)-1].Nominal > now.Add(23*time.Hour).UnixMicro()
		})
		entries := fired(m, "s")
		for i, e := range entries {
			if i > 0 && e.Nominal <= entries[i-1].Nominal {
				t.Errorf("%+v after %+v", e, entries[i-1])
			}
		}
		// Only the hourly schedule has an exact result. A tick of the other can exceed the grace period while the node catches up.
		late := slices.DeleteFunc(fired(m, "hourly"), func(e task.LedgerEntry) bool { return e.Late <= grace })
		if len(late) != 2 || late[0].Outcome != task.TickMissed || late[1].Outcome != task.TickFired || late[1].Nominal != last.UnixMicro() {
			t.Errorf("a day later, the late entries are %+v, want one missed range and then the tick of %v", late, last)
		}
	})
}

// BenchmarkSchedulesAtOnce makes 10,000 schedules due in the same second. It reports the time until all tasks exist, and the worst latency
// of a concurrent enqueue.
func BenchmarkSchedulesAtOnce(b *testing.B) {
	const n = 10_000
	g := newCluster(b, 3, nil)
	for range b.N {
		at := time.Now().Add(20 * time.Second).Truncate(time.Second)
		g.mustApply(putSchedule("s0", "@daily", time.Now(), task.SchedulePolicy{}))
		results := make(chan error, n)
		for i := range n {
			c := putSchedule(fmt.Sprintf("s%d", i), fmt.Sprintf("%d %d * * *", i%60, i%24), time.Now(), task.SchedulePolicy{Overlap: task.OverlapAllow})
			c.Spec.Expression = "@every 24h"
			c.Spec.Start = at.UnixMicro()
			c.Next, c.Due = at.UnixMicro(), at.UnixMicro()
			g.leader().Submit([]task.Command{c}, false, func(_ []task.Result, err error) { results <- err })
		}
		for range n {
			if err := <-results; err != nil {
				b.Fatal(err)
			}
		}
		if time.Now().After(at) {
			b.Fatal("the schedules were put too slowly")
		}
		time.Sleep(time.Until(at)) // fixed wait: the measurement starts when the schedules are due
		ctx, cancel := context.WithCancel(b.Context())
		worst := make(chan time.Duration)
		go func() {
			var w time.Duration
			for ctx.Err() == nil {
				begin := time.Now()
				if _, err := g.leader().Propose(b.Context(), enqueue("other", 1)); err != nil {
					b.Error(err)
				}
				w = max(w, time.Since(begin))
			}
			worst <- w
		}()
		made := uint64(0)
		for made < uint64(b.N)*n {
			g.leader().replica.read(func(state task.View) {
				q, _ := state.Queue("q")
				made = q.Enqueued
			})
		}
		b.ReportMetric(float64(time.Since(at).Milliseconds()), "ms/all-tasks")
		cancel()
		b.ReportMetric(float64((<-worst).Microseconds())/1000, "ms/worst-enqueue")
	}
}
