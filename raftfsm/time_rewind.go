package raftfsm

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/raftfsm/calendar"
	"github.com/rowlock/rowlock/raftfsm/clock"
	"github.com/rowlock/rowlock/task"
)

// rewindRetry is the delay after a step of a rewind that failed.
const rewindRetry = 100 * time.Millisecond

// errRewinding rejects a proposal during a rewind. It had no effect, and the caller should retry
// soon.
var errRewinding = fmt.Errorf("%w: %s", ErrOverloaded, task.TimeRewinding.Error())

// refusedByRewind reports whether a proposal's commands were refused because of a rewind.
func refusedByRewind(results []task.Result) bool {
	return !slices.ContainsFunc(results, func(r task.Result) bool { return r.Code != task.TimeRewinding })
}

// TimeLead compares the cluster's time with the time on which the voters agree.
type TimeLead struct {
	Cluster, Agreed time.Time
	// Ahead reports that the difference is large enough for a task.RewindTime.
	Ahead bool
}

// TimeLead returns how far the cluster's time is ahead. It returns a *NotLeaderError if this member
// is not the leader, and ErrRefused if the real time is in doubt.
func (n *Node) TimeLead() (TimeLead, error) {
	if !n.leadership.serving() {
		return TimeLead{}, n.leaderError()
	}
	if verdict, _ := n.clockMonitor.agreement.Judge(); verdict != clock.Right && verdict != clock.Wrong {
		return TimeLead{}, fmt.Errorf("%w: the real time is in doubt: correct the clocks that 'rowlock doctor' reports, and retry", ErrRefused)
	}
	l := TimeLead{Cluster: time.UnixMicro(n.leadership.clock.Now()), Agreed: n.Now()}
	l.Ahead = l.Cluster.Sub(l.Agreed) > clock.Tolerance
	return l, nil
}

// rewinder proposes the steps of a rewind while this member leads. A new leader continues where the
// previous one stopped.
type rewinder struct {
	node   *Node
	submit submitter
	wake   chan struct{}

	completedEarly atomic.Bool // completeEarly has completed a rewind that run has yet to conclude
}

// applied is called after each entry that leaves a rewind in progress. It sets the leader's clock
// back before the next step is proposed. Entries that still have the old time precede that step in
// the log, so they are refused and do not advance the state time.
func (r *rewinder) applied() {
	r.node.leadership.clock.Start(r.node.replica.stateTime.Load())
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// run completes rewinds until ctx is done.
func (r *rewinder) run(ctx context.Context) {
	for {
		var rewinding bool
		r.node.replica.read(func(state task.View) { rewinding = state.RewindingTime() })
		if r.completedEarly.Swap(false) || (rewinding && r.complete(ctx)) {
			r.node.config.Logger.Warn("the cluster's time has been set back")
			r.saveBase(ctx)
		}
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
		}
	}
}

// complete proposes steps until the rewind is complete. It returns false if ctx is done first.
func (r *rewinder) complete(ctx context.Context) bool {
	r.applied()
	for ctx.Err() == nil {
		step := calendar.RewindStep(r.node.replica.read)
		if step == nil {
			return true
		}
		done := make(chan error, 1)
		r.submit([]task.Command{step}, true, func(_ []task.Result, err error) { done <- err })
		select {
		case <-ctx.Done():
		case err := <-done:
			if err != nil {
				_ = sleep.For(ctx, rewindRetry)
			}
		}
	}
	return false
}

// completeEarly is like complete, for a new leader that does not accept requests yet. It does
// nothing unless a rewind is in progress.
func (r *rewinder) completeEarly(ctx context.Context) error {
	for {
		step := calendar.RewindStep(r.node.replica.read)
		if step == nil {
			return nil
		}
		if err := r.node.proposer.proposeEarly(ctx, step); err != nil {
			return err
		}
		r.completedEarly.Store(true)
	}
}

// saveBase adds a full backup to the log archive. A restore to a time stops at the first entry with
// a later timestamp. From an earlier backup, it would stop at the entries with the wrong time, and
// could not reach any time after the rewind.
func (r *rewinder) saveBase(ctx context.Context) {
	if r.node.config.Archive == nil {
		return
	}
	if _, err := r.node.saveFull(ctx); err != nil {
		r.node.config.Logger.Error("cannot save a full backup after setting the time back: run 'rowlock backup save'", "error", err)
	}
}
