package diagnosis

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/raftfsm/session"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/rpc/work"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// maxPosition limits how far a task's position in its queue is counted.
const maxPosition = 100_000

// workersBusy is the reason code for a pending task that nothing else holds back.
const workersBusy = "workers_busy"

// waitsForTurn is the reason code for a pending task that has others ahead of it.
const waitsForTurn = "waits_for_turn"

// workersPaused is the reason code for a task whose workers have all paused leasing.
const workersPaused = "workers_paused"

// workersLimited replaces workersPaused if one of the workers only waits for a limit.
const workersLimited = "workers_limited"

// explainer determines why a task is not running.
type explainer struct {
	// View is not embedded, because the compiler would generate a wrapper for each method of the
	// view and its machine, in every type that embeds an explainer. That triples the compile time.
	View *raftfsm.View

	keeper *session.Keeper         // knows the workers' heartbeats and pauses, but only on the leader
	reads  func(queue string) bool // whether reasons may quote the errors of a queue's tasks
}

// Task returns at least one reason why a task is not running, most important first.
func Task(v *raftfsm.View, keeper *session.Keeper, t *task.Task, reads func(queue string) bool) []*pb.Reason {
	e := explainer{v, keeper, reads}
	return append(e.explain(t), e.queuedReceives(t)...)
}

// explain returns at least one reason, most important first. Each message completes a sentence that
// starts with "Task X".
func (e explainer) explain(t *task.Task) []*pb.Reason {
	reasons := e.withBreaker(t, e.withFailingStep(t, e.explainState(t)))
	reasons = slices.Concat(reasons, lostLeases(t), stepNotes(t), e.retryWarnings(t), comingGiveUp(t))
	why, suspended := e.View.Suspended()
	if !suspended || t.State.Finished() || t.State == task.DeadLetter || t.State == task.Running {
		return reasons
	}
	text := "is waiting because the cluster has been suspended since " + clock(why.Since)
	if why.Why != "" {
		text += " (" + why.Why + ")"
	}
	// Workers may be idle during a suspension.
	reasons = slices.DeleteFunc(reasons, func(r *pb.Reason) bool { return r.GetCode() == workersBusy })
	return append([]*pb.Reason{{Code: "cluster_suspended", Message: text + ": run 'rowlock cluster resume' to continue"}}, reasons...)
}

func (e explainer) explainState(t *task.Task) []*pb.Reason {
	if t.Reason.Suspended() {
		return []*pb.Reason{e.suspended(t)}
	}
	switch t.State {
	case task.Scheduled:
		r := explainScheduled(t)
		if t.Failures > 0 {
			r.Message += e.standingFailures(t)
		}
		if paused := e.pausedWorkers(t); paused != nil {
			return append([]*pb.Reason{r, paused}, e.holdReasons(t)...)
		}
		return append([]*pb.Reason{r}, e.holdReasons(t)...)
	case task.Blocked:
		if f := t.Failure; f != nil && f.WaitingForQueue != "" {
			return []*pb.Reason{{Code: "blocked", Message: fmt.Sprintf(
				"reports the failure of task %s, and waits for room in queue %s, which is full, is draining or cannot be created",
				f.ID, f.WaitingForQueue)}}
		}
		return append([]*pb.Reason{{Code: "blocked", Message: e.parents(t)}}, e.holdReasons(t)...)
	case task.Running:
		return []*pb.Reason{e.running(t)}
	case task.Completed, task.Cancelled:
		return []*pb.Reason{explainFinished(t)}
	case task.DeadLetter:
		return []*pb.Reason{{Code: "dead_letter", Message: e.explainDead(t) + e.stepRepair(t) + e.childRepair(t) + e.standingFailures(t)}}
	default:
		return e.pending(t)
	}
}

// lostLeases reports the leases of an unfinished task that ended without an outcome.
func lostLeases(t *task.Task) []*pb.Reason {
	if t.LostLeases == 0 || t.State.Finished() || t.State == task.DeadLetter {
		return nil
	}
	return []*pb.Reason{{Code: "lost_leases", Message: fmt.Sprintf(
		"lost %s, because a worker died or reported no outcome; it becomes a dead letter after losing %d",
		CountOf(uint32(t.LostLeases), "lease"), task.MaxLostLeases(t.MaxWorkerDeaths))}}
}

