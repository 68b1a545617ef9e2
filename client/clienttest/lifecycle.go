package clienttest

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/internal/base/view"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// The methods in this file apply the servers' rules for tasks that have not started. Their callers
// hold mu.

func (k *storedTask) ended() bool {
	return k.task.GetState() == rowlockv1.Task_cancelled || k.task.GetState() == rowlockv1.Task_dead_letter
}

// expired reports whether the task's TTL or its give-up period has passed.
func (k *storedTask) expired(now time.Time) bool {
	passed := func(limit *timestamppb.Timestamp) bool { return limit != nil && !limit.AsTime().After(now) }
	return passed(k.task.GetExpiresAt()) || passed(k.task.GetGiveUpAt())
}

// startGiveUpPeriod makes the task's give-up period, if it has one, begin at its run time.
func (k *storedTask) startGiveUpPeriod() {
	if period := k.task.GetGiveUpAfterSeconds(); period > 0 {
		k.task.GiveUpAt = timestamppb.New(k.runAt.Add(duration(period)))
	}
}

// holder returns the task that holds t's unique key, or nil. It may have ended within its window.
func (s *store) holder(t *rowlockv1.NewTask) *storedTask {
	k := s.keys[[2]string{t.GetQueue(), t.GetUniqueKey()}]
	if k == nil || (k.ended() && !k.windowEnd.After(time.Now())) {
		return nil
	}
	return k
}

// admit returns the reason to refuse t, or else the holder of its unique key if that task keeps the
// key.
func (s *store) admit(t *rowlockv1.NewTask) (holder *storedTask, refusal *rowlockv1.EnqueueResult) {
	if b := s.batches[t.GetBatchId()]; t.GetBatchId() != "" {
		if b == nil {
			return nil, refuse(codes.NotFound, "no_such_batch", "no batch "+t.GetBatchId())
		}
		if b.GetState() != rowlockv1.Batch_open {
			return nil, refuse(codes.FailedPrecondition, "batch_closed", "batch "+t.GetBatchId()+" is closed")
		}
	}
	if _, failure := s.parents(t, ""); failure != rowlockv1.Task_unspecified {
		return nil, refuse(codes.FailedPrecondition, "dependency_failed", "a required parent task has failed or was cancelled")
	}
	holder = s.holder(t)
	debounced := t.GetUniqueMode() == rowlockv1.UniqueMode_debounce
	otherKind := holder != nil && holder.task.GetKind() != t.GetKind()
	if otherKind && !debounced {
		return nil, holder.taken()
	}
	if holder == nil || t.GetUniqueMode() == rowlockv1.UniqueMode_replace || (debounced && (holder.ended() || otherKind)) {
		return nil, nil
	}
	return holder, nil
}

// enqueue adds a task, applying its unique mode if the key is taken.
func (s *store) enqueue(t *rowlockv1.NewTask) *rowlockv1.EnqueueResult {
	holder, refusal := s.admit(t)
	switch {
	case refusal != nil:
		return refusal
	case holder == nil:
		return &rowlockv1.EnqueueResult{TaskId: s.create(t, "").GetId()}
	case t.GetUniqueMode() == rowlockv1.UniqueMode_debounce:
		s.debounce(holder, t)
	case t.GetUniqueMode() != rowlockv1.UniqueMode_return:
		return holder.taken()
	}
	s.join(holder, t.GetBatchId())
	return &rowlockv1.EnqueueResult{TaskId: holder.task.GetId(), Existing: true}
}

func (k *storedTask) taken() *rowlockv1.EnqueueResult {
	r := refuse(codes.AlreadyExists, "unique_taken", "the unique key is taken by task "+k.task.GetId())
	r.TaskId = k.task.GetId()
	r.Existing = true
	return r
}

func (s *store) join(k *storedTask, batch string) {
	if batch != "" && !k.ended() && !slices.Contains(k.batches, batch) {
		k.batches = append(k.batches, batch)
		s.members[batch] = append(s.members[batch], k)
	}
}

// withoutTypes returns a copy of labels without those that describe the payload.
func withoutTypes(labels map[string]string) map[string]string {
	own := maps.Collect(maps.All(labels))
	maps.DeleteFunc(own, func(key, _ string) bool { return strings.HasPrefix(key, protocol.TypesLabel) })
	return own
}

