package task_test

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// deploy has a schedule "s" with one run of the kind "old", which no worker has leased.
type deploy struct {
	*direct
	run task.ID
}

func (d *deploy) worker(queue string, kinds ...string) uint64 {
	return uint64(d.do(&task.OpenSession{Queues: []task.QueueWeight{{Queue: queue, Weight: 1}}, Kinds: kinds})[0].Items[0].ID)
}

// start leases the run to a new worker of its kind.
func (d *deploy) start() (session uint64) {
	session = d.worker("q", "old")
	same(d.t, "leased tasks", len(d.do(&task.Lease{Session: session, Max: 1})[0].Leased), 1)
	return session
}

// attempt starts the run and reports an outcome. The worker stays.
func (d *deploy) attempt(o task.Outcome) (session uint64) {
	session = d.start()
	o.ID, o.Token = d.run, d.get(d.run).Token
	d.do(&task.Finish{Outcomes: []task.Outcome{o}})
	return session
}

func (d *deploy) unreached(delay task.Duration) {
	d.attempt(task.Outcome{Kind: task.OutcomeSnooze, Delay: delay, Data: []byte("no such argument")})
}

func (d *deploy) stop(session uint64) { d.do(&task.CloseSession{Session: session}) }

func TestTickReplacesOnlyAnOutdatedRunThatCannotRun(t *testing.T) {
	old := task.NewTask{Queue: "q", Kind: "old", Payload: []byte("{{nominal_time}} a"), UniqueKey: "k"}
	renamed, changed, relabelled := old, old, old
	renamed.Kind, changed.Payload, relabelled.Labels = "new", []byte("{{nominal_time}} b"), []task.Label{{Key: "release", Value: "2"}}
	newWorker := func(d *deploy) { d.worker("q", "new") }
	unreached := func(d *deploy) { d.unreached(hour) }
	tests := []struct {
		name     string
		level    uint32 // 0 is levelResume
		overlap  task.OverlapPolicy
		to       task.NewTask
		then     func(*deploy)
		replaced bool
	}{
		{name: "renamed", to: renamed, then: newWorker, replaced: true},
		{name: "renamed, and a worker serves a pattern", to: renamed, then: func(d *deploy) { d.worker("*", "new") }, replaced: true},
		{name: "renamed, and only other kinds are taken", to: renamed, then: func(d *deploy) { d.worker("q", "other") }, replaced: true},
		{name: "renamed after it had started", to: renamed, then: func(d *deploy) { d.stop(d.start()); newWorker(d) }, replaced: true},
		{name: "renamed during a backoff", to: renamed, replaced: true, then: func(d *deploy) {
			d.stop(d.attempt(task.Outcome{Kind: task.OutcomeFail, Delay: hour}))
			newWorker(d)
		}},
		{name: "renamed after an unstarted release", level: task.LevelUnstarted, to: renamed, replaced: true, then: func(d *deploy) {
			d.stop(d.attempt(task.Outcome{Kind: task.OutcomeUnstarted}))
			d.worker("q", "other")
		}},
		{name: "unreached before an unstarted release", level: task.LevelUnstarted, to: changed, replaced: true, then: func(d *deploy) {
			d.unreached(0)
			d.attempt(task.Outcome{Kind: task.OutcomeUnstarted})
		}},
		{name: "changed and unreached", to: changed, then: unreached, replaced: true},
		{name: "changed, unreached and pending", to: changed, then: func(d *deploy) { d.unreached(0) }, replaced: true},

		{name: "renamed at level 9", level: 9, to: renamed, then: newWorker},
		{name: "unreached at level 9", level: 9, to: changed, then: unreached},
		{name: "queue-one", overlap: task.OverlapQueueOne, to: renamed, then: newWorker},
		{name: "the queue has no workers", to: renamed, then: func(d *deploy) { d.worker("other", "new") }},
		{name: "a worker takes the old kind", to: renamed, then: func(d *deploy) { newWorker(d); d.worker("q", "new", "old") }},
		{name: "a worker takes every kind", to: renamed, then: func(d *deploy) { newWorker(d); d.worker("q") }},
		{name: "the same form has no worker", to: relabelled, then: newWorker},
		{name: "the same form is unreached", to: relabelled, then: unreached},
		{name: "the handler has snoozed", to: changed, then: func(d *deploy) { d.attempt(task.Outcome{Kind: task.OutcomeSnooze, Delay: hour}) }},
		{name: "an operator has corrected the payload", to: old, then: func(d *deploy) {
			d.put(task.SchedulePolicy{}, old)
			d.do(&task.Cancel{IDs: []task.ID{d.run}})
			d.run = d.fire().ID
			d.do(&task.Correct{ID: d.run, Priority: task.KeepPriority, Payload: []byte("by hand"), SetPayload: true})
			same(d.t, "length of the payload", d.get(d.run).PayloadLen, len("by hand"))
			unreached(d)
		}},
		{name: "running", to: changed, then: func(d *deploy) { d.unreached(0); d.start() }},
		{name: "released", to: changed, then: func(d *deploy) { d.attempt(task.Outcome{Kind: task.OutcomeRelease}) }},
		{name: "interrupted, before the new workers", to: renamed, then: func(d *deploy) { d.stop(d.start()) }},
		{name: "interrupted, beside another program", to: changed, then: func(d *deploy) { d.stop(d.start()); d.worker("q", "other") }},
		{name: "interrupted after it was unreached", to: changed, then: func(d *deploy) { d.unreached(0); d.stop(d.start()) }},
		{name: "a recorded step", to: renamed, then: func(d *deploy) {
			session, write := d.start(), stepWrite("a", "")
			write.ID, write.Token = d.run, d.get(d.run).Token
			d.do(&task.WriteJournal{Writes: []task.JournalWrite{write}})
			d.stop(session)
			newWorker(d)
		}},
		{name: "an unrecorded step", to: renamed, then: func(d *deploy) {
			d.stop(d.attempt(task.Outcome{Kind: task.OutcomeRelease, UsedSteps: true}))
			newWorker(d)
		}},
		{name: "the new task would be refused", to: renamed, then: func(d *deploy) {
			newWorker(d)
			d.do(&task.SetQueueMode{Queue: "q", Mode: task.QueueDraining})
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			d, policy := &deploy{direct: newDirect(t)}, task.SchedulePolicy{Overlap: tt.overlap}
			d.do(&task.RaiseFeatureLevel{Level: cmp.Or(tt.level, levelResume)})
			d.put(policy, old)
			d.run = d.fire().ID
			d.put(policy, tt.to)
			tt.then(d)
			d.reload()
			item := d.fire()
			d.checkInvariants()
			d.reload()
			s, _ := d.view().Schedule("s")
			if !tt.replaced {
				same(t, "unfinished runs", s.Live, []task.ID{d.run})
				return
			}
			same(t, "unfinished runs", s.Live, []task.ID{item.ID})
			runs, _ := d.view().ScheduleRuns("s")
			same(t, "the old run", []any{runs[0].ID, runs[0].Superseded}, []any{d.run, true})
			e := d.ledger()[0]
			same(t, "the ledger", []any{e.Outcome, e.Code, e.Task}, []any{task.TickFired, task.ScheduleOverlap, item.ID})
		})
	}
}