func explainScheduled(t *task.Task) *pb.Reason {
	r := &pb.Reason{Code: "delayed", Until: message.Timestamp(t.RunAt)}
	r.Message = "is delayed until " + clock(t.RunAt)
	if t.Failures > 0 {
		r.Code = "retry_backoff"
		r.Message = fmt.Sprintf("failed %s of at most %d and %s", times(int(t.Failures)), t.MaxAttempts, nextRetry(t))
		if n := len(t.Errors); n > 0 {
			r.Message += fmt.Sprintf("; the last error was: %s", filter.ErrorSummary(t.Errors[n-1].Message))
		}
	}
	if t.Unreached.Reason != "" {
		r.Message += "; a worker postponed it without using an attempt, because " + t.Unreached.Reason
	}
	return r
}

// nextRetry says what follows a task's backoff.
func nextRetry(t *task.Task) string {
	const byTick = "; with the default retry policy, its schedule's next tick can retry it and add an attempt"
	switch {
	case givesUpFirst(t) && t.Schedule != "":
		return givesUpInBackoff + " at " + clock(t.RunAt) + byTick
	case givesUpFirst(t):
		return givesUpInBackoff + " at " + clock(t.RunAt)
	case t.Schedule != "":
		return "will be retried at " + clock(t.RunAt) + " at the latest" + byTick
	default:
		return "will be retried at " + clock(t.RunAt)
	}
}

// parents describes the tasks that a blocked task waits for, and their states.
func (e explainer) parents(t *task.Task) string {
	const limit = 5
	if len(t.DependsOn) == 0 {
		return "is waiting for other tasks"
	}
	var texts []string
	for _, id := range t.DependsOn[:min(len(t.DependsOn), limit)] {
		texts = append(texts, e.parent(t, id))
	}
	if n := len(t.DependsOn) - limit; n > 0 {
		texts = append(texts, fmt.Sprintf("and for %s more", CountOf(n, "task")))
	}
	return "is waiting for " + strings.Join(texts, ", ")
}

func (e explainer) parent(t *task.Task, id task.ID) string {
	ends := map[task.EdgeWhen]string{task.OnSuccess: "complete", task.OnFailure: "fail", task.OnAny: "end"}
	when := task.OnSuccess
	for _, edge := range t.Parents {
		if edge.Parent == id {
			when = edge.When
		}
	}
	name, state := id.String(), "deleted"
	if parent, ok, err := e.View.Task(id); err == nil && ok {
		state = parent.State.String()
		if parent.Ref != "" {
			name += fmt.Sprintf(" %q", parent.Ref)
		}
	}
	return fmt.Sprintf("task %s to %s (it is %s)", name, ends[when], state)
}

func (e explainer) running(t *task.Task) *pb.Reason {
	r := &pb.Reason{Code: "running", Until: message.Timestamp(t.Deadline)}
	r.Message = fmt.Sprintf("has been running on worker %s since %s, attempt %d of at most %d",
		t.Worker, clock(t.StartedAt), t.Attempt, t.LastAttempt())
	if beat := e.keeper.LastBeat(t.Session); !beat.IsZero() {
		r.Message += fmt.Sprintf("; the worker's last heartbeat was at %s", clock(beat.UnixMicro()))
	}
	if t.Progress.At != 0 {
		r.Message += fmt.Sprintf("; it was at %d%% at %s", t.Progress.Percent, clock(t.Progress.At))
	}
	if e.View.IsStopping(t.ID) {
		r.Message += fmt.Sprintf("; a later tick of schedule %s has asked it to stop under the overlap policy", t.Schedule)
	}
	return r
}

