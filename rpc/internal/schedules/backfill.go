package schedules

import (
	"cmp"
	"context"
	"errors"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/cron"
)

const (
	// defaultBackfill is the default limit on the ticks of a backfill.
	defaultBackfill = 100
	// maxBackfillBytes limits the total payload size of a backfill.
	maxBackfillBytes = 64 << 20
)

// BackfillSchedule creates the runs of past ticks.
func (s *Service) BackfillSchedule(ctx context.Context, req *pb.BackfillScheduleRequest) (*pb.BackfillScheduleResponse, error) {
	if err := checkSchedule(req); err != nil {
		return nil, err
	}
	for ctx.Err() == nil {
		out, err := s.tryBackfill(ctx, req)
		if !errors.Is(err, task.ResolveAgain) {
			return out, err
		}
	}
	return nil, ctx.Err()
}

// tryBackfill plans a backfill and proposes it. It returns task.ResolveAgain if another backfill
// came between the two.
func (s *Service) tryBackfill(ctx context.Context, req *pb.BackfillScheduleRequest) (*pb.BackfillScheduleResponse, error) {
	now, err := s.tickSearchStart(ctx)
	if err != nil {
		return nil, err
	}
	var schedule task.Schedule
	err = s.withSchedule(ctx, req.GetName(), false, func(_ *raftfsm.View, found *task.Schedule) { schedule = *found })
	if err != nil {
		return nil, err
	}
	nominals, err := backfillTicks(&schedule, req, now)
	if err != nil {
		return nil, err
	}
	plan, isRetry, err := s.readBackfillPlan(ctx, req, nominals, now)
	if err != nil {
		return nil, err
	}

	cmd := &task.BackfillSchedule{Name: schedule.Name, Nominals: nominals}
	var refusal error
	if !req.GetRerun() {
		cmd.Guard = plan.guard()
		refusal = plan.check()
	}
	if refusal != nil && !req.GetDryRun() && !isRetry {
		return nil, refusal
	}
	if err := checkBackfillSize(&schedule, cmd.Fires()); err != nil {
		return nil, err
	}
	if req.GetDryRun() || len(nominals) == 0 {
		return previewBackfill(plan, req.GetRerun(), refusal), nil
	}

	if schedule.Policy.ExpandAll {
		for _, nominal := range nominals {
			cmd.Offsets = append(cmd.Offsets, cron.Offset(&schedule.Spec, nominal))
		}
	}
	result, err := s.proposeChange(ctx, schedule.Name, req.GetRequestId(), cmd)
	if err != nil {
		return nil, err
	}
	if len(result.Items) > len(nominals) { // a retry without an end time may cover more ticks, but not fewer
		return nil, fault.ErrMixedUp
	}
	return viewBackfill(schedule.Name, plan, result.Items), nil
}

// readBackfillPlan also reports whether the request has already been applied. Its own ticks may
// then have displaced others from the history.
func (s *Service) readBackfillPlan(
	ctx context.Context, req *pb.BackfillScheduleRequest, nominals []task.Time, now task.Time,
) (plan *backfillPlan, isRetry bool, err error) {
	request := &task.Request{ID: req.GetRequestId(), Command: &task.BackfillSchedule{Name: req.GetName()}}
	if err := node.Scope(ctx, s.node, request); err != nil {
		return nil, false, err
	}
	var planErr error
	err = s.withSchedule(ctx, req.GetName(), false, func(v *raftfsm.View, schedule *task.Schedule) {
		plan, planErr = planBackfill(v, schedule, nominals, now)
		isRetry = request.ID != "" && len(v.RecordedItems(request)) > 0
	})
	return plan, isRetry, cmp.Or(err, planErr)
}

// previewBackfill returns the response to a dry run.
func previewBackfill(plan *backfillPlan, rerun bool, refusal error) *pb.BackfillScheduleResponse {
	out := &pb.BackfillScheduleResponse{HistorySince: message.Timestamp(plan.since)}
	if refusal != nil {
		out.Refusal = fault.Status(refusal).Message()
	}
	for _, tick := range plan.ticks {
		result := addBackfillResult(out, plan, tick, 0)
		if err := tick.refusal(); err != nil && !rerun {
			result.Error = fault.Part(err)
		}
		result.Skipped = !rerun && tick.isSkipped()
	}
	return out
}

