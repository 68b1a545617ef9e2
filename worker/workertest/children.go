package workertest

import (
	"slices"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/worker"
)

// spawn is a child. It runs with its own Journal, and its outcome is then reported for a task that
// stands in for it.
type spawn struct {
	standIn task.ID
	id      string
	task    *pb.NewTask
	journal Journal
	started bool
	failed  bool

	run        *execution    // nil unless it has started and can continue
	offset     time.Duration // the parent's clock minus its own
	wake       time.Duration // when it next has something to do, on the parent's clock
	cancelling bool          // it has been given its parent's graceful cancellation
}

// runChildren lets the children catch up with their parent's clock, and returns when one of them
// next has something to do. A child therefore does no work that lies after its cancellation. With
// toEnd, the children that have started run for as long as they can.
func (a *attempt) runChildren(tb TB, j *Journal, toEnd bool) (wake time.Duration) {
	tb.Helper()
	active, now := a.activeChildren(j, !toEnd)
	wake = never
	for _, s := range active {
		switch {
		case toEnd:
			a.runChild(tb, j, s, never)
		case s.wake <= now:
			a.runChild(tb, j, s, now-s.offset)
		}
		wake = min(wake, s.wake)
	}
	return wake
}

// activeChildren passes cancellations on and optionally starts new children. It returns those that
// can continue, and the parent's time.
func (a *attempt) activeChildren(j *Journal, start bool) (active []*spawn, now time.Duration) {
	m := j.lock()
	defer j.mu.Unlock()
	m.leaseAll()
	// The machine gets no Tick, which would also end its leases, so it never cancels the stand-ins
	// of abandoned children.
	abandoned := slices.Sorted(slices.Values(m.View().Abandoned()))
	for _, s := range j.children {
		if a.children[s.task.GetKind()] == nil {
			continue
		}
		_, cancelled := slices.BinarySearch(abandoned, s.standIn)
		switch {
		case m.View().LiveState(s.standIn) != task.Running:
			s.run = nil
		case cancelled:
			s.cancel(m)
		case start && !s.started:
			j.start(s)
		}
		if s.run != nil {
			active = append(active, s)
		}
	}
	return active, m.elapsed
}

// start prepares a child's first run, or its run after a retry. The caller holds mu.
func (j *Journal) start(s *spawn) {
	raw := newTask(s.task.GetKind(), s.task.GetPayload())
	raw.ID = s.id
	applyOptions(&raw, s.task)
	if raw.FairKey == "" && raw.Queue == j.queue {
		raw.FairKey = j.fairKey
	}
	s.journal.keyPrefix = j.replacedChild(j.machine.childLeases[s.standIn].KeyPrefix)
	s.started = true
	s.run = &execution{task: &raw, journal: &s.journal, backoff: s.task.GetBackoff()}
	s.wake = j.machine.elapsed + time.Duration(s.task.GetDelaySeconds()*float64(time.Second))
	if at := s.task.GetRunAt(); at != nil {
		s.wake = max(s.wake, at.AsTime().Sub(j.machine.start))
	}
	if s.journal.machine == nil {
		s.journal.machine = newMachine(j.machine.start.Add(s.wake))
	}
	s.offset = s.wake - s.journal.Elapsed()
	s.journal.machine.start = j.machine.start.Add(s.offset) // the child reads the same time as its parent
	s.run.startPeriod(s.task.GetGiveUpAfterSeconds())
}

// cancel stops an abandoned child, or lets it compensate if its stand-in has a grace period. The
// caller holds the parent's mu.
func (s *spawn) cancel(parent *machine) {
	if s.run == nil || s.cancelling {
		return
	}
	standIn, _ := parent.View().Task(s.standIn)
	grace := time.Duration(standIn.Cancellation.At-parent.now()) * time.Microsecond
	if standIn.Cancellation.At <= parent.now() || !s.run.waiting {
		s.run = nil
		return
	}
	s.cancelling = true
	s.wake = parent.elapsed
	s.journal.skipTo(parent.elapsed - s.offset)
	s.journal.Cancel(grace)
}

// runChild runs a child until its own clock would pass limit. If it ends, its outcome is reported
// at that time on the parent's clock.
func (a *attempt) runChild(tb TB, j *Journal, s *spawn, limit time.Duration) {
	tb.Helper()
	outcome, wake := a.run(tb, a.children[s.task.GetKind()], s.run, limit)
	s.wake = wake
	if wake != never {
		s.wake += s.offset
	}
	if outcome.Kind == worker.Suspended {
		return
	}
	s.run = nil
	left := s.journal.Elapsed() + s.offset - j.Elapsed()
	o := task.Outcome{ID: s.standIn, Kind: task.OutcomeComplete, Data: outcome.Result}
	switch outcome.Kind {
	case worker.Completed:
		s.journal.machine = nil // only a child that failed can run again
	case worker.Failed, worker.FailedForGood:
		o.Kind = task.OutcomeFailPermanent
		o.Data = []byte(outcome.Err.Error())
	default:
		return
	}
	j.scheduleEvent(left, func() {
		o.Token = j.machine.childLeases[s.standIn].Token
		s.failed = o.Kind != task.OutcomeComplete
		j.machine.apply(&task.Finish{Outcomes: []task.Outcome{o}})
	})
}

// replacedChild returns the ID of the child whose stand-in has the ID prefix, or "". The caller
// holds mu.
func (j *Journal) replacedChild(prefix string) string {
	if prefix == "" {
		return ""
	}
	if i := slices.IndexFunc(j.children, func(s *spawn) bool { return s.standIn.String() == prefix }); i >= 0 {
		return j.children[i].id
	}
	return ""
}
