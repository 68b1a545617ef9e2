package task_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// lead is how far the wrong clock is ahead.
const lead = 30 * day

// rewindStep returns the next step of a rewind, in which every schedule ticks at multiples of a minute after start.
func rewindStep(m *task.Machine) *task.StepRewindTime {
	to, schedules := m.View().TimeRewind(2)
	step := &task.StepRewindTime{}
	for _, s := range schedules {
		next := to + 60*second - (to-start)%(60*second)
		step.Ticks = append(step.Ticks, task.FirstTick{Schedule: s.Name, Next: next, Due: next})
	}
	return step
}

// rewind sets the time back by lead, and returns the number of steps.
func (d *direct) rewind() (steps int) {
	d.t.Helper()
	d.do(&task.RaiseFeatureLevel{Level: task.LevelRewindTime})
	return d.rewindTo(d.clock - lead)
}

// leap moves the clock forward, and reports the jump as a leader would.
func (g *group) leap(by task.Duration) {
	if g.clock += by; by > 0 && g.replicas[0].machine.View().FeatureLevel() >= task.LevelJumps {
		g.jump = g.clock
	}
}

func (d *direct) rewindTo(to task.Time) (steps int) {
	d.t.Helper()
	same(d.t, "code of the rewind", d.do(&task.RewindTime{To: to})[0].Code, task.OK)
	same(d.t, "code of an entry with the old time", d.do(&task.Tick{})[0].Code, task.TimeRewinding)
	for d.clock, d.jump = to, 0; d.view().RewindingTime(); steps++ {
		d.do(rewindStep(d.machine()))
	}
	same(d.t, "state time", d.view().Now(), d.clock)
	d.checkInvariants()
	return steps
}

func (d *direct) get(id task.ID) task.Task {
	v, _ := d.view().Task(id)
	return v
}

// running returns a task that has been leased.
func (d *direct) running(n task.NewTask) task.ID {
	id := d.add(n)
	d.do(&task.Lease{Session: d.session(n.Queue), Max: 1})
	return id
}

// TestRewindTimeKeepsDeadlines checks the deadlines of tasks that were written before and after the jump, at each feature level.
func TestRewindTimeKeepsDeadlines(t *testing.T) {
	for _, level := range []uint32{task.LevelSteps, task.LevelRewindTime, task.LevelJumps} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			d := newDirect(t)
			d.clock += 123_457 // the state time has microseconds
			d.do(&task.RaiseFeatureLevel{Level: level})
			want := map[task.ID]task.Time{d.add(task.NewTask{Queue: "q", Delay: 60 * day}): d.clock + 60*day}
			d.clock += second
			now := d.clock
			d.leap(lead)

			delayed := d.add(task.NewTask{Queue: "q", Delay: hour, TTL: hour})
			absolute := d.add(task.NewTask{Queue: "q", RunAt: start + 40*day, TTL: hour})
			want[delayed], want[absolute] = now+hour, start+40*day
			failed := d.running(task.NewTask{Queue: "failed", RunAt: start + day})
			d.end(failed, task.OutcomeFail, 2*hour)
			want[failed] = now + 2*hour
			sleeping := d.running(task.NewTask{Queue: "sleeping"})
			sleep := task.JournalWrite{ID: sleeping, Token: d.get(sleeping).Token, Kind: task.EntrySleep, Name: "z", Duration: 3 * hour}
			d.do(&task.WriteJournal{Writes: []task.JournalWrite{sleep}})
			d.end(sleeping, task.OutcomeSuspend, 0)
			want[sleeping] = now + 3*hour
			running := d.running(task.NewTask{Queue: "running", Timeout: 4 * hour})
			if level >= task.LevelRewindTime { // earlier levels do not record enough for these
				want[d.add(task.NewTask{Queue: "q", Delay: hour + 1})] = now + hour + 1
				want[d.add(task.NewTask{Queue: "q", RunAt: d.clock + hour})] = d.clock + hour
				moved := d.add(task.NewTask{Queue: "q", RunAt: start + 40*day})
				d.do(&task.Reschedule{ID: moved, Delay: 5 * hour, Priority: task.KeepPriority})
				want[moved] = now + 5*hour
				until := d.running(task.NewTask{Queue: "until"})
				sleep = task.JournalWrite{ID: until, Token: d.get(until).Token, Kind: task.EntrySleep, Name: "z", Until: start + 40*day + 1}
				d.do(&task.WriteJournal{Writes: []task.JournalWrite{sleep}})
				d.end(until, task.OutcomeSuspend, 0)
				want[until] = start + 40*day + 1
				d.do(&task.Cancel{IDs: []task.ID{running}, Grace: 2 * hour})
			}

			d.clock += 60 * second
			d.reload()
			d.rewind()
			d.reload()
			for id, at := range want {
				same(t, fmt.Sprint("run time of task ", id), d.get(id).RunAt, at)
			}
			same(t, "enqueue time", d.get(delayed).EnqueuedAt, now)
			same(t, "expiry after a delay", d.get(delayed).ExpiresAt, now+2*hour)
			same(t, "expiry after an absolute time", d.get(absolute).ExpiresAt, start+40*day+hour)
			same(t, "deadline of an attempt", d.get(running).Deadline, now+4*hour)
			same(t, "time of an error", d.get(failed).Errors[0].At, now)
			d.clock = now + 3*hour
			d.do(&task.Tick{})
			same(t, "state after the sleep", d.state(sleeping), task.Pending)
			same(t, "the grace period has ended", d.state(running) == task.Cancelled, level >= task.LevelRewindTime)
		})
	}
}