// debounce gives k the payload, labels and cost of t, and postpones it. Its remaining time to live
// and a new give-up period count from the new run time.
func (s *store) debounce(k *storedTask, t *rowlockv1.NewTask) {
	labels := t.GetLabels()
	if len(withoutTypes(labels)) == 0 {
		labels = withoutTypes(k.task.GetLabels())
		maps.Copy(labels, t.GetLabels())
	}
	k.request.Payload = t.GetPayload()
	k.request.Labels = labels
	k.task.Payload = t.GetPayload()
	k.task.PayloadBytes = uint32(len(t.GetPayload()))
	k.task.Labels = labels
	k.request.Cost = t.Cost
	k.task.Cost = t.Cost
	if t.GiveUpAfterSeconds != nil {
		k.request.GiveUpAfterSeconds = t.GiveUpAfterSeconds
		k.task.GiveUpAfterSeconds = t.GiveUpAfterSeconds
	}

	delay := duration(t.GetDelaySeconds())
	before := max(time.Until(k.runAt), 0)
	if limit := t.GetDebounceMaxSeconds(); limit > 0 {
		delay = max(min(delay, duration(limit)-time.Since(k.task.GetEnqueuedAt().AsTime())), 0)
	}
	k.runAt = time.Now().Add(delay)
	if k.task.GetExpiresAt() != nil {
		k.task.ExpiresAt = timestamppb.New(k.task.GetExpiresAt().AsTime().Add(delay - before))
	}
	k.startGiveUpPeriod()
	s.setTimers(k)
	s.update(k)
}

var copyOptions = view.Options[rowlockv1.Task, rowlockv1.NewTask](view.NewRules())

// create stores a task that was admitted. It takes its unique key.
func (s *store) create(t *rowlockv1.NewTask, workflow string) *rowlockv1.Task {
	if k := s.holder(t); k != nil && !k.ended() && t.GetUniqueMode() == rowlockv1.UniqueMode_replace {
		s.end(k, rowlockv1.Task_cancelled, "replaced")
	}
	now := time.Now()
	out := &rowlockv1.Task{
		Id: s.id(), Payload: t.GetPayload(), PayloadBytes: uint32(len(t.GetPayload())), EnqueuedAt: timestamppb.New(now),
		DependsOn: t.GetDependsOn(), Dependencies: t.GetDependencies(), OnParentFailure: t.GetOnParentFailure(),
		Ref: t.GetRef(), BatchId: t.GetBatchId(), WorkflowId: workflow,
	}
	copyOptions(out, t)
	out.MaxAttempts = cmp.Or(t.GetMaxAttempts(), 25)
	if t.Priority == nil {
		out.Priority = 5
	}
	k := &storedTask{request: t, task: out, runAt: now.Add(duration(t.GetDelaySeconds()))}
	if at := t.GetRunAt().AsTime(); at.After(now) {
		k.runAt = at
	}
	if t.GetTtlSeconds() > 0 {
		out.ExpiresAt = timestamppb.New(k.runAt.Add(duration(t.GetTtlSeconds())))
	}
	k.startGiveUpPeriod()
	if t.GetUniqueKey() != "" {
		s.takeKey(k, now)
	}
	s.join(k, t.GetBatchId())
	s.tasks = append(s.tasks, k)
	s.link(k)
	s.setTimers(k)
	s.update(k)
	return out
}

// takeKey gives a new task its unique key. A debounce shortens no open window.
func (s *store) takeKey(k *storedTask, now time.Time) {
	k.windowEnd = now.Add(duration(k.request.GetUniqueWindowSeconds()))
	previous := s.holder(k.request)
	if previous != nil && k.request.GetUniqueMode() == rowlockv1.UniqueMode_debounce && previous.windowEnd.After(k.windowEnd) {
		k.windowEnd = previous.windowEnd
	}
	s.keys[[2]string{k.request.GetQueue(), k.request.GetUniqueKey()}] = k
}

func memberName(workflow, ref string) string { return workflow + "/" + ref }

// dependenciesOf returns all dependencies of a task, each with the name of its parent.
func dependenciesOf(t *rowlockv1.NewTask, workflow string) iter.Seq2[string, *rowlockv1.Dependency] {
	return func(yield func(string, *rowlockv1.Dependency) bool) {
		all := slices.Clone(t.GetDependencies())
		for _, id := range t.GetDependsOn() {
			all = append(all, &rowlockv1.Dependency{TaskId: id})
		}
		for _, d := range all {
			if !yield(cmp.Or(d.GetTaskId(), memberName(workflow, d.GetRef())), d) {
				return
			}
		}
	}
}

// names returns the names by which other tasks can depend on k.
func (k *storedTask) names() []string {
	if workflow := k.task.GetWorkflowId(); workflow != "" {
		return []string{k.task.GetId(), memberName(workflow, k.task.GetRef())}
	}
	return []string{k.task.GetId()}
}

// link records a task under its names, and as a dependent of its parents.
func (s *store) link(k *storedTask) {
	for _, name := range k.names() {
		s.byName[name] = k
	}
	for parent := range dependenciesOf(k.request, k.task.GetWorkflowId()) {
		s.dependents[parent] = append(s.dependents[parent], k)
	}
}

// setTimers makes refresh update a task at its run time and its deadlines.
func (s *store) setTimers(k *storedTask) {
	var times []time.Time
	if k.runAt.After(time.Now()) {
		times = append(times, k.runAt)
	}
	for _, deadline := range []*timestamppb.Timestamp{k.task.GetExpiresAt(), k.task.GetGiveUpAt()} {
		if deadline != nil {
			times = append(times, deadline.AsTime())
		}
	}
	for _, at := range times {
		i := sort.Search(len(s.timers), func(i int) bool { return s.timers[i].at.After(at) })
		s.timers = slices.Insert(s.timers, i, timer{at: at, task: k})
	}
}

