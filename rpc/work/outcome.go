package work

import (
	"context"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// convertOutcomes converts the outcomes of a session, and calls refuse for each invalid one.
func (s *Service) convertOutcomes(session uint64, list []*pb.Outcome, refuse func(token uint64, err error)) []task.Outcome {
	outcomes := make([]task.Outcome, 0, len(list))
	for _, o := range list {
		converted, err := s.convertOutcome(o)
		if err != nil {
			refuse(o.GetToken(), err)
			continue
		}
		converted.Session = session
		outcomes = append(outcomes, converted)
	}
	return outcomes
}

// convertOutcome checks and converts an outcome. It shares the message's result.
func (s *Service) convertOutcome(o *pb.Outcome) (out task.Outcome, err error) {
	if out.ID, err = message.TaskID("outcomes.task_id", o.GetTaskId()); err != nil {
		return out, err
	}
	out.Token = o.GetToken()
	if out.Token == 0 {
		return out, fault.Invalid("outcomes.token is required: the lease's token")
	}
	out.UsedSteps = o.GetUsedSteps() && s.featureLevel() >= task.LevelKnownSteps
	switch r := o.GetResult().(type) {
	case *pb.Outcome_Completed, *pb.Outcome_CompletedJson:
		out.Kind, out.MissedSteps = task.OutcomeComplete, message.MissedSteps(o.GetMissedSteps(), s.featureLevel)
		out.Data, err = s.result(o.GetCompleted(), o.GetCompletedJson())
		return out, err
	case *pb.Outcome_Crashed:
		err = failed(&out, &pb.Failure{Message: r.Crashed})
		if s.featureLevel() >= task.LevelCrashOutcome {
			out.Kind = task.OutcomeCrash
		}
		return out, err
	case *pb.Outcome_Failed:
		return out, failed(&out, r.Failed)
	case *pb.Outcome_SnoozedSeconds:
		out.Kind = task.OutcomeSnooze
		out.Data = s.unreached(o.GetUnreached())
		out.Hold = s.keyHold(o.GetHoldKey())
		out.Delay, err = message.Microseconds("outcomes.", "snoozed_seconds", r.SnoozedSeconds)
		return out, err
	case *pb.Outcome_Suspended:
		out.MissedSteps = message.MissedSteps(o.GetMissedSteps(), s.featureLevel)
		return out, s.suspension(&out, r.Suspended)
	case *pb.Outcome_Released:
		out.Kind = s.releaseKind(o.GetUnstarted())
		return out, nil
	}
	return out, fault.Invalid("outcomes.result is required: completed, failed, crashed, snoozed_seconds, released or suspended")
}

// result checks a task's result. Like suspension, it refuses what the proposer would, because that
// would fail other outcomes too.
func (s *Service) result(data []byte, value *structpb.Value) ([]byte, error) {
	data, err := s.limits.Result(data, value)
	if len(data) > message.MaxTaskBytes && s.featureLevel() < raftfsm.LevelLargeEntries {
		return nil, fault.OverLimit("result", len(data), "bytes", message.MaxTaskBytes, "finish upgrading all members to allow 1 MiB")
	}
	return data, err
}

func (s *Service) suspension(out *task.Outcome, in *pb.Suspension) error {
	if s.featureLevel() < task.LevelSteps {
		return fault.Invalid("suspended requires feature level %d: finish upgrading all members", task.LevelSteps)
	}
	out.Shielded = in.GetShielded() && s.featureLevel() >= task.LevelStepRules // below that level, nothing interrupts a wait
	return message.Suspension(out, in)
}

func failed(out *task.Outcome, f *pb.Failure) (err error) {
	out.Kind = task.OutcomeFail
	if f.GetPermanent() {
		out.Kind = task.OutcomeFailPermanent
	}
	out.Data = []byte(message.CutText(f.GetMessage(), message.MaxErrorText))
	out.Delay, err = message.Microseconds("", "failure.retry_after_seconds", f.GetRetryAfterSeconds())
	return err
}

// resolveOutcomes looks up the tasks of the outcomes that the state machine rejected. It
// acknowledges duplicates of a recorded outcome, and refuses the rest.
func (w *workStream) resolveOutcomes(b *batch) {
	for i := range b.unresolved {
		o := &b.unresolved[i]
		if _, err := w.svc.recorded(permit.With(context.Background(), w.permit), o); err != nil {
			b.refused = append(b.refused, &pb.Refusal{Token: o.Token, Status: fault.Part(err)})
			continue
		}
		b.acked = append(b.acked, o.Token)
	}
	clear(b.unresolved)
	b.unresolved = b.unresolved[:0]
}

// recorded returns the task's state if o duplicates its recorded outcome, and otherwise the reason
// for rejecting o. A stale read is sufficient, because this member has applied the command that
// found the lease missing.
func (s *Service) recorded(ctx context.Context, o *task.Outcome) (state task.State, err error) {
	err = s.node.Read(ctx, true, func(v *raftfsm.View) error {
		t, ok, err := v.Task(o.ID)
		switch {
		case err != nil:
			return err
		case !ok || !permit.From(ctx).CoversLease(&t):
			return &fault.Task{ID: o.ID, Code: task.NotLive}
		case !repeats(&t, o):
			return &fault.Task{ID: o.ID, Code: task.StaleToken, State: t.State}
		}
		state = t.State
		return nil
	})
	return state, err
}

// repeats reports whether o is the outcome that ended the task's last lease.
func repeats(t *task.Task, o *task.Outcome) bool {
	if o.Kind == task.OutcomeUnstarted && t.Token < o.Token { // an undone lease leaves the task with its previous token
		return t.State != task.Running
	}
	if t.Token != o.Token {
		return false
	}
	switch o.Kind {
	case task.OutcomeComplete:
		return t.State == task.Completed || t.State == task.Cancelled && t.Cancellation.Delivered != 0 && t.Reason == t.Cancellation.Reason
	case task.OutcomeFail, task.OutcomeFailPermanent:
		if t.State == task.Running || t.State.Finished() || len(t.Errors) == 0 || t.Errors[len(t.Errors)-1].Step != "" {
			return false
		}
		// A released lease does not use up its attempt number, so the last error may belong to the
		// previous lease. Compare the times too.
		last := t.Errors[len(t.Errors)-1]
		return last.Attempt == t.Attempt && last.At >= t.StartedAt && (last.Cause == task.CauseFailed || last.Cause == task.CausePermanent)
	case task.OutcomeCrash:
		if t.State == task.Running || len(t.Errors) == 0 {
			return false
		}
		lost := t.Errors[len(t.Errors)-1]
		return lost.Cause == task.CauseWorkerLost && lost.Attempt == t.Attempt && lost.At >= t.StartedAt
	case task.OutcomeSuspend:
		return t.State == task.Scheduled || t.State == task.Pending || t.State == task.Blocked || t.GaveUp()
	default: // a snooze or release, which is satisfied by any end of the lease that left the task waiting
		return t.State == task.Scheduled || t.State == task.Pending || t.GaveUp()
	}
}

// Complete records that an attempt succeeded.
func (s *Service) Complete(ctx context.Context, req *pb.CompleteRequest) (*pb.CompleteResponse, error) {
	o, err := unaryOutcome(req.GetTaskId(), req.GetToken())
	if err != nil {
		return nil, err
	}
	o.Kind, o.MissedSteps = task.OutcomeComplete, message.MissedSteps(req.GetMissedSteps(), s.featureLevel)
	if o.Data, err = s.result(req.GetResult(), req.GetResultJson()); err != nil {
		return nil, err
	}
	_, err = s.finish(ctx, o)
	return &pb.CompleteResponse{}, err
}

// Fail records that an attempt failed.
func (s *Service) Fail(ctx context.Context, req *pb.FailRequest) (*pb.FailResponse, error) {
	o, err := unaryOutcome(req.GetTaskId(), req.GetToken())
	if err != nil {
		return nil, err
	}
	if err := failed(&o, req.GetFailure()); err != nil {
		return nil, err
	}
	o.UsedSteps = req.GetUsedSteps() && s.featureLevel() >= task.LevelKnownSteps
	state, err := s.finish(ctx, o)
	return &pb.FailResponse{State: message.States[state]}, err
}

// unreached returns the data of a snooze that did not reach the handler, or nil if there is none or
// the cluster cannot record it.
func (s *Service) unreached(reason string) []byte {
	if reason == "" || s.featureLevel() < task.LevelUnreached {
		return nil
	}
	return []byte(message.Clip(reason))
}

// keyHold converts the hold of a snooze. It returns nil if there is none or the cluster cannot
// record it.
func (s *Service) keyHold(in *pb.KeyHold) *task.KeyHold {
	if in == nil || s.featureLevel() < task.LevelHolds {
		return nil
	}
	return &task.KeyHold{Reason: message.CutText(in.GetReason(), task.MaxHoldReason)}
}

// Snooze postpones a task without counting the attempt.
func (s *Service) Snooze(ctx context.Context, req *pb.SnoozeRequest) (*pb.SnoozeResponse, error) {
	o, err := unaryOutcome(req.GetTaskId(), req.GetToken())
	if err != nil {
		return nil, err
	}
	o.Kind = task.OutcomeSnooze
	o.Data = s.unreached(req.GetUnreached())
	o.Hold = s.keyHold(req.GetHoldKey())
	if o.Delay, err = message.Microseconds("", "delay_seconds", req.GetDelaySeconds()); err != nil {
		return nil, err
	}
	_, err = s.finish(ctx, o)
	return &pb.SnoozeResponse{}, err
}

// releaseKind returns the outcome of a release. A cluster that cannot undo a lease records a plain
// release.
func (s *Service) releaseKind(unstarted bool) task.OutcomeKind {
	if unstarted && s.featureLevel() >= task.LevelUnstarted {
		return task.OutcomeUnstarted
	}
	return task.OutcomeRelease
}

// Release returns a task to its queue without counting the attempt.
func (s *Service) Release(ctx context.Context, req *pb.ReleaseRequest) (*pb.ReleaseResponse, error) {
	o, err := unaryOutcome(req.GetTaskId(), req.GetToken())
	if err != nil {
		return nil, err
	}
	o.Kind = s.releaseKind(req.GetUnstarted())
	_, err = s.finish(ctx, o)
	return &pb.ReleaseResponse{}, err
}

// Suspend ends an attempt until journal entries are ready. It serves the method of StepService.
func (s *Service) Suspend(ctx context.Context, req *pb.SuspendRequest) (*pb.SuspendResponse, error) {
	o, err := unaryOutcome(req.GetTaskId(), req.GetToken())
	if err != nil {
		return nil, err
	}
	if err := s.suspension(&o, req.GetSuspension()); err != nil {
		return nil, err
	}
	o.MissedSteps = message.MissedSteps(req.GetMissedSteps(), s.featureLevel)
	state, err := s.finish(ctx, o)
	return &pb.SuspendResponse{State: message.States[state]}, err
}

func unaryOutcome(id string, token uint64) (o task.Outcome, err error) {
	if o.ID, err = message.TaskID("task_id", id); err != nil {
		return o, err
	}
	o.Token = token
	if token == 0 {
		return o, fault.Invalid("token is required: the lease's token")
	}
	return o, nil
}

// finish records one outcome and returns the task's state after it.
func (s *Service) finish(ctx context.Context, o task.Outcome) (task.State, error) {
	holder := s.HolderOf(task.LeaseRef{ID: o.ID, Token: o.Token})
	res, err := node.Propose(ctx, s.node, &task.Finish{Outcomes: []task.Outcome{o}}, true)
	if err != nil {
		return task.None, err
	}
	if holder != 0 {
		s.dispatch.reportedEarlier(holder, o.Kind)
	}
	s.RenewAs(ctx, holder)
	return s.stateAfter(ctx, &o, &res.Items[0])
}

// stateAfter returns the state that an outcome left its task in, or why the outcome is refused.
func (s *Service) stateAfter(ctx context.Context, o *task.Outcome, item *task.Item) (task.State, error) {
	switch item.Code {
	case task.OK:
		return item.State, nil
	case task.NotLive, task.StaleToken:
		return s.recorded(ctx, o)
	default:
		return task.None, &fault.Task{ID: o.ID, Code: item.Code, State: item.State}
	}
}