func explainFinished(t *task.Task) *pb.Reason {
	text := "was cancelled"
	switch {
	case t.State == task.Completed:
		text = "completed"
	case t.Reason == task.ReasonSuperseded:
		text += " by a later tick of schedule " + t.Schedule + " (under the overlap policy, or because its kind or payload was outdated)"
	case t.Reason == task.ReasonReplaced:
		text = "was replaced by a newer task with the same unique key"
	case t.Reason == task.ReasonParentCancelled:
		text += fmt.Sprintf(" with or by its parent, task %s,", t.SpawnedBy)
	case t.Reason == task.ReasonExpired:
		text = expiryCause(t) + ", and " + text
	case t.Reason == task.ReasonGraceExpired:
		text = "did not finish compensating within its grace period, and " + text
	case t.Reason == task.ReasonNotNeeded:
		text = "was not needed, because the task whose failure it handles completed, and " + text
	case t.Reason == task.ReasonDependency:
		text = "depends on a task that can no longer complete, and " + text
	}
	return &pb.Reason{Code: "finished", Message: text + " at " + clock(t.FinishedAt) + interruption(t)}
}

// failedParent describes the parent that caused a task to be dead-lettered. It returns "" if that
// is unknown.
func (e explainer) failedParent(t *task.Task) string {
	if t.Reason != task.ReasonDependency {
		return ""
	}
	whens := map[task.ID]task.EdgeWhen{}
	for _, edge := range t.Parents {
		whens[edge.Parent] = edge.When
	}
	for _, p := range e.View.Parents(t.ID) {
		if whens[p.ID] != task.OnSuccess || p.State == task.Completed {
			continue
		}
		name, state := p.ID.String(), p.State.String()
		if p.Ref != "" {
			name += fmt.Sprintf(" %q", p.Ref)
		}
		if p.State == task.None {
			state = "deleted"
		}
		return fmt.Sprintf("depends on task %s (%s)", name, state)
	}
	return ""
}

func (e explainer) explainDead(t *task.Task) string {
	why := "ended without success"
	switch t.Reason {
	case task.ReasonFailed:
		why = "failed permanently, as reported by its worker,"
	case task.ReasonExhausted:
		why = fmt.Sprintf("failed %s, which is its maximum,", times(int(t.Failures)))
	case task.ReasonExpired:
		why = expiryCause(t)
	case task.ReasonPoison:
		why = fmt.Sprintf("was running when %s died", CountOf(uint32(t.WorkerDeaths), "worker"))
		if t.LostLeases >= task.MaxLostLeases(t.MaxWorkerDeaths) {
			why = fmt.Sprintf("was leased %s without an outcome, which is its maximum,", times(int(t.LostLeases)))
		}
	case task.ReasonDependency:
		why = "depends on a task that can no longer complete"
		if parent := e.failedParent(t); parent != "" {
			why = parent
		}
	}
	text := fmt.Sprintf("%s and has been a dead letter since %s", why, clock(t.FinishedAt))
	if t.LostLeases >= task.MaxLostLeases(t.MaxWorkerDeaths) {
		text += "; its workers crashed or dropped it, or it takes longer than their sessions last"
	}
	if t.OriginQueue != "" {
		text += fmt.Sprintf("; it failed in queue %s, and a retry moves it back there", t.OriginQueue)
	}
	text += e.finalStepFailure(t)
	if n := len(t.Errors); n > 0 {
		text += fmt.Sprintf("; the last error was: %s", filter.ErrorSummary(t.Errors[n-1].Message))
	}
	return text
}

func clock(t task.Time) string { return time.UnixMicro(t).UTC().Format("2006-01-02 15:04:05 UTC") }

func times(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprintf("%d times", n)
}