func TestTriggerReplacesOnlyARunWhoseKindNoWorkerTakes(t *testing.T) {
	for _, tt := range []struct {
		name  string
		level uint32
		takes string // the kind of the worker that remains
		want  task.Code
	}{
		{"its kind is taken", levelTriggerKeepsRun, "old", task.ScheduleOverlap},
		{"its kind is taken, at level 10", levelResume, "old", task.OK},
		{"only the new kind is taken", levelTriggerKeepsRun, "new", task.OK},
		{"its workers restart beside another program", levelTriggerKeepsRun, "other", task.ScheduleOverlap},
	} {
		t.Run(tt.name, func(t *testing.T) {
			d := &deploy{direct: newDirect(t)}
			d.do(&task.RaiseFeatureLevel{Level: tt.level})
			d.put(task.SchedulePolicy{}, task.NewTask{Queue: "q", Kind: "old"})
			d.run = d.fire().ID
			d.stop(d.attempt(task.Outcome{Kind: task.OutcomeSnooze, Delay: hour, Data: []byte("the endpoint is down")}))
			d.put(task.SchedulePolicy{}, task.NewTask{Queue: "q", Kind: "new"})
			d.worker("q", tt.takes)
			same(t, "the trigger", d.do(&task.TriggerSchedule{Name: "s"})[0].Items[0].Code, tt.want)
			if tt.want != task.OK {
				same(t, "the run", d.state(d.run), task.Scheduled)
				same(t, "the next tick", d.fire().Code, task.OK)
			}
		})
	}
}