// parents reports whether t waits for a parent. If one that must succeed has failed, it also returns
// the state in which t ends. A parent that is not stored counts as unfinished, so that a test can
// make up its ID.
func (s *store) parents(t *rowlockv1.NewTask, workflow string) (waits bool, failure rowlockv1.Task_State) {
	for name, d := range dependenciesOf(t, workflow) {
		parent := s.byName[name]
		hasEnded := parent != nil && parent.ended()
		waits = waits || !hasEnded
		if !hasEnded || d.GetWhen() == rowlockv1.Dependency_failure || d.GetWhen() == rowlockv1.Dependency_any {
			continue
		}
		awaitsRetry := workflow != "" && parent.task.GetState() == rowlockv1.Task_dead_letter
		if t.GetOnParentFailure() == rowlockv1.ParentFailure_cancel && !awaitsRetry {
			return waits, rowlockv1.Task_cancelled
		}
		failure = rowlockv1.Task_dead_letter
	}
	return waits, failure
}

// update derives the state of a task from its parents and the time.
func (s *store) update(k *storedTask) {
	if k.ended() {
		return
	}
	waits, failure := s.parents(k.request, k.task.GetWorkflowId())
	k.task.RunAt = nil
	switch now := time.Now(); {
	case failure != rowlockv1.Task_unspecified:
		s.end(k, failure, "dependency_failed")
	case k.expired(now):
		s.end(k, rowlockv1.Task_dead_letter, "expired")
	case waits:
		k.task.State = rowlockv1.Task_blocked
	case k.runAt.After(now):
		k.task.State = rowlockv1.Task_scheduled
		k.task.RunAt = timestamppb.New(k.runAt)
	default:
		k.task.State = rowlockv1.Task_pending
	}
}

// refresh updates the tasks whose run time or expiry has come.
func (s *store) refresh() {
	for now := time.Now(); len(s.timers) > 0 && !s.timers[0].at.After(now); {
		k := s.timers[0].task
		s.timers = s.timers[1:]
		s.update(k)
	}
}

// end ends a task, creates the failure task of a dead letter, and updates those that depend on it.
func (s *store) end(k *storedTask, state rowlockv1.Task_State, reason string) {
	k.task.State = state
	k.task.Reason = reason
	k.task.FinishedAt = timestamppb.Now()
	if k.task.GetOnFailure() != nil && state == rowlockv1.Task_dead_letter && !k.awaitsRetry() {
		s.reportFailure(k.task)
	}
	var dependents []*storedTask
	for _, name := range k.names() {
		dependents = append(dependents, s.dependents[name]...)
	}
	for _, other := range dependents {
		if other.task.GetState() == rowlockv1.Task_blocked {
			s.update(other)
		} else if other.awaitsRetry() {
			if _, failure := s.parents(other.request, other.task.GetWorkflowId()); failure == rowlockv1.Task_cancelled {
				s.end(other, failure, "dependency_failed")
			}
		}
	}
}

// awaitsRetry reports whether the task is a dead letter only so that its workflow can be retried.
func (k *storedTask) awaitsRetry() bool {
	return k.task.GetState() == rowlockv1.Task_dead_letter && k.task.GetReason() == "dependency_failed" &&
		k.task.GetOnParentFailure() == rowlockv1.ParentFailure_cancel
}

// reportFailure creates the failure task of a dead letter.
func (s *store) reportFailure(t *rowlockv1.Task) {
	handler := t.GetOnFailure()
	report := &rowlockv1.NewTask{
		Queue: cmp.Or(handler.GetQueue(), t.GetQueue()), Kind: handler.GetKind(), Payload: t.GetPayload(), Priority: new(t.GetPriority()),
		Labels: t.GetLabels(), TraceContext: t.GetTraceContext(),
	}
	if report.GetQueue() == t.GetQueue() {
		report.FairKey = t.GetFairKey()
	}
	if handler.GetQueue() == "" {
		report.Require = t.GetRequire()
	}
	s.create(report, "").Failure = &rowlockv1.FailedTask{TaskId: t.GetId(), Kind: t.GetKind(), Queue: t.GetQueue(), Reason: t.GetReason()}
}

// counted returns a copy of a batch with the counts of its tasks.
func (s *store) counted(batch *rowlockv1.Batch) *rowlockv1.Batch {
	b := proto.CloneOf(batch)
	for _, k := range s.members[b.GetId()] {
		b.Total++
		switch k.task.GetState() {
		case rowlockv1.Task_cancelled:
			b.Cancelled++
		case rowlockv1.Task_dead_letter:
			b.DeadLetter++
		default:
			b.Waiting++
		}
	}
	return b
}
