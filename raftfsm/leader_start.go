package raftfsm

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/task"
)

// reportsTimeout is how long the first leader after a start waits for all members to report their
// feature levels. It then serves at the current level, because a cluster must be available while a
// minority is down.
const reportsTimeout = 5 * time.Second

// prepare commits the entries that must precede the requests of a term. It raises the feature level
// if it can, and then moves the counters past the values that a predecessor of this cluster may
// have issued; see task.LevelClockIDs. It returns false if the term ends first.
func (l *leadership) prepare(ctx context.Context, term uint64) bool {
	// A successor in a failover does not wait, because the previous leader is probably down.
	if l.replica.level() < task.LevelClockIDs && l.leveler.supported >= task.LevelClockIDs && l.leadersSeen() <= 1 {
		l.leveler.awaitReports(ctx, reportsTimeout)
	}
	for l.raft.State() == raft.Leader && l.raft.CurrentTerm() == term {
		err := l.leveler.raiseWith(func(c task.Command) error { return l.proposer.proposeEarly(ctx, c) })
		if err == nil && l.replica.level() >= task.LevelClockIDs {
			err = l.proposer.proposeEarly(ctx, l.advanceCounters())
		}
		if err == nil {
			return true
		}
		if !sleep(ctx, readyPoll) { // a leadership transfer refuses entries, but may fail
			return false
		}
	}
	return false
}

// levelRose advances the counters if the level has become high enough during the term. If the
// command is lost, the next leader's serves instead.
func (l *leadership) levelRose(from, to uint32) {
	if from < task.LevelClockIDs && to >= task.LevelClockIDs {
		l.proposer.submit([]task.Command{l.advanceCounters()}, true, func([]task.Result, error) {})
	}
}

// isNew reports whether the cluster has not issued any ID or token.
func (l *leadership) isNew() (is bool) {
	l.replica.read(func(m *task.Machine) { is = m.Counters() == task.Counters{NextID: 1} })
	return is
}

// advanceCounters returns the command that raises the counters to the clock. Users store fencing
// tokens, perhaps in 32 bits, so only a new cluster raises them. An outcome names both its task and
// its token, so it is enough that one of the two is never reused.
func (l *leadership) advanceCounters() task.Command {
	var least task.Counters
	now := l.clock.Now()
	l.replica.read(func(m *task.Machine) { least = m.Counters().After(m.Now(), now) })
	switch {
	case !l.isNew():
		least.LastToken = 0
	case l.taskIDsFromOne:
		least.NextID = 0
	}
	return &task.AdvanceCounters{Least: least}
}