// waiter creates a task in queue q. The function that it returns makes the task wait for delay or, if that is 0, until at.
type waiter func(d *direct, q string) func(delay task.Duration, at task.Time) task.ID

// afterOutcome is the waiter for a running task. If how is OutcomeSuspend, the task sleeps.
func afterOutcome(how task.OutcomeKind) waiter {
	return func(d *direct, q string) func(task.Duration, task.Time) task.ID {
		id := d.running(task.NewTask{Queue: q})
		return func(delay task.Duration, at task.Time) task.ID {
			if how == task.OutcomeSuspend {
				sleep := task.JournalWrite{ID: id, Token: d.get(id).Token, Kind: task.EntrySleep, Name: "z", Duration: delay, Until: at}
				d.do(&task.WriteJournal{Writes: []task.JournalWrite{sleep}})
			}
			d.end(id, how, delay)
			return id
		}
	}
}

func enqueued(d *direct, q string) func(task.Duration, task.Time) task.ID {
	return func(delay task.Duration, at task.Time) task.ID {
		return d.add(task.NewTask{Queue: q, Delay: delay, RunAt: at})
	}
}

func rescheduled(before waiter) waiter {
	return func(d *direct, q string) func(task.Duration, task.Time) task.ID {
		id := before(d, q)(1000*day, 0)
		return func(delay task.Duration, at task.Time) task.ID {
			d.do(&task.Reschedule{ID: id, Delay: delay, RunAt: at, Priority: task.KeepPriority})
			return id
		}
	}
}

func debounced(maxWait task.Duration) waiter {
	return func(d *direct, q string) func(task.Duration, task.Time) task.ID {
		n := task.NewTask{Queue: q, UniqueKey: "k", UniqueMode: task.UniqueDebounce, Delay: hour, MaxWait: maxWait}
		id := d.add(n)
		return func(delay task.Duration, at task.Time) task.ID {
			n.Delay, n.RunAt = delay, at
			d.do(&task.Enqueue{Tasks: []task.NewTask{n}})
			return id
		}
	}
}

func imported(sleeping bool) waiter {
	return func(d *direct, q string) func(task.Duration, task.Time) task.ID {
		return func(_ task.Duration, at task.Time) task.ID {
			id, imports := d.view().ImportMark()
			v := task.ImportedTask{ID: id, NewTask: task.NewTask{Queue: q, RunAt: at}, State: task.Scheduled}
			if sleeping {
				v.State = task.Pending
				v.Steps = []task.JournalEntry{{Kind: task.EntrySleep, State: task.EntryPending, Name: "z", StartedAt: d.clock, Deadline: at}}
			}
			if d.do(&task.ImportTasks{Tasks: []task.ImportedTask{v}, Next: id, Imports: imports}); sleeping {
				d.do(&task.Lease{Session: d.session(q), Max: 1})
				d.end(id, task.OutcomeSuspend, 0)
			}
			return id
		}
	}
}

