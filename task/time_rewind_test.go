package task_test

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// lead is how far the wrong clock is ahead.
const lead = 30 * day

// rewindStep returns the next step of a rewind, in which every schedule ticks at multiples of a minute after start.
func rewindStep(m *task.Machine) *task.StepRewindTime {
	to, schedules := m.TimeRewind(2)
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
	same(d.t, "code of the rewind", d.do(&task.RewindTime{To: d.clock - lead})[0].Code, task.OK)
	same(d.t, "code of an entry with the old time", d.do(&task.Tick{})[0].Code, task.TimeRewinding)
	for d.clock -= lead; d.machine().RewindingTime(); steps++ {
		d.do(rewindStep(d.machine()))
	}
	same(d.t, "state time", d.machine().Now(), d.clock)
	d.checkInvariants()
	return steps
}

func (d *direct) get(id task.ID) task.Task {
	v, _ := d.machine().Task(id)
	return v
}

// running returns a task that has been leased.
func (d *direct) running(n task.NewTask) task.ID {
	id := d.add(n)
	d.do(&task.Lease{Session: d.session(n.Queue), Max: 1})
	return id
}

// TestRewindTimeKeepsDeadlines checks the deadlines of tasks that were written before and after the jump, by this version and by 0.3.0.
func TestRewindTimeKeepsDeadlines(t *testing.T) {
	for _, level := range []uint32{task.LevelSteps, task.LevelRewindTime} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			d := newDirect(t)
			d.clock += 123_457 // the state time has microseconds
			d.do(&task.RaiseFeatureLevel{Level: level})
			want := map[task.ID]task.Time{d.add(task.NewTask{Queue: "q", Delay: 60 * day}): d.clock + 60*day}
			d.clock += second
			now := d.clock
			d.clock += lead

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
			if level == task.LevelRewindTime { // earlier levels do not record enough for these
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
			same(t, "the grace period has ended", d.state(running) == task.Cancelled, level == task.LevelRewindTime)
		})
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
	same(t, "a request from before the jump may be forgotten", d.machine().MayHaveForgotten("other", start-hour), true)
	for _, wait := range []task.Duration{hour - 1, hour} {
		d.clock = start + wait
		same(t, "the unique key is free", d.do(unique)[0].Items[0].Code == task.OK, wait == hour)
		same(t, "the rate allows a task", len(d.do(lease)[0].Leased) == 1, wait == hour)
	}
	same(t, "the request is remembered", d.machine().HasResponse(request), true)
	d.clock = start + 29*day
	d.do(&task.Tick{})
	same(t, "the request is remembered after its time", d.machine().HasResponse(request), false)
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
			s, _ := d.machine().Schedule("s")
			d.clock = next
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
		runs, _ := d.machine().ScheduleRuns("s")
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
				g.check(t)
			}
			g.clock += jump
		}
		g.apply(t, terms[0], &task.RaiseFeatureLevel{Level: task.SupportedLevel})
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
		g.clock = steady.machine.Now() - by
		for apply(&task.RewindTime{To: g.clock}); steady.machine.RewindingTime(); {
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
			entry := task.AppendCommand(task.AppendHeader(nil, task.Header{}), c)
			_, got, err := task.ReadEntry(entry)
			same(t, "error", err, nil)
			same(t, "command", got[0], c)
			same(t, "it is a step", task.StepsRewindTime(entry), c == task.Command(step))
		}
	})
}