// TestLocalDateIsNoChange has a run whose local date differs from its date in UTC.
func TestLocalDateIsNoChange(t *testing.T) {
	d, policy := &deploy{direct: newDirect(t)}, task.SchedulePolicy{ExpandAll: true}
	template := task.NewTask{Queue: "q", Kind: "old", Payload: []byte("{{nominal_date}}")}
	d.do(&task.RaiseFeatureLevel{Level: levelResume})
	d.put(policy, template)
	d.run = d.do(&task.TriggerSchedule{Name: "s", Offset: 12 * 60 * 60})[0].Items[0].ID
	d.unreached(hour)
	d.put(policy, template)
	same(t, "the tick", d.fire().Code, task.ScheduleOverlap)
}

// TestTickReplacesAllRunsOrNone has two runs from the policy allow.
func TestTickReplacesAllRunsOrNone(t *testing.T) {
	d := &deploy{direct: newDirect(t)}
	d.do(&task.RaiseFeatureLevel{Level: levelResume})
	d.put(task.SchedulePolicy{Overlap: task.OverlapAllow}, task.NewTask{Queue: "q", Kind: "old"})
	d.run = d.fire().ID
	other := d.fire().ID
	d.unreached(hour)
	session := d.start()
	d.put(task.SchedulePolicy{}, task.NewTask{Queue: "q", Kind: "old", Payload: []byte("new")})
	same(t, "the tick beside a running run", d.fire().Code, task.ScheduleOverlap)
	same(t, "states", []task.State{d.state(d.run), d.state(other)}, []task.State{task.Scheduled, task.Running})
	d.do(&task.Finish{Outcomes: []task.Outcome{{ID: other, Token: d.get(other).Token, Session: session, Kind: task.OutcomeSnooze, Data: []byte("down")}}})
	id := d.fire().ID
	s, _ := d.view().Schedule("s")
	same(t, "unfinished runs", s.Live, []task.ID{id})
}

func TestWorkflowReplacesATaskButIsNeverReplaced(t *testing.T) {
	d := &deploy{direct: newDirect(t)}
	d.do(&task.RaiseFeatureLevel{Level: levelResume})
	d.worker("q", "new")
	d.put(task.SchedulePolicy{}, task.NewTask{Queue: "q", Kind: "old"})
	d.fire()
	for i, want := range []task.Code{task.OK, task.ScheduleOverlap} {
		group := &task.TaskGroup{Kind: task.WorkflowGroup, Tasks: []task.NewTask{{Queue: "q", Kind: fmt.Sprint("release ", i)}}}
		d.do(&task.PutSchedule{Name: "s", Group: group, Next: d.clock + second})
		same(t, "the tick", d.fire().Code, want)
	}
}

// TestPausedScheduleReplacesNothing changes the policy of a queued tick to skip.
func TestPausedScheduleReplacesNothing(t *testing.T) {
	d := &deploy{direct: newDirect(t)}
	d.do(&task.RaiseFeatureLevel{Level: levelResume})
	d.worker("q", "new")
	d.put(task.SchedulePolicy{Overlap: task.OverlapQueueOne}, task.NewTask{Queue: "q", Kind: "old"})
	d.run = d.fire().ID
	d.fire()
	d.do(&task.SetSchedulePaused{Name: "s", Paused: true})
	d.put(task.SchedulePolicy{}, task.NewTask{Queue: "q", Kind: "new"})
	same(t, "state", d.state(d.run), task.Pending)
}