// ticked is the waiter for a schedule's task.
func ticked(d *direct, q string) func(task.Duration, task.Time) task.ID {
	return func(delay task.Duration, _ task.Time) task.ID {
		at := d.clock - d.clock%second
		d.do(&task.PutSchedule{
			Name: q, Spec: task.ScheduleSpec{Expression: "@every 60s"}, Policy: task.SchedulePolicy{Grace: hour},
			Template: task.NewTask{Queue: q, Delay: delay}, Next: at, Due: at,
		})
		s, _ := d.view().Schedule(q)
		tick := task.ScheduleTick{Schedule: q, Revision: s.Revision, Nominal: at, Next: at + hour, Due: at + hour}
		return d.do(&task.FireSchedules{Ticks: []task.ScheduleTick{tick}})[0].Items[0].ID
	}
}

// TestRewindTimeMakesNothingEarly sets run times in every way, between jumps, downtime, upgrades and rewinds, and compares them with the
// real time. No run time may be early, and after a single recorded jump they must be exact.
func TestRewindTimeMakesNothingEarly(t *testing.T) {
	const far = 400 * day // longer than any history
	ways := []struct {
		name string
		waiter
		onlyDelay, onlyAt, inexact bool
		level                      uint32
		maxWait                    task.Duration
	}{
		{name: "enqueued", waiter: enqueued},
		{name: "rescheduled", waiter: rescheduled(enqueued)},
		{name: "snoozed", waiter: afterOutcome(task.OutcomeSnooze), onlyDelay: true},
		{name: "retried", waiter: afterOutcome(task.OutcomeFail), onlyDelay: true},
		{name: "rescheduled-retry", waiter: rescheduled(afterOutcome(task.OutcomeFail))},
		{name: "debounced", waiter: debounced(0)},
		{name: "debounced-to-limit", waiter: debounced(far), onlyDelay: true, maxWait: far},
		{name: "sleeping", waiter: afterOutcome(task.OutcomeSuspend), level: task.LevelStepRules},
		{name: "rescheduled-sleep", waiter: rescheduled(afterOutcome(task.OutcomeSuspend)), level: task.LevelStepRules, inexact: true},
		{name: "imported", waiter: imported(false), onlyAt: true},
		{name: "imported-sleep", waiter: imported(true), onlyAt: true, level: task.LevelJumps},
		{name: "ticked", waiter: ticked, onlyDelay: true},
	}
	for seed := range uint64(100) {
		random, d, now, exact := rand.New(rand.NewPCG(seed, 0)), newDirect(t), start, seed%2 == 0
		span := func() task.Duration {
			return []task.Duration{second, hour, day, 5 * day}[random.IntN(4)] + random.Int64N(2)*random.Int64N(second)
		}
		upgrade := &task.RaiseFeatureLevel{Level: task.LevelJumps}
		if d.do(&task.RaiseFeatureLevel{Level: task.LevelSteps + random.Uint32N(3)}); exact {
			d.do(upgrade)
		}
		var later, checks []func()
		for i := range 40 {
			passed := span()
			now, d.clock = now+passed, d.clock+passed
			switch event := random.IntN(12); {
			case i%20 == 7, !exact && event == 0:
				d.leap(6 * span())
			case !exact && event == 1: // the state time loses some of its lead
				now += (d.clock - now) / 2
			case event == 2:
				d.do(upgrade)
			}
			if w, created := ways[random.IntN(len(ways))], now; d.view().FeatureLevel() >= w.level {
				wait := w.waiter(d, fmt.Sprint(w.name, i))
				later = append(later, func() {
					delay, at := far+span(), task.Time(0)
					want := now + delay
					if w.maxWait != 0 {
						want = created + w.maxWait
					} else if w.onlyAt || !w.onlyDelay && random.IntN(2) == 0 {
						delay, at = 0, want
					}
					id := wait(delay, at)
					checks = append(checks, func() {
						if late := d.get(id).RunAt - want; late < 0 || late > 0 && (at != 0 || exact && !w.inexact) {
							t.Fatalf("seed %d: task %s%d is late by %d µs", seed, w.name, i, late)
						}
					})
				})
			}
			for ; len(later) > 0 && random.IntN(2) == 0; later = later[1:] {
				later[0]()
			}
			if i%20 == 19 {
				d.do(upgrade)
				d.reload()
				d.jump = 0 // a new leader knows only what the state has recorded
				d.rewindTo(now)
				for _, check := range checks {
					check()
				}
			}
		}
	}
}

