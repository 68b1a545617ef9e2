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
		if suspended || e.View.Hold(id).Paused || e.pausedWorkers(e.liveTask(id)).GetCode() == workersPaused {
			return &obstacle{verdictOverdue, id, e.cause(id)}
		}
	}
	if run.Deferred != 0 {
		return &obstacle{verdictOverdue, run.Deferred, "A run cannot reach its handler, because " + run.Unreached.Reason}
	}
	// Below task.LevelUnreached, and for workers of 0.5.0, only the pause shows why a task that was
	// leased has been postponed.
	if t := e.liveTask(run.Waiting); t.State == task.Scheduled && !t.Reason.Suspended() && t.StartedAt != 0 {
		if why := e.pausedWorkers(t); why.GetCode() == workersPaused {
			return &obstacle{verdictOverdue, t.ID, causeOf(why)}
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

// waitSample is immutable.
type waitSample struct {
	at   task.Time
	led  task.Time             // since when the member has known a leader
	held map[task.ID]task.Time // by run with an obstacle, the time of the last sample without one
	// postponed maps each task whose retry has been postponed to the time of its failure.
	postponed map[task.ID]task.Time
}

// NewWaits returns a Waits that counts from now.
func NewWaits(n node.Lessor, now func() time.Time) *Waits {
	w, at := &Waits{node: n, now: now}, now().UnixMicro()
	w.last.Store(&waitSample{at: at, led: at})
	return w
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

func (w *Waits) sample(ctx context.Context) {
	last, now := w.last.Load(), w.now()
	next := &waitSample{at: now.UnixMicro(), led: min(last.led, now.UnixMicro()), held: map[task.ID]task.Time{}, postponed: map[task.ID]task.Time{}}
	if w.node.Status().LeaderID == "" {
		next.led = next.at
	}
	var runs []task.Run
	w.node.Machine(func(m *task.Machine) { runs = m.OpenRuns() })
	for page := range slices.Chunk(runs, ExaminedAtOnce) {
		err := w.node.Read(ctx, true, func(v *raftfsm.View) error {
			exam := NewExaminer(v, w.node.Sessions(), now, func(string) bool { return false })
			for _, run := range page {
				tasks := v.RunTasks(run.ID, run.Group)
				for i := range tasks.Retries {
					if r := &tasks.Retries[i]; isPostponed(r) || w.wasPostponed(r) {
						next.postponed[r.ID] = r.FailedAt
					}
				}
				if exam.obstacle(&tasks) != nil {
					next.held[run.ID] = min(cmp.Or(last.held[run.ID], last.at), next.at) // the time may have been rewound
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
	return min(since, cmp.Or(run.tasks.Unreached.Since, since)) // the run seems to have no obstacle while a worker tries again
}

// wasPostponed reports whether a sample has seen a task's retry postponed since its last failure. A
// running task does not show that.
func (w *Waits) wasPostponed(r *task.RunRetry) bool {
	at, ok := w.last.Load().postponed[r.ID]
	return ok && at == r.FailedAt
}

func (w *Waits) ledSince() task.Time { return w.last.Load().led }