// viewBackfill returns the response to a backfill that was applied.
func viewBackfill(schedule string, plan *backfillPlan, items []task.Item) *pb.BackfillScheduleResponse {
	out := &pb.BackfillScheduleResponse{HistorySince: message.Timestamp(plan.since)}
	for i, item := range items {
		switch tick := plan.ticks[i]; {
		case item.Code == task.WrongState:
			addBackfillResult(out, plan, tick, 0).Error = fault.Part(fault.Invalid(
				"this tick's dead letters exceed what one backfill may replace: backfill it separately, or cancel them first"))
		case item.Code != task.OK:
			addBackfillResult(out, plan, tick, 0).Error = fault.Part(message.TickError(schedule, item))
		case item.ID == 0 && tick.refusal() != nil:
			addBackfillResult(out, plan, tick, 0).Error = fault.Part(tick.refusal())
		case item.ID == 0:
			addBackfillResult(out, plan, tick, 0).Skipped = true
		default:
			r := addBackfillResult(out, plan, tick, item.ID)
			*message.IDField(task.GroupKind(item.Other), &r.TaskId, &r.WorkflowId, &r.BatchId) = item.ID.String()
		}
	}
	return out
}

// addBackfillResult adds a tick with its history to a response.
func addBackfillResult(out *pb.BackfillScheduleResponse, plan *backfillPlan, tick plannedTick, made task.ID) *pb.BackfillResult {
	result := &pb.BackfillResult{NominalAt: message.Timestamp(tick.nominal), History: plan.history(tick, made)}
	if result.GetHistory() == tickFired {
		out.AlreadyFired++
	}
	out.Results = append(out.Results, result)
	return result
}

// checkBackfillSize limits the tasks and payloads that a number of ticks would create.
func checkBackfillSize(v *task.Schedule, ticks int) error {
	size := ticks * (len(v.Template.Payload) + 1)
	if v.Group != nil {
		if n := ticks * len(v.Group.Tasks); n > task.MaxBackfillTasks {
			return fault.Invalid("these %d ticks would create %d tasks, but a backfill may create at most %d: narrow the range",
				ticks, n, task.MaxBackfillTasks)
		}
		size = ticks * payloadBytes(v.Group)
	}
	if size > maxBackfillBytes {
		return fault.Invalid("the payloads of these %d ticks have %d bytes together, but may have at most %d: narrow the range",
			ticks, size, maxBackfillBytes)
	}
	return nil
}

// backfillTicks returns the schedule's ticks in the requested range.
func backfillTicks(v *task.Schedule, req *pb.BackfillScheduleRequest, now task.Time) ([]task.Time, error) {
	limit := int(req.GetMaxTicks())
	if limit == 0 {
		limit = defaultBackfill
	}
	if limit > task.MaxBackfill {
		return nil, fault.Invalid("max_ticks must be 1 to %d, not %d", task.MaxBackfill, limit)
	}
	if req.GetFrom() == nil {
		return nil, fault.Invalid("from is required: the start of the range to backfill")
	}
	from, err := message.Moment("", "from", req.GetFrom())
	if err != nil {
		return nil, err
	}
	to, err := message.Moment("", "to", req.GetTo())
	if err != nil {
		return nil, err
	}
	if req.GetTo() == nil {
		to = now
	}
	switch {
	case to > now:
		return nil, fault.Invalid("to is in the future: omit it, and the backfill covers the ticks until now")
	case to < from:
		return nil, fault.Invalid("to is before from")
	}
	parsed, err := cron.Stored(&v.Spec)
	if err != nil {
		return nil, specError(err)
	}
	var nominals []task.Time
	for at, _ := parsed.Tick(v.Name, from-1); at != 0 && at <= to; at, _ = parsed.Tick(v.Name, at) {
		if len(nominals) == limit {
			return nil, fault.Invalid("the range has more than %d ticks: narrow it, or raise max_ticks up to %d", limit, task.MaxBackfill)
		}
		nominals = append(nominals, at)
	}
	return nominals, nil
}