// TestRewindTimeKeepsDurations checks that windows, rate limits, request IDs and history end neither early nor a month late.
func TestRewindTimeKeepsDurations(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	d.clock += lead
	unique := &task.Enqueue{Tasks: []task.NewTask{{Queue: "q", UniqueKey: "k", UniqueWindow: hour}}}
	request := &task.Request{ID: "r", Command: unique}
	id := d.do(request)[0].Items[0].ID
	d.do(&task.Cancel{IDs: []task.ID{id}})
	settings := task.QueueSettings{Rate: task.Rate{Tasks: 1, Per: hour}, KeyRate: task.Rate{Tasks: 1, Per: hour}}
	d.do(&task.SetQueue{Queue: "slow", Fields: task.FieldRate | task.FieldKeyRate, Settings: settings})
	d.enqueue(2, task.NewTask{Queue: "slow", FairKey: "f"})
	lease := &task.Lease{Session: d.session("slow"), Max: 2}
	d.do(lease)

	d.rewind()
	same(t, "finish time in the history", d.get(id).FinishedAt, start)
	same(t, "a request from before the jump may be forgotten", d.view().MayHaveForgotten("other", start-hour), true)
	for _, wait := range []task.Duration{hour - 1, hour} {
		d.clock = start + wait
		same(t, "the unique key is free", d.do(unique)[0].Items[0].Code == task.OK, wait == hour)
		same(t, "the rate allows a task", len(d.do(lease)[0].Leased) == 1, wait == hour)
	}
	same(t, "the request is remembered", d.view().HasResponse(request), true)
	d.clock = start + 29*day
	d.do(&task.Tick{})
	same(t, "the request is remembered after its time", d.view().HasResponse(request), false)
	same(t, "bytes of history after its retention", d.queue("q").History.Bytes, uint64(0))
}

// TestRewindTimeRepeatsNoTick lets a schedule run ahead for more ticks than its ledger may hold.
func TestRewindTimeRepeatsNoTick(t *testing.T) {
	const minute, early = 60 * second, 40
	for _, ledger := range []uint32{1, 100} {
		d := newDirect(t)
		d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
		d.put(task.SchedulePolicy{Overlap: task.OverlapAllow, Ledger: ledger}, task.NewTask{Queue: "q"})
		jumpTo := func(next task.Time) {
			s, _ := d.view().Schedule("s")
			d.leap(next - d.clock)
			missed := task.ScheduleTick{
				Schedule: "s", Revision: s.Revision, Nominal: s.Next, Next: next, Due: next, Missed: 1, Last: next - 2*minute,
			}
			d.do(&task.FireSchedules{Ticks: []task.ScheduleTick{missed}})
		}
		jumpTo(start + lead)
		for range early {
			d.do(&task.Cancel{IDs: []task.ID{d.fire().ID}})
		}
		d.rewind()
		d.reload()
		runs, _ := d.view().ScheduleRuns("s")
		same(t, "end of the last run", runs[len(runs)-1].Ended, d.clock)
		d.fire()
		same(t, "first tick after the rewind", []any{d.ledger()[0].Nominal, d.ledger()[0].Outcome}, []any{start + early*minute, task.TickFired})

		jumpTo(start + lead - minute)
		for i := -1; i <= early; i++ {
			d.fire()
			same(t, fmt.Sprintf("ledger of %d: tick %d is skipped", ledger, i), d.ledger()[0].Code == task.TickRanEarly, i >= 0 && i < early)
		}
	}
}