// pending explains why a pending task has not been leased: its queue's state or limits, its
// workers, or the tasks ahead of it.
func (e explainer) pending(t *task.Task) []*pb.Reason {
	held := e.limitReasons(t)
	fitting, none := fittingWorkers(e.View.Sessions(), t)
	if none != nil {
		return append(held, none)
	}
	if paused := e.pausedWorkers(t); paused != nil {
		return append(held, paused)
	}
	apart, others := e.isolation(t)
	if apart != nil {
		held = append(held, apart)
	}
	if apart != nil && others > 0 && len(held) == 1 {
		return append(held, &pb.Reason{Code: workersBusy, Message: fmt.Sprintf(
			"is waiting because the other workers of queue %s (%d) are at capacity", t.Queue, others)})
	}
	if len(held) > 0 && held[0].GetCode() == heldCode { // it takes no turns, so an estimate of its start would be wrong
		return held
	}
	place, ok := e.View.Position(t.ID, maxPosition)
	turn := ok && (place.Ahead > 0 || place.Keys > 1 && len(held) == 0)
	out := held
	if turn {
		out = append(out, e.turn(t, place, held))
	}
	if len(held) > 0 {
		return out
	}
	busy := fmt.Sprintf("is next in queue %s and is waiting because its workers (%d) are at capacity", t.Queue, fitting)
	if turn {
		busy = fmt.Sprintf("is waiting because the workers of queue %s (%d) are at capacity", t.Queue, fitting)
	}
	return append(out, &pb.Reason{Code: workersBusy, Message: busy})
}

// limitReasons returns the reasons that do not depend on the available workers, such as a paused
// queue or a rate limit.
func (e explainer) limitReasons(t *task.Task) (out []*pb.Reason) {
	h := e.View.Hold(t.ID)
	q, _ := e.View.Queue(t.Queue)
	add := func(code string, until task.Time, format string, args ...any) {
		out = append(out, &pb.Reason{Code: code, Message: fmt.Sprintf(format, args...), Until: message.Timestamp(until)})
	}
	out = e.holdReasons(t)
	if h.Paused {
		add("queue_paused", 0, "is waiting because queue %s is paused", t.Queue)
	}
	if h.Running > 0 {
		add("queue_limit", 0, "is waiting because no more than %s of queue %s may run at a time (max_running)",
			CountOf(q.Settings.MaxRunning, "task"), t.Queue)
	}
	if h.RateUntil > 0 {
		add("queue_rate", h.RateUntil, "is waiting because queue %s starts no more than %s (rate); %s",
			t.Queue, rateText(q.Settings.Rate), e.nextStart(q.Settings.Rate, h.RateUntil))
	}
	if h.KeyRunning > 0 {
		add("key_limit", 0, "is waiting because no more than %s with the fair key %q may run at a time (key_max_running)",
			CountOf(h.KeyLimits.MaxRunning, "task"), t.FairKey)
	}
	if h.KeyRateUntil > 0 {
		add("key_rate", h.KeyRateUntil,
			"is waiting because no more than %s with the fair key %q may start (key_rate); %s",
			rateText(h.KeyLimits.Rate), t.FairKey, e.nextStart(h.KeyLimits.Rate, h.KeyRateUntil))
	}
	if h.Singleton != 0 {
		e.singleton(t, h.Singleton, add)
	}
	if h.Earlier != 0 {
		add("singleton", 0, "is waiting because task %s has the same ordered singleton key %q and is ahead of it",
			h.Earlier, t.SingletonKey)
	}
	if h.ReservedUntil != 0 {
		add("reserved", h.ReservedUntil, "is waiting for worker %s, which ran the last task with its sticky key, until %s",
			h.ReservedFor, clock(h.ReservedUntil))
	}
	return out
}

// singleton adds a reason that describes the task that holds t's singleton key.
func (e explainer) singleton(t *task.Task, holder task.ID, add func(code string, until task.Time, format string, args ...any)) {
	h, _, err := e.View.Task(holder)
	switch {
	case err == nil && h.State == task.Scheduled:
		add("singleton", h.RunAt,
			"is waiting because task %s has the same ordered singleton key %q and has not finished: its next attempt is at %s",
			holder, t.SingletonKey, clock(h.RunAt))
	case err == nil && h.State == task.Pending:
		add("singleton", 0, "is waiting because task %s has the same ordered singleton key %q and has not finished: it is pending again",
			holder, t.SingletonKey)
	default:
		add("singleton", 0, "is waiting because task %s has the same singleton key %q and is running", holder, t.SingletonKey)
	}
}

