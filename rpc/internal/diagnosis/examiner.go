package diagnosis

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/raftfsm/session"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// The verdicts on schedules, queues and backups. health.proto defines them.
const (
	verdictOK            = "ok"
	verdictUnknown       = "unknown"
	verdictPaused        = "paused"
	verdictNew           = "new"
	verdictFinished      = "finished"
	verdictLimited       = "limited"
	verdictBusy          = "busy"
	verdictNotConfigured = "not_configured"
	verdictFailing       = "failing"
	verdictOverdue       = "overdue"
	verdictBlocked       = "blocked"
	verdictNoWorker      = "no_worker"
	verdictStopped       = "stopped"
	verdictStuck         = "stuck"
)

// ScheduleVerdicts are the verdicts that a schedule can have.
var ScheduleVerdicts = []string{
	verdictOK, verdictNew, verdictUnknown, verdictPaused, verdictFinished,
	verdictFailing, verdictOverdue, verdictBlocked, verdictNoWorker, verdictStopped,
}

func isUnhealthy(verdict string) bool {
	return slices.Contains([]string{verdictFailing, verdictOverdue, verdictBlocked, verdictNoWorker, verdictStopped, verdictStuck}, verdict)
}

const (
	// usualWait is how long a task may wait in a working system, for example while a worker starts.
	usualWait = task.Duration(time.Minute / time.Microsecond)
	// ExaminedAtOnce limits the schedules that are examined in one view, because a view blocks Apply.
	ExaminedAtOnce = 100
)

// Examiner determines the health of schedules and queues. Like its view, it is valid only inside
// the callback that receives the view.
type Examiner struct {
	explainer
	now task.Time

	sessions []task.Session          // read on first use
	unserved map[workKind]*pb.Reason // results of noWorker for tasks that require no labels
}

type workKind struct {
	queue, kind string
	failure     bool
}

// NewExaminer returns an Examiner. Only the leader's keeper knows of paused workers; other members
// report them as being at capacity.
func NewExaminer(v *raftfsm.View, keeper *session.Keeper, now time.Time, reads func(queue string) bool) *Examiner {
	return &Examiner{explainer: explainer{v, keeper, reads}, now: max(now.UnixMicro(), v.Now())}
}

// liveTask returns a live task, without its errors if they may not be quoted.
func (e *Examiner) liveTask(id task.ID) *task.Task {
	t, _ := e.View.Machine.Task(id)
	if !e.reads(t.Queue) {
		t.Errors = nil
	}
	return &t
}

// noWorker returns why no connected worker can take a task, or nil if one can.
func (e *Examiner) noWorker(t *task.Task) *pb.Reason {
	if e.unserved == nil {
		e.sessions, e.unserved = e.View.Sessions(), map[workKind]*pb.Reason{}
	}
	key := workKind{t.Queue, t.Kind, t.Failure != nil}
	if why, known := e.unserved[key]; known && len(t.Require) == 0 {
		return why
	}
	_, why := fittingWorkers(e.sessions, t)
	if len(t.Require) == 0 {
		e.unserved[key] = why
	}
	return why
}

// why returns the main reason that ExplainTask gives for a live task. It omits a pending task's
// position, which is expensive to count. It also omits its breaker, which breaker.go judges
// separately.
func (e *Examiner) why(t *task.Task) *pb.Reason {
	if _, suspended := e.View.Suspended(); suspended || t.State != task.Pending {
		return e.explain(t)[0]
	}
	if held := e.holdReasons(t); len(held) > 0 { // autoscalers ignore held tasks, so there may be no workers
		return held[0]
	}
	if none := e.noWorker(t); none != nil {
		return none
	}
	if held := e.limitReasons(t); len(held) > 0 {
		return held[0]
	}
	if paused := e.pausedWorkers(t); paused != nil {
		return paused
	}
	if apart, _ := e.isolation(t); apart != nil {
		return apart
	}
	return &pb.Reason{Code: workersBusy, Message: "is waiting because the workers of queue " + t.Queue + " are at capacity"}
}

// cause says briefly why a run's task is unfinished.
func (e *Examiner) cause(id task.ID) string {
	switch t := e.liveTask(id); t.State {
	case task.None:
		return "A run is unfinished"
	case task.Running:
		return "A run has been running on worker " + t.Worker + " for " + spanText(e.now-t.StartedAt)
	default:
		return causeOf(e.why(t))
	}
}

// causeOf turns the explanation of a task into a sentence that leads with the cause.
func causeOf(why *pb.Reason) string {
	if _, cause, ok := strings.Cut(why.GetMessage(), ", because "); ok && (why.GetCode() == workersPaused || why.GetCode() == workersLimited) {
		return "The workers are paused because " + cause
	}
	if cause, ok := strings.CutPrefix(why.GetMessage(), "is waiting because "); ok {
		return capitalized(strings.TrimSuffix(cause, "; it is kept until one does"))
	}
	return "A task " + why.GetMessage()
}

// FailureCause returns the cause of a live task's last failure.
func (e *Examiner) FailureCause(id task.ID) string { return failureCause(e.liveTask(id)) }

// failureCause returns the cause of a task's last failure. t is the zero value if the task has been
// removed.
func failureCause(t *task.Task) string {
	fallback := "A run failed"
	switch {
	case t.GaveUp() && filter.LastError(t) != "":
		return "A run gave up: " + filter.ErrorSummary(filter.LastError(t))
	case t.Reason == task.ReasonExpired:
		return "A run " + expiryCause(t)
	case t.Reason == task.ReasonPoison:
		return "The worker died during a run"
	case t.State != task.DeadLetter && t.State != task.None:
		fallback = "An attempt failed"
	}
	return cmp.Or(filter.ErrorSummary(filter.LastError(t)), fallback)
}

func capitalized(text string) string {
	n := min(len(text), 1)
	return strings.ToUpper(text[:n]) + text[n:]
}

// spanText formats a duration for a reason.
func spanText(d task.Duration) string {
	length := time.Duration(d) * time.Microsecond
	if length < time.Second {
		return length.Round(time.Millisecond).String()
	}
	return length.Round(time.Second).String()
}
