package schedules

import (
	"fmt"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// The values of BackfillResult.history.
const (
	tickFired    = "fired"
	tickDue      = "due"
	tickNotFired = "not_fired"
	tickUnknown  = "unknown"
)

// A backfillPlan is what a schedule's history says about the ticks of a backfill. The backfill
// skips a tick that is still due, and one that has fired, unless all its runs are known to be dead
// or cancelled. It refuses a tick if such a run has done a part of its work, because a new run would
// repeat that part, and skipping the tick would hide that the rest is missing.
type backfillPlan struct {
	ticks      []plannedTick
	since      task.Time // no entry of a tick from this time on has been dropped
	trimmed    bool      // entries have been dropped
	ledgerNext uint64
}

// plannedTick is one tick of a backfillPlan.
type plannedTick struct {
	nominal  task.Time
	firstRun task.ID // the oldest task, workflow or batch in the ledger
	ranEarly bool    // before the cluster's time was set back, and the ledger has dropped that run
	due      bool    // the schedule has yet to process it
	hasRun   bool    // a run that is not known to have failed

	// partial is the newest failed run that may have done a part of its work, or nil.
	partial *task.LedgerEntry
}

// planBackfill reads the whole ledger of a schedule.
func planBackfill(v *raftfsm.View, s *task.Schedule, nominals []task.Time, now task.Time) (*backfillPlan, error) {
	entries, _ := v.ScheduleLedger(s.Name, 0, int(s.LedgerNext-s.LedgerFirst))
	plan := &backfillPlan{
		ticks:      make([]plannedTick, len(nominals)),
		since:      s.CreatedAt,
		trimmed:    s.LedgerFirst > 1,
		ledgerNext: s.LedgerNext,
	}
	if plan.trimmed {
		plan.since = oldestRegularTick(entries, now)
	}

	byNominal := make(map[task.Time]*plannedTick, len(nominals))
	for i, nominal := range nominals {
		due := (s.Queued != 0 && nominal == s.Queued) || (s.Next != 0 && nominal >= s.Next)
		plan.ticks[i] = plannedTick{nominal: nominal, due: due}
		byNominal[nominal] = &plan.ticks[i]
	}
	for _, entry := range entries { // newest first
		tick := byNominal[entry.Nominal]
		switch {
		case tick == nil:
		case entry.Outcome == task.TickFired:
			if err := tick.addRun(v, s.Name, &entry); err != nil {
				return nil, err
			}
		case entry.Code == task.TickRanEarly:
			tick.ranEarly = plan.trimmed
		}
	}
	return plan, nil
}

// addRun adds a run that is older than those that the tick already has.
func (t *plannedTick) addRun(v *raftfsm.View, schedule string, fired *task.LedgerEntry) error {
	t.firstRun = fired.Task
	t.ranEarly = false

	failed, err := runHasFailed(v, schedule, fired)
	t.hasRun = t.hasRun || !failed
	if err != nil || t.hasRun || t.partial != nil {
		return err
	}

	hasWork, err := mayHaveDoneWork(v, fired)
	if hasWork {
		t.partial = fired
	}
	return err
}

// oldestRegularTick returns the time from which a trimmed ledger has every tick. Backfills are out
// of order, so only a regular tick shows how far back the ledger reaches.
func oldestRegularTick(newestFirst []task.LedgerEntry, now task.Time) task.Time {
	const oneSecond = task.Duration(time.Second / time.Microsecond)
	since := now
	for _, e := range newestFirst {
		switch {
		case e.Origin != task.FromTick:
		case e.Outcome == task.TickFired: // if it waited, the ticks of that wait were recorded before it
			since = e.Nominal + e.Late - e.Late%oneSecond
		default:
			since = e.Nominal
		}
	}
	return since
}

// runHasFailed reports whether the run of a fired tick is known to be dead or cancelled.
func runHasFailed(v *raftfsm.View, schedule string, fired *task.LedgerEntry) (bool, error) {
	if fired.Group == task.NoGroup {
		state, err := v.StateOf(fired.Task)
		if err != nil || state != task.None {
			return state == task.DeadLetter || state == task.Cancelled, err
		}
	}
	return v.RunHasFailed(schedule, fired.Task, fired.Group), nil
}

// mayHaveDoneWork reports whether a failed run has completed a task or a step, or whether one of its
// cancelled tasks was retried as a copy. A workflow or batch that is no longer kept may have.
func mayHaveDoneWork(v *raftfsm.View, fired *task.LedgerEntry) (bool, error) {
	if fired.Group == task.NoGroup { // its copy is a run of its own
		t, err := v.PeekTask(fired.Task)
		return v.HasDoneWork(&t), err
	}

	progress, kept := v.GroupProgress(fired.Task, fired.Group)
	if !kept || progress.HasWork {
		return true, nil
	}
	for i := range task.ID(progress.Count) {
		if len(v.SharedResponse(node.CopyRequestID(progress.First+i))) > 0 {
			return true, nil
		}
	}
	return false, nil
}

// guard returns the decisions for the command.
func (p *backfillPlan) guard() *task.BackfillGuard {
	guard := &task.BackfillGuard{LedgerNext: p.ledgerNext, Skip: make([]bool, len(p.ticks))}
	for i, tick := range p.ticks {
		guard.Skip[i] = tick.isSkipped() || tick.partial != nil
	}
	return guard
}

func (t *plannedTick) isSkipped() bool { return t.hasRun || t.due || t.ranEarly }

// refusal returns an error if the tick is neither skipped nor may fire.
func (t *plannedTick) refusal() error {
	if t.partial == nil || t.isSkipped() {
		return nil
	}

	id := t.partial.Task
	run := t.partial.Group.Noun()
	retry := "rowlock task retry " + id.String()
	if t.partial.Group != task.NoGroup {
		where := fmt.Sprintf("%s_id == %q", run, id)
		retry = "rowlock dlq retry --where " + advice.ShellWord(where) + ", and its cancelled tasks by ID"
	}
	return fault.New(codes.FailedPrecondition, "partly_completed",
		"this tick's %s %s did not complete, but a part of its work may be done: to finish it, retry it with %s; "+
			"to repeat all of it, backfill the tick with rerun (--rerun)", run, id, retry)
}

// history returns what was known of a tick before the request. made is the run that the request
// has created for it, which the ledger already has if the request is a retry.
func (p *backfillPlan) history(tick plannedTick, made task.ID) string {
	switch {
	case tick.ranEarly, tick.firstRun != 0 && (made == 0 || tick.firstRun < made):
		return tickFired
	case tick.due:
		return tickDue
	case tick.nominal < p.since:
		return tickUnknown
	}
	return tickNotFired
}

// check returns an error if the backfill could repeat a run.
func (p *backfillPlan) check() error {
	for _, tick := range p.ticks {
		if p.trimmed && p.history(tick, 0) == tickUnknown {
			return fault.New(codes.FailedPrecondition, "history_trimmed",
				"the tick %s may have fired, because the schedule's history only goes back to %s: "+
					"start the range there, or set rerun (--rerun) to fire every tick in it",
				message.FormatTime(tick.nominal), message.FormatTime(p.since))
		}
	}
	return nil
}