// nextStart says when a rate allows the next start. Only a cost makes the wait exceed the time for
// one task.
func (e explainer) nextStart(rate task.Rate, at task.Time) string {
	text := "the next may start at " + clock(at)
	if at-e.View.Now() > rate.Per/task.Duration(max(rate.Tasks, 1)) {
		text += ", since an earlier task counted as several (cost)"
	}
	return text
}

func rateText(r task.Rate) string {
	return fmt.Sprintf("%s in %g s", CountOf(r.Tasks, "task"), message.Seconds(r.Per))
}

// CountOf formats a count and its noun, such as "1 task" or "2 tasks".
func CountOf[N int | uint32 | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// noneOf formats a statement that applies to none of n workers, such as "the only worker of queue q
// doesn't take" or "none of the 3 workers of queue q takes".
func noneOf(n int, of, does, doesnt string) string {
	if n == 1 {
		return fmt.Sprintf("the only worker %s %s", of, doesnt)
	}
	return fmt.Sprintf("none of the %d workers %s %s", n, of, does)
}

// fittingWorkers counts the connected workers that could run a task. If there are none, it returns
// the reason.
func fittingWorkers(sessions []task.Session, t *task.Task) (fitting int, none *pb.Reason) {
	serving := 0
	kind := 0
	forAllKinds := false
	for _, s := range sessions {
		if !s.Serves(t.Queue) {
			continue
		}
		serving++
		forAllKinds = forAllKinds || len(s.Kinds) == 0
		if !takesKind(&s, t) {
			continue
		}
		kind++
		if s.Satisfies(t.Require) {
			fitting++
		}
	}
	switch {
	case serving == 0:
		return 0, &pb.Reason{Code: "no_worker", Message: fmt.Sprintf("is waiting because no worker that serves queue %s is connected", t.Queue)}
	case kind == 0 && forAllKinds:
		return 0, &pb.Reason{Code: "no_worker_for_kind", Message: fmt.Sprintf(
			"is waiting because %s the kind %q; workers for all kinds receive no failure tasks",
			noneOf(serving, "of queue "+t.Queue, "names", "doesn't name"), t.Kind)}
	case kind == 0:
		return 0, &pb.Reason{Code: "no_worker_for_kind", Message: fmt.Sprintf(
			"is waiting because %s the kind %q; it is kept until one does",
			noneOf(serving, "of queue "+t.Queue, "takes", "doesn't take"), t.Kind)}
	case fitting == 0:
		var labels []string
		for _, l := range t.Require {
			labels = append(labels, l.Key+"="+l.Value)
		}
		slices.Sort(labels)
		return 0, &pb.Reason{Code: "no_capable_worker", Message: fmt.Sprintf(
			"is waiting because %s the labels that it requires (%s); it is kept until one does",
			noneOf(kind, "of queue "+t.Queue+" for its kind", "has", "doesn't have"), strings.Join(labels, ", "))}
	}
	return fitting, nil
}

// takesKind reports whether a session accepts the kind of t. It must name the kind of a failure task.
func takesKind(s *task.Session, t *task.Task) bool {
	return work.TakesKind(s.Kinds, t.Kind) && (t.Failure == nil || len(s.Kinds) > 0)
}

// canLease reports whether a session accepts tasks like t.
func canLease(s *task.Session, t *task.Task) bool {
	return !s.Draining && s.Serves(t.Queue) && takesKind(s, t) && s.Satisfies(t.Require)
}

// pausedWorkers returns a reason if a task has workers, and all of them have paused leasing.
func (e explainer) pausedWorkers(t *task.Task) *pb.Reason {
	if !e.keeper.AnyPaused() {
		return nil
	}
	var text string
	count, code := 0, workersPaused
	for _, s := range e.View.Sessions() {
		if !canLease(&s, t) {
			continue
		}
		pause := e.keeper.Pause(s.ID)
		if pause.Reason == "" {
			return nil
		}
		count++
		if pause.Limit {
			code = workersLimited
		} else if code == workersLimited { // the text must agree with the code
			continue
		}
		text = fmt.Sprintf("worker %s since %s, because %s", s.Worker, clock(pause.Since.UnixMicro()), pause.Reason)
	}
	if count == 0 {
		return nil
	}
	return &pb.Reason{Code: code, Message: fmt.Sprintf("is waiting because its workers (%d) are paused: %s", count, text)}
}

// turn describes the tasks ahead of t, and estimates when t will start, unless one of the limits
// lasts beyond that estimate.
func (e explainer) turn(t *task.Task, place task.Place, limits []*pb.Reason) *pb.Reason {
	ahead := uint64(place.Ahead)
	text := fmt.Sprintf("is waiting for its turn: %s ahead of it in queue %s", CountOf(ahead, "task"), t.Queue)
	q, _ := e.View.Queue(t.Queue)
	predictable := true
	switch {
	case place.Keys > 1 && q.Settings.SharesTime():
		predictable = false // the start depends on how long the other keys' tasks take
		text = fmt.Sprintf("is waiting for its turn: %s with its fair key ahead of it, and %d keys share the workers' time in queue %s",
			CountOf(place.Ahead, "task"), place.Keys, t.Queue)
		text += fmt.Sprintf("; its key has %d running", e.View.FairKey(t.Queue, t.FairKey).Running)
	case place.Keys > 1: // assume that each key is served once per round
		ahead = min((ahead+1)*uint64(place.Keys)-1, q.Live[task.Pending]-1)
		text = fmt.Sprintf("is waiting for its turn: %s with its fair key ahead of it, and %d keys take turns in queue %s",
			CountOf(place.Ahead, "task"), place.Keys, t.Queue)
	case place.Ahead == maxPosition:
		text = fmt.Sprintf("is waiting for its turn: at least %d tasks are ahead of it in queue %s", ahead, t.Queue)
	}
	if q.Settings.BegunFirst {
		predictable = false
		text += "; new children and woken tasks go before the backlog (begun_first)"
	}
	r := &pb.Reason{Code: waitsForTurn, Position: ahead}
	d := e.View.Pace(t.Queue).For(ahead)
	outlasts := func(limit *pb.Reason) bool { return limit.GetUntil().AsTime().UnixMicro() > e.View.Now()+d }
	if predictable && d > 0 && ahead > 0 && !slices.ContainsFunc(limits, outlasts) {
		r.Until = message.Timestamp(e.View.Now() + d)
		text += fmt.Sprintf("; at the recent rate it would start at about %s", clock(e.View.Now()+d))
	}
	if t.ExpiresAt != 0 {
		text += fmt.Sprintf("; it expires unless it starts by %s", clock(t.ExpiresAt))
	}
	r.Message = text
	return r
}

// OperationsAhead returns the unfinished bulk operations that have yet to visit t. It does not
// evaluate their filters.
func OperationsAhead(v *raftfsm.View, t *task.Task) []task.Operation {
	return slices.DeleteFunc(v.UnfinishedOperations(), func(op task.Operation) bool {
		return op.Finished() || t.ID >= op.ID || uint64(t.ID) <= op.Cursor.A || !slices.Contains(op.States, t.State) ||
			op.Queue != "" && op.Queue != t.Queue || op.Kind != "" && op.Kind != t.Kind
	})
}

// Operations returns a reason for each operation whose filter matches t. It compiles filters, so it
// must not be called under the state's lock.
func Operations(ctx context.Context, ops []task.Operation, t *task.Task, now time.Time) (out []*pb.Reason) {
	for i := range ops {
		op := &ops[i]
		f, err := filter.Stored(op.Filter)
		if err != nil { // a filter from a later version; the leader stops that operation
			continue
		}
		if yes, err := f.Match(t, now.UnixMicro(), ctx.Err); err == nil && yes {
			out = append(out, &pb.Reason{Code: "operation", Message: fmt.Sprintf(
				"is selected by operation %s (%s, %s), which will %s it unless it changes first", op.ID, op.Action, op.State, op.Action)})
		}
	}
	return out
}
