package diagnosis

import (
	"cmp"

	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/task"
)

func isOverlap(e *task.LedgerEntry) bool {
	return e.Outcome == task.TickSkipped && (e.Code == task.ScheduleOverlap || e.Code == task.ScheduleFull)
}

// isLoss reports whether a tick that created no run was meant to create one.
func isLoss(e *task.LedgerEntry) bool {
	return !isOverlap(e) && e.Code != task.SchedulePaused && e.Code != task.ScheduleEnded && e.Code != task.TickRanEarly
}

// judgeUnfired judges a tick that is due and has not fired. A new leader has a minute to fire the
// ticks of an outage.
func (x *scheduleExam) judgeUnfired() *finding {
	due := min(x.schedule.Due, x.schedule.Next+x.schedule.Spec.Jitter)
	if x.schedule.Next == 0 || x.now-due <= max(x.schedule.Policy.Grace, usualWait) || x.now-x.waits.leaderKnownSince() < usualWait {
		return nil
	}
	cause := "The leader is behind"
	if _, suspended := x.View.Suspended(); suspended {
		cause = "The cluster is suspended"
	} else if due < x.schedule.Due {
		cause = "A quota has delayed the ticks"
	}
	f := problemOf(verdictOverdue, x.schedule.Next, 0, cause, "a tick has not fired")
	f.worsenedAt = due + max(x.schedule.Policy.Grace, usualWait)
	return f
}

// judgeLost judges the series x.periods[i]. It is a problem if no run started within a minute
// before or after one of its lost ticks.
func (x *scheduleExam) judgeLost(i int) *finding {
	p := &x.periods[i]
	if p.firstLoss == 0 || i == task.KeptRuns-1 { // the run before the oldest period is no longer known
		return nil
	}
	var before, after period
	for j, run := range x.periods {
		if run.ID != 0 && j < i {
			after = run
		} else if run.ID != 0 && before.ID == 0 {
			before = run
		}
	}
	e := &p.loss
	uncovered := before.Nominal + usualWait
	tick := p.firstLoss
	last := max(e.Nominal, e.Last)
	if tick < uncovered {
		tick = min(cmp.Or(x.tickAfter(uncovered-1), last), last)
	}
	next := x.now
	if after.ID != 0 {
		next = cmp.Or(after.Created, after.Nominal)
	}
	if tick < uncovered || next-tick < usualWait {
		return nil
	}
	f := problemOf(verdictOverdue, p.firstLoss, 0, capitalized(message.ViewTick(x.schedule.Name, e).GetMessage()), "a tick was refused")
	if e.Outcome == task.TickMissed {
		f = problemOf(verdictOverdue, p.firstLoss, 0, "The cluster missed "+CountOf(p.lost, "tick")+", which the misfire policy does not fire late")
	}
	f.worsenedAt = max(tick+usualWait, last, e.Nominal+e.Late)
	f.endedAt = x.nextSuccess(0, e.Nominal+e.Late)
	if f.endedAt == 0 && after.ID != 0 { // a rewind corrects the times of runs, but not those in the ledger
		f.endedAt = x.nextSuccess(after.ID, 0)
	}
	return f
}
