package diagnosis

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// sampleEvery is how often a member notes which runs have an obstacle. A wait is overestimated by
// at most this much.
const sampleEvery = 5 * time.Second

// obstacle is why a run makes no progress.
type obstacle struct {
	verdict string
	task    task.ID
	cause   string
}

// obstacle returns what keeps a task of a run from its handler, or nil. Waiting for a turn, behind
// busy workers or a limit, is no obstacle.
func (e *Examiner) obstacle(run *task.RunTasks) *obstacle {
	for _, id := range run.Pending {
		if why := e.noWorker(e.liveTask(id)); why != nil {
			return &obstacle{verdictNoWorker, id, causeOf(why)}
		}
	}

	_, suspended := e.View.Suspended()
	for _, id := range run.Pending {
		blocked := suspended || e.View.Hold(id).Paused ||
			e.pausedWorkers(e.liveTask(id)).GetCode() == workersPaused
		if blocked {
			return &obstacle{verdictOverdue, id, e.cause(id)}
		}
	}

	if run.Deferred != 0 {
		cause := "A run cannot reach its handler, because " + run.Unreached.Reason
		return &obstacle{verdictOverdue, run.Deferred, cause}
	}

	// Below task.LevelUnreached, and for workers of 0.5.0, only the pause shows why a task that was
	// leased has been postponed.
	waiting := e.liveTask(run.Waiting)
	if waiting.State == task.Scheduled && !waiting.Reason.Suspended() && waiting.StartedAt != 0 {
		if why := e.pausedWorkers(waiting); why.GetCode() == workersPaused {
			return &obstacle{verdictOverdue, waiting.ID, causeOf(why)}
		}
	}

	return e.breakerObstacle(run)
}

// Waits measures for how long runs have had an obstacle. The replicated state shows only that a run
// has one now: a run that has worked for an hour has no worker for a moment when its worker
// restarts. Every member measures, so that a new leader need not start again.
type Waits struct {
	node node.Lessor
	now  func() time.Time
	last atomic.Pointer[waitSample]
}

// waitSample is what a member saw of the open runs at one time. It is immutable.
type waitSample struct {
	at  task.Time
	led task.Time // since when the member has known a leader
	// held maps each run with an obstacle to the time of the last sample without one.
	held map[task.ID]task.Time
	// postponed maps each task whose retry has been postponed to the time of its failure.
	postponed map[task.ID]task.Time
}

// NewWaits returns a Waits that counts from now.
func NewWaits(member node.Lessor, now func() time.Time) *Waits {
	start := now().UnixMicro()
	waits := &Waits{node: member, now: now}
	waits.last.Store(&waitSample{at: start, led: start})
	return waits
}

// Run takes samples until ctx is done.
func (w *Waits) Run(ctx context.Context) {
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()

	for {
		select {
		case <-tick.C:
			w.sample(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// sample notes which open runs have an obstacle, and which retries have been postponed.
func (w *Waits) sample(ctx context.Context) {
	last := w.last.Load()
	now := w.now()
	next := &waitSample{
		at:        now.UnixMicro(),
		led:       min(last.led, now.UnixMicro()),
		held:      map[task.ID]task.Time{},
		postponed: map[task.ID]task.Time{},
	}
	if w.node.Status().LeaderID == "" {
		next.led = next.at
	}

	var runs []task.Run
	w.node.Machine(func(m *task.Machine) { runs = m.OpenRuns() })
	for page := range slices.Chunk(runs, ExaminedAtOnce) {
		err := w.node.Read(ctx, true /* stale */, func(view *raftfsm.View) error {
			exam := NewExaminer(view, w.node.Sessions(), now, func(string) bool { return false })
			for _, run := range page {
				tasks := view.RunTasks(run.ID, run.Group)
				for i := range tasks.Retries {
					retry := &tasks.Retries[i]
					if isPostponed(retry) || w.wasPostponed(retry) {
						next.postponed[retry.ID] = retry.FailedAt
					}
				}
				if exam.obstacle(&tasks) != nil {
					// The time may have been rewound since the last sample.
					next.held[run.ID] = min(cmp.Or(last.held[run.ID], last.at), next.at)
				}
			}
			return ctx.Err()
		})
		if err != nil { // an incomplete sample would restart the waits
			next.at = last.at
			next.held = last.held
			next.postponed = last.postponed
			break
		}
	}

	w.last.Store(next)
}

// heldSince returns when the obstacle of a run began.
func (w *Waits) heldSince(run *period) task.Time {
	last := w.last.Load()
	since := cmp.Or(last.held[run.ID], last.at)
	// The run seems to have no obstacle while a worker tries to reach its handler again.
	return min(since, cmp.Or(run.tasks.Unreached.Since, since))
}

// wasPostponed reports whether a sample has seen a task's retry postponed since its last failure. A
// running task does not show that.
func (w *Waits) wasPostponed(retry *task.RunRetry) bool {
	at, ok := w.last.Load().postponed[retry.ID]
	return ok && at == retry.FailedAt
}

// ledSince returns the time since which this member has known a leader.
func (w *Waits) ledSince() task.Time { return w.last.Load().led }