func TestRewindTimeIsBounded(t *testing.T) {
	const tasks, perStep = 20_000, 4096
	d := newDirect(t)
	same(t, "code below the feature level", d.do(&task.RewindTime{To: 1})[0].Code, task.Invalid)
	d.clock += lead
	d.enqueue(tasks, task.NewTask{Queue: "q", Delay: hour})
	same(t, "steps", d.rewind(), tasks/perStep+1)
	same(t, "code of a second rewind", d.do(&task.RewindTime{To: d.clock})[0].Code, task.WrongState)
	same(t, "code of a late step", d.do(&task.StepRewindTime{})[0].Code, task.WrongState)
}

// TestRewindTimeOnAnyState rewinds random states in tiny steps, while one replica checkpoints and restarts. The replicas must stay equal
// and sound, also under the commands that follow.
func TestRewindTimeOnAnyState(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		g.begin(t)
		by := rapid.SampledFrom([]task.Duration{second, 50 * second, 2 * hour, lead}).Draw(t, "by")
		for _, jump := range []task.Duration{by, 0} {
			for range rapid.IntRange(0, 25).Draw(t, "entries") {
				g.entry(t)
			}
			g.check(t) // TestModel checks after every entry
			g.leap(jump)
		}
		g.apply(t, terms[0], &task.RaiseFeatureLevel{Level: rapid.Uint32Range(task.LevelRewindTime, task.SupportedLevel).Draw(t, "level")})
		steady, restarting := g.replicas[0], g.replicas[1]
		same(t, "checkpoint", restarting.checkpoint(), nil)
		steady.tighten()
		restarting.tighten()
		apply := func(c task.Command) {
			_, entry := g.encode([]task.Command{c})
			want, _, err := steady.apply(terms[0], entry)
			same(t, "error", err, nil)
			got, _, _ := restarting.apply(terms[0], entry)
			same(t, "items of "+show([]task.Command{c}), got[0].Items, want[0].Items)
			for range rapid.IntRange(0, 5).Draw(t, "checkpoint steps") {
				same(t, "checkpoint", restarting.checkpointStep(50, 0), nil)
			}
			if rapid.IntRange(0, 5).Draw(t, "restart") == 5 {
				same(t, "restart", restarting.restart(), nil)
			}
			if got, want := strings.Join(restarting.machine.Parts(), "\n"), strings.Join(steady.machine.Parts(), "\n"); got != want {
				t.Fatalf("the states differ after %s: %s", show([]task.Command{c}), firstDifference(got, want))
			}
			same(t, "hash", restarting.machine.Hash(), steady.machine.Hash())
		}
		g.clock, g.jump = steady.machine.View().Now()-by, 0
		for apply(&task.RewindTime{To: g.clock}); steady.machine.View().RewindingTime(); {
			apply(rewindStep(steady.machine))
		}
		for range 12 {
			same(t, "problems", append(steady.machine.Check(5), restarting.machine.Check(5)...), []task.Problem(nil))
			apply(random{t, g.model}.command(true))
			g.clock += rapid.SampledFrom([]task.Duration{0, second, 40 * second, hour, day, lead}).Draw(t, "pause")
			apply(&task.Tick{})
		}
		same(t, "checkpoint", restarting.checkpoint(), nil)
		same(t, "records on disk", restarting.disk.stored(), restarting.machine.Stored())
	})
}

func TestRewindTimeCommandsRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		step := &task.StepRewindTime{Ticks: rapid.SliceOf(rapid.Make[task.FirstTick]()).Draw(t, "ticks")}
		for _, c := range []task.Command{&task.RewindTime{To: rapid.Int64().Draw(t, "to")}, step} {
			h := rapid.Make[task.Header]().Draw(t, "header")
			entry := task.AppendCommand(task.AppendHeader(nil, h), c)
			header, got, err := task.ReadEntry(entry)
			same(t, "error", err, nil)
			same(t, "header", header, h)
			same(t, "command", got[0], c)
			same(t, "it is a step", task.StepsRewindTime(entry), c == task.Command(step))
		}
	})
}
