package diagnosis

import (
	"cmp"
	"slices"

	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const (
	// A run is slow if it takes more than slowFactor times the usual duration, and at least
	// usualWait longer.
	slowFactor = 3
	// minUsualRuns is the number of successful runs that establish a usual duration.
	minUsualRuns = 3
	// ledgerPage is how many ledger entries are decoded at once.
	ledgerPage = 32
)

// period is a run, or a series of ticks that created none.
type period struct {
	task.Run               // for a series, only Nominal is set, to its latest tick; State is None if a run is open or its end is unknown
	open     bool          // the run is unfinished
	tasks    task.RunTasks // of an open run

	lost   uint32           // ticks in a series
	latest task.LedgerEntry // the last entry of a series
	// loss is the last entry of a series whose ticks were meant to run, and firstLoss is the first
	// such tick, or 0 if there is none.
	loss      task.LedgerEntry
	firstLoss task.Time
}

// prepend adds an earlier entry to a series.
func (p *period) prepend(e *task.LedgerEntry) {
	p.lost += max(e.Missed, 1)
	if !isLoss(e) {
		return
	}
	if p.firstLoss == 0 {
		p.loss = *e
	}
	p.firstLoss = e.Nominal
}

func (p *period) hasEnded() bool { return p.ID != 0 && !p.open }

// pastRuns is what is known of a schedule's recent past.
type pastRuns struct {
	periods []period   // newest first; at most task.KeptRuns
	ended   []task.Run // the recorded runs, and the other ended runs in periods
	// oldest is the oldest open run and outcome is the newest ended run that was not cancelled.
	// Their IDs are 0 if there is none. Either may be older than all periods.
	oldest, outcome period
	success         task.Run
	usual           task.Duration // 0 if it is unknown
}

// runReader looks up the runs of one schedule.
type runReader struct {
	*Examiner
	of       *task.Schedule
	recorded []task.Run
	trimmed  bool // an unrecorded run has left the history, so older ones have too
}

// past merges a schedule's ledger, which has the ticks, with its recorded and open runs, which may
// be older than the ledger.
func (e *Examiner) past(s *task.Schedule) *pastRuns {
	p := &pastRuns{}
	r := runReader{Examiner: e, of: s}
	r.recorded, p.success = e.View.ScheduleRuns(s.Name)

	for i := range r.recorded {
		r.recorded[i].State = e.currentState(&r.recorded[i])
	}
	if e.currentState(&p.success) != task.Completed {
		p.success = task.Run{}
	}

	p.periods = r.olderRuns(r.ledgerPeriods())
	if len(s.Live) > 0 {
		p.oldest = r.run(task.Run{ID: s.Live[0]})
	}
	p.ended = r.recorded
	for i := range p.periods {
		if x := &p.periods[i]; x.hasEnded() && !slices.ContainsFunc(r.recorded, func(run task.Run) bool { return run.ID == x.ID }) {
			p.ended = append(p.ended, x.Run)
		}
	}
	var took []task.Duration
	for _, run := range p.ended {
		if run.State != task.Cancelled && run.ID > p.outcome.ID {
			p.outcome.Run = run
		}
		if run.State == task.Completed {
			took = append(took, run.Ended-run.Created)
			if run.ID > p.success.ID {
				p.success = run
			}
		}
	}
	slices.Sort(took)
	if len(took) >= minUsualRuns {
		p.usual = max(took[len(took)/2], 1)
	}
	return p
}

// FailedRuns returns a schedule's recent runs that have a dead letter, oldest first.
func (e *Examiner) FailedRuns(s *task.Schedule) (failed []*pb.FailedRun) {
	p := e.past(s)
	runs := slices.DeleteFunc(p.ended, func(run task.Run) bool { return run.State != task.DeadLetter })
	for i := range p.periods {
		if p.periods[i].open { // the other tasks of a workflow or batch may continue
			runs = append(runs, p.periods[i].Run)
		}
	}
	slices.SortFunc(runs, func(a, b task.Run) int { return cmp.Compare(a.ID, b.ID) })
	for _, run := range runs {
		if dead := e.View.RunTasks(run.ID, run.Group).Dead; dead != 0 {
			out := &pb.FailedRun{NominalAt: message.Timestamp(run.Nominal), TaskId: dead.String()}
			*message.IDField(run.Group, &out.TaskId, &out.WorkflowId, &out.BatchId) = run.ID.String()
			failed = append(failed, out)
		}
	}
	return failed
}

// ledgerPeriods returns the newest periods in the ledger. A refused trigger is not a lost tick, and
// a queued tick has a later entry.
func (r *runReader) ledgerPeriods() []period {
	periods := make([]period, 0, min(task.KeptRuns, r.of.LedgerNext))
	for before := uint64(0); ; {
		entries, _ := r.View.ScheduleLedger(r.of.Name, before, ledgerPage)
		for _, e := range entries {
			before = e.Sequence
			fired := e.Outcome == task.TickFired
			n := len(periods)
			switch {
			case e.Origin.IsLate(), e.Outcome == task.TickQueued, !fired && e.Origin == task.FromTrigger:
			case !fired && r.rewound(&e, periods):
			case !fired && n > 0 && periods[n-1].lost > 0 && periods[n-1].latest.Outcome == e.Outcome:
				periods[n-1].prepend(&e)
			case n == task.KeptRuns:
				return periods
			case fired:
				periods = append(periods, r.run(task.Run{ID: e.Task, Group: e.Group, Nominal: e.Nominal}))
			default:
				periods = append(periods, period{Run: task.Run{Nominal: max(e.Nominal, e.Last)}, latest: e})
				periods[n].prepend(&e)
			}
		}
		if len(entries) < ledgerPage {
			return periods
		}
	}
}

// rewound reports whether the cluster's time was set back to before a lost tick: the tick is still
// to come, or has run since. For a range of missed ticks, the first tick decides.
func (r *runReader) rewound(e *task.LedgerEntry, newer []period) bool {
	if e.Outcome == task.TickMissed && (e.Nominal == r.of.Next || slices.ContainsFunc(newer, func(p period) bool { return p.Nominal == e.Nominal })) {
		return true
	}
	return e.Nominal > r.now
}

// olderRuns appends the runs whose ticks have left the ledger, as far as there is room.
func (r *runReader) olderRuns(periods []period) []period {
	if len(periods) == task.KeptRuns {
		return periods
	}
	ids := slices.Clone(r.of.Live)
	for _, run := range r.recorded {
		ids = append(ids, run.ID)
	}
	slices.Sort(ids)
	for i := len(ids) - 1; i >= 0 && len(periods) < task.KeptRuns; i-- {
		if !slices.ContainsFunc(periods, func(p period) bool { return p.ID == ids[i] }) {
			periods = append(periods, r.run(task.Run{ID: ids[i]}))
		}
	}
	return periods
}

// run completes what the ledger says about a run.
func (r *runReader) run(run task.Run) period {
	if i, found := slices.BinarySearch(r.of.Live, run.ID); found {
		if r.of.LiveGroups != nil {
			run.Group = r.of.LiveGroups[i]
		}
		tasks := r.View.RunTasks(run.ID, run.Group)
		run.Created = cmp.Or(tasks.Created, run.Nominal, r.now)
		run.Nominal = cmp.Or(run.Nominal, tasks.Nominal)
		return period{Run: run, open: true, tasks: tasks}
	}
	if i := slices.IndexFunc(r.recorded, func(x task.Run) bool { return x.ID == run.ID }); i >= 0 {
		return period{Run: r.recorded[i]}
	}
	return period{Run: r.unrecorded(run)}
}

// unrecorded finds out how a run ended that the stored schedule does not list, as long as its task,
// workflow or batch is retained.
func (r *runReader) unrecorded(run task.Run) task.Run {
	switch run.Group {
	case task.WorkflowGroup:
		if w, ok := r.View.Workflow(run.ID); ok {
			run.Created = w.CreatedAt
			run.Ended = w.EndedAt
			run.State = w.State
			if w.State == task.Running { // its dead letters are being retried
				run.State = task.DeadLetter
			}
		}
	case task.BatchGroup:
		if b, ok := r.View.Batch(run.ID); ok {
			run.Created = b.CreatedAt
			run.Ended = b.EndedAt
			run.State = groupEnd(b.Counts, b.Cancelled || b.Counts.Cancelled > 0)
		}
	default:
		if r.trimmed && r.View.LiveState(run.ID) == task.None {
			break
		}
		t, err := r.View.PeekTask(run.ID)
		r.trimmed = r.trimmed || t.ID == 0
		if err != nil || t.ID == 0 { // an unreadable outcome is reported as unknown
			break
		}
		run.Created = t.EnqueuedAt
		run.Ended = t.FinishedAt
		run.State = task.DeadLetter // also while a dead letter is being retried
		if t.State.Finished() {
			run.State = t.State
			run.Superseded = t.Reason == task.ReasonSuperseded
			run.Retried = t.State == task.Completed && len(t.Errors) > 0
		}
	}
	return run
}

// groupEnd returns how a batch ended. It has unfinished tasks only if its dead letters are being
// retried.
func groupEnd(c task.Counts, cancelled bool) task.State {
	switch {
	case c.DeadLetter > 0 || c.Unfinished() > 0:
		return task.DeadLetter
	case cancelled || c.Deleted > 0:
		return task.Cancelled
	}
	return task.Completed
}

// duration returns how long a run took or has taken so far, or 0 if that is unknown.
func (p *period) duration(now task.Time) task.Duration {
	if p.open {
		return now - p.Created
	}
	return max(p.Ended-p.Created, 0)
}

func (p *pastRuns) isSlow(x *period, now task.Time) bool {
	took := x.duration(now)
	return p.usual > 0 && took > slowFactor*p.usual && took-p.usual >= usualWait
}

func (p *period) outcomeName() string {
	switch {
	case p.lost > 0:
		return p.latest.Outcome.String()
	case p.open && p.tasks.Retrying != 0:
		return "retrying"
	case p.open && p.tasks.Running != 0:
		return "running"
	case p.open:
		return "waiting"
	case p.State == task.Completed:
		return "succeeded"
	case p.State == task.DeadLetter:
		return "failed"
	case p.State == task.Cancelled:
		return "cancelled"
	}
	return "unknown"
}

func (p *pastRuns) view(x *period, now task.Time) *pb.ScheduleRun {
	out := &pb.ScheduleRun{
		NominalAt: message.Timestamp(x.Nominal), Outcome: x.outcomeName(), DurationSeconds: message.Seconds(x.duration(now)),
		EndedAt: message.Timestamp(x.Ended), Retried: x.Retried, Slow: p.isSlow(x, now), Ticks: x.lost,
	}
	if x.ID != 0 {
		*message.IDField(x.Group, &out.TaskId, &out.WorkflowId, &out.BatchId) = x.ID.String()
	}
	return out
}
