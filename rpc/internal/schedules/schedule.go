package schedules

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/internal/base/longlock"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/rpc/internal/page"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/cron"
)

// Service implements rowlock.v1.ScheduleService.
type Service struct {
	pb.UnimplementedScheduleServiceServer
	node  node.Lessor
	now   func() time.Time
	waits *diagnosis.Waits

	// nameLocks serializes the commands on each schedule; proposeChange gives the reason. It is
	// indexed by the hash of a schedule's name.
	nameLocks [256]longlock.Mutex
}

// New returns the service. A member must have only one, because it serializes the commands on each
// schedule.
func New(n node.Lessor, now func() time.Time, waits *diagnosis.Waits) *Service {
	return &Service{node: n, now: now, waits: waits}
}

// PutSchedule creates or replaces a schedule.
func (s *Service) PutSchedule(
	ctx context.Context,
	req *pb.PutScheduleRequest,
) (*pb.PutScheduleResponse, error) {
	if err := checkSchedule(req); err != nil {
		return nil, err
	}
	if err := unpackSchedule(req); err != nil {
		return nil, err
	}

	cmd, parsed, warnings, err := s.put(req)
	if err != nil {
		return nil, err
	}

	now, err := s.tickSearchStart(ctx)
	if err != nil {
		return nil, err
	}

	// A template is the task that a tick enqueues. If it debounces, it replaces the payload of an
	// existing task, whose failure handler may be in a queue that this caller may not use. A tick has
	// no caller to authorize, so the templates of a restricted caller get NewTask.Scoped here. With
	// that flag, a tick leaves the existing task unchanged if the template does not name the
	// queue of that task's failure handler.
	permit.From(ctx).ScopeTemplates(templatesOf(&cmd.Template, cmd.Group))
	cmd.Next, cmd.Due = parsed.Tick(cmd.Name, now)

	skipped, err := s.checkTicks(ctx, cmd, parsed, req.GetSkipIfEnded())
	if err != nil {
		return nil, err
	}
	if skipped {
		node.SkipAudit(ctx)
		warnings = append(warnings, "it is skipped, because all its ticks are in the past")
		return &pb.PutScheduleResponse{
			Schedule: View(Preview(cmd), true /* whole */),
			Warnings: warnings,
			Skipped:  new(true),
		}, nil
	}

	if req.GetDryRun() {
		out, err := s.preview(ctx, cmd, parsed)
		if err != nil {
			return nil, err
		}
		warnings = append(warnings, s.putWarnings(ctx, cmd)...)
		return &pb.PutScheduleResponse{Schedule: out, Warnings: warnings}, nil
	}

	if err := s.store(ctx, cmd, parsed, req.GetRequestId()); err != nil {
		return nil, err
	}
	out, err := s.describeSchedule(ctx, req.GetName(), false /* stale */)
	if err != nil {
		return nil, err
	}
	warnings = append(warnings, s.putWarnings(ctx, cmd)...)
	return &pb.PutScheduleResponse{Schedule: out, Warnings: warnings}, nil
}

// preview returns the schedule that a dry run would store. A dry run proposes nothing, so preview
// checks the permissions and the condition itself.
func (s *Service) preview(
	ctx context.Context,
	cmd *task.PutSchedule,
	parsed *cron.Schedule,
) (*pb.Schedule, error) {
	if err := permit.From(ctx).Commands(ctx, cmd); err != nil {
		return nil, err
	}

	previewed := Preview(cmd)
	var overwrites bool
	s.node.Inspect(func(state task.View) {
		overwrites = state.OverwritesSchedule(cmd)
		previewed.Runs, previewed.Ended = state.ProgressAfter(cmd)
	})
	if overwrites {
		return nil, cmd.If.Refusal()
	}
	if previewed.Ended != task.NotEnded {
		previewed.Next = 0
		previewed.Due = 0
	}

	out := View(previewed, true /* whole */)
	if previewed.Next != 0 {
		out.NextTimes = nextTimes(parsed, previewed)
	}
	return out, nil
}

// store proposes a put. If the stored schedule fires the put's first tick before the put is applied,
// the state machine returns ResolveAgain, and the first tick is computed again.
func (s *Service) store(
	ctx context.Context,
	cmd *task.PutSchedule,
	parsed *cron.Schedule,
	requestID string,
) error {
	for range node.MaxRounds {
		if err := s.proposeIfChanged(ctx, cmd, requestID); !errors.Is(err, task.ResolveAgain) {
			return err
		}
		now, err := s.tickSearchStart(ctx)
		if err != nil {
			return err
		}
		cmd.Next, cmd.Due = parsed.Tick(cmd.Name, now)
	}
	return fault.New(codes.Aborted, "resolve_again",
		"the ticks of schedule %q keep overtaking this change: send it again, or pause the schedule first", cmd.Name)
}

// proposeIfChanged proposes a schedule unless it is unchanged. Programs declare their schedules at
// every start, which must succeed even if the cluster is too full to accept a write.
func (s *Service) proposeIfChanged(
	ctx context.Context,
	cmd *task.PutSchedule,
	requestID string,
) error {
	request := &task.Request{ID: requestID, Command: cmd}
	if err := node.Scope(ctx, s.node, request); err != nil {
		return err
	}

	var unchanged bool
	err := s.node.Read(ctx, false /* stale */, func(v *raftfsm.View) error {
		// A retry of a request that was already applied also finds the schedule unchanged. It is
		// proposed anyway, so that the response is marked as replayed.
		stored, _ := v.Schedule(cmd.Name)
		unchanged = v.HasSchedule(cmd) && stored.Declared == cmd.Declared && !v.HasResponse(request)
		return nil
	})
	if err != nil {
		return err
	}

	// Nothing is proposed, so there is nothing to audit, and the permissions must be checked here.
	if unchanged {
		node.SkipAudit(ctx)
		return permit.From(ctx).Commands(ctx, cmd)
	}

	if cmd.Offset, err = s.offsetOfDueTick(ctx, cmd); err != nil {
		return err
	}
	_, err = s.proposeChange(ctx, cmd.Name, requestID, cmd)
	return err
}

// offsetOfDueTick returns the time zone offset at the stored schedule's next tick. If that tick is
// due when the schedule is replaced, the command may fire it, and needs the offset to do so.
func (s *Service) offsetOfDueTick(
	ctx context.Context,
	cmd *task.PutSchedule,
) (offset task.ZoneOffset, err error) {
	err = s.node.Read(ctx, false /* stale */, func(v *raftfsm.View) error {
		if old, ok := v.Schedule(cmd.Name); ok && old.Next != 0 {
			offset = cron.Offset(&cmd.Spec, old.Next)
		}
		return nil
	})
	return offset, err
}

// checkTicks refuses a schedule that has no future tick, with two exceptions:
//
//   - The schedule already exists with the same spec, so the request does not change its ticks.
//   - maySkip is set, the schedule does not exist, and it had ticks in the past. checkTicks then
//     reports it as skipped, and the caller does not store it.
//
// A schedule that exists is never skipped, because it would keep firing at its old times.
func (s *Service) checkTicks(
	ctx context.Context,
	cmd *task.PutSchedule,
	parsed *cron.Schedule,
	maySkip bool,
) (skipped bool, err error) {
	if cmd.Next != 0 {
		return false, nil
	}

	stored, err := s.storedSchedule(ctx, cmd.Name, false /* stale */)
	exists := err == nil
	_, missing := errors.AsType[*fault.Schedule](err)
	if !exists && !missing {
		return false, err
	}
	if exists && stored.Spec == cmd.Spec {
		return false, nil
	}

	_, hadTick := parsed.Next(time.Unix(0, 0))
	if !exists && maySkip && hadTick {
		return true, permit.From(ctx).Commands(ctx, cmd)
	}

	var remedy string
	if exists {
		remedy = "; to stop the existing schedule, delete it"
	}
	if cmd.Spec.Dialect == task.DialectCalendar {
		return false, fault.Invalid(
			"spec.expression has no future tick within its years, excluded dates and bounds: the schedule would never fire%s",
			remedy)
	}
	return false, fault.Invalid(
		"spec.end_at is before the first tick: the schedule would never fire%s", remedy)
}

// tickSearchStart returns the time after which to look for ticks: the current time or the time that
// the log last recorded, whichever is later.
func (s *Service) tickSearchStart(ctx context.Context) (now task.Time, err error) {
	err = s.node.Read(ctx, false /* stale */, func(v *raftfsm.View) error {
		now = max(s.now().UnixMicro(), v.Now())
		return nil
	})
	return now, err
}

// GetSchedule returns a schedule with its health.
func (s *Service) GetSchedule(
	ctx context.Context,
	req *pb.GetScheduleRequest,
) (*pb.GetScheduleResponse, error) {
	lag := node.Lag(s.node, req)
	out, err := s.describeSchedule(ctx, req.GetName(), req.GetStale())
	if err != nil {
		return nil, err
	}
	return &pb.GetScheduleResponse{Schedule: out, Lag: lag}, nil
}

// describeSchedule returns a schedule for a response, with its health and the times at which it
// fires next.
func (s *Service) describeSchedule(
	ctx context.Context,
	name string,
	stale bool,
) (*pb.Schedule, error) {
	var stored task.Schedule
	var etag *string
	var health *pb.ScheduleHealth
	err := s.withSchedule(ctx, name, stale, func(view *raftfsm.View, found *task.Schedule) {
		stored = *found
		etag = viewETag(view, name)
		health = s.newExaminer(ctx, view).Schedule(found, s.waits).ScheduleHealth
	})
	if err != nil {
		return nil, err
	}

	out := View(&stored, true /* whole */)
	out.Etag = etag
	out.Health = health
	out.EffectiveDeadlineSeconds = message.Seconds(diagnosis.Deadline(&stored))
	if parsed, err := cron.Stored(&stored.Spec); err == nil && stored.Next != 0 {
		out.NextTimes = nextTimes(parsed, &stored)
	}
	return out, nil
}

func viewETag(v *raftfsm.View, name string) *string {
	return message.ViewETag(v.ScheduleETag(name), v.FeatureLevel())
}

// storedSchedule returns a copy of a stored schedule.
func (s *Service) storedSchedule(
	ctx context.Context,
	name string,
	stale bool,
) (out task.Schedule, err error) {
	err = s.withSchedule(ctx, name, stale, func(_ *raftfsm.View, found *task.Schedule) {
		out = *found
	})
	return out, err
}

// withSchedule authorizes the request, and calls fn with the schedule and the view that it is from.
func (s *Service) withSchedule(
	ctx context.Context,
	name string,
	stale bool,
	fn func(*raftfsm.View, *task.Schedule),
) error {
	if err := checkScheduleName(name); err != nil {
		return err
	}
	return s.node.Read(ctx, stale, func(v *raftfsm.View) error {
		if err := permit.From(ctx).Schedule(v, name); err != nil {
			return err
		}
		found, ok := v.Schedule(name)
		if !ok {
			return noScheduleError(name)
		}
		fn(v, &found)
		return nil
	})
}

// newExaminer returns an Examiner that quotes only the errors that the caller may read.
func (s *Service) newExaminer(ctx context.Context, v *raftfsm.View) *diagnosis.Examiner {
	return diagnosis.NewExaminer(v, diagnosis.NewWorkers(s.node.Sessions()), s.now(), permit.From(ctx).Reads)
}

func noScheduleError(name string) error {
	return &fault.Schedule{Name: name, Code: task.NoSuchSchedule}
}

// ListSchedules returns a page of the schedules that the caller may see.
func (s *Service) ListSchedules(
	ctx context.Context,
	req *pb.ListSchedulesRequest,
) (*pb.ListSchedulesResponse, error) {
	if err := message.CheckLength("", "prefix", req.GetPrefix(), message.MaxName); err != nil {
		return nil, err
	}

	out := &pb.ListSchedulesResponse{Lag: node.Lag(s.node, req)}
	query := []string{req.GetPrefix()}
	if req.GetUnhealthy() {
		query = append(query, "unhealthy")
	}
	if req.GetPaused() {
		query = append(query, "paused")
	}
	if req.Owner != nil {
		query = append(query, "owner", req.GetOwner())
	}

	var (
		// The callbacks below share these variables: fetch creates an examiner for each view,
		// visible computes a schedule's health with it, and add puts that health into the response.
		examiner *diagnosis.Examiner // for the view of the last fetch
		health   *pb.ScheduleHealth  // of the schedule that was last found visible
		size     int                 // of the response, in bytes
	)

	workers := diagnosis.NewWorkers(s.node.Sessions())
	list := page.Filtered[task.Schedule]{
		Kind:  page.Schedules,
		Query: page.Hash(nil, query...),
		Stale: req.GetStale(),
		Step:  diagnosis.ExaminedAtOnce,
		Fetch: func(v *raftfsm.View, after page.Cursor, limit int) []task.Schedule {
			examiner = diagnosis.NewExaminer(v, workers, s.now(), permit.From(ctx).Reads)
			return v.Schedules(req.GetPrefix(), after.Name, limit)
		},
		Advance: func(at *page.Cursor, item *task.Schedule) { at.Name = item.Name },
		Visible: func(_ *raftfsm.View, item *task.Schedule) (bool, error) {
			if !permit.From(ctx).Covers(item.Queues()...) {
				return false, nil
			}
			if req.GetPaused() && !item.Paused {
				return false, nil
			}
			if req.Owner != nil && item.Declared.Owner() != req.GetOwner() {
				return false, nil
			}
			if req.GetDefinitions() && !req.GetUnhealthy() { // the health is most of the cost
				return true, nil
			}
			health = examiner.Schedule(item, s.waits).ScheduleHealth
			return health.GetUnhealthy() || !req.GetUnhealthy(), nil
		},
		Add: func(item *task.Schedule) bool {
			var view *pb.Schedule
			if req.GetDefinitions() {
				view = viewDefinition(item, true /* whole */)
				view.Etag = viewETag(examiner.View, item.Name)
			} else {
				view = View(item, false /* whole */)
				view.Health = health
			}
			size += proto.Size(view)
			if size > message.MaxReply && len(out.Schedules) > 0 {
				return false
			}
			out.Schedules = append(out.Schedules, view)
			return true
		},
	}

	var err error
	if out.NextCursor, err = list.Read(ctx, s.node, req); err != nil {
		return nil, err
	}
	return out, nil
}

// PauseSchedule stops a schedule from firing until it is resumed.
func (s *Service) PauseSchedule(
	ctx context.Context,
	req *pb.PauseScheduleRequest,
) (*pb.PauseScheduleResponse, error) {
	if err := checkSchedule(req); err != nil {
		return nil, err
	}
	err := message.CheckLength("", "reason", req.GetReason(), task.MaxScheduleReason)
	if err != nil {
		return nil, err
	}

	earlier := s.earlierPause(ctx, req.GetName())

	// The command has no field for the reason. The schedule takes the reason from the audit note
	// that is proposed with the command.
	cmd := &task.SetSchedulePaused{Name: req.GetName(), Paused: true}
	if _, err := s.proposeChange(ctx, req.GetName(), req.GetRequestId(), cmd); err != nil {
		return nil, err
	}
	return &pb.PauseScheduleResponse{Warning: s.pauseWarning(ctx, req.GetName(), earlier)}, nil
}

// ResumeSchedule resumes a schedule at its first future tick.
func (s *Service) ResumeSchedule(
	ctx context.Context,
	req *pb.ResumeScheduleRequest,
) (*pb.ResumeScheduleResponse, error) {
	if err := checkSchedule(req); err != nil {
		return nil, err
	}

	// The next tick is computed from the stored schedule. If the schedule changes before the
	// command is applied, the state machine returns ResolveAgain, and the tick is computed again.
	for round := 1; ; round++ {
		cmd, err := s.resumeCommand(ctx, req.GetName())
		if err != nil {
			return nil, err
		}
		result, err := s.proposeChange(ctx, cmd.Name, req.GetRequestId(), cmd)
		if result.Code != task.ResolveAgain {
			return &pb.ResumeScheduleResponse{}, err
		}
		if round == node.MaxRounds {
			return nil, fault.New(codes.Aborted, "resolve_again",
				"schedule %q is being changed concurrently: resume it again", cmd.Name)
		}
	}
}

// resumeCommand returns the command that resumes a schedule at its first future tick.
func (s *Service) resumeCommand(
	ctx context.Context,
	name string,
) (*task.SetSchedulePaused, error) {
	stored, err := s.storedSchedule(ctx, name, false /* stale */)
	if err != nil {
		return nil, err
	}
	parsed, err := cron.Stored(&stored.Spec)
	if err != nil {
		return nil, specError(err)
	}

	now, err := s.tickSearchStart(ctx)
	if err != nil {
		return nil, err
	}

	cmd := &task.SetSchedulePaused{Name: stored.Name, Revision: stored.Revision}
	cmd.Next, cmd.Due = parsed.Tick(stored.Name, now)
	return cmd, nil
}

// DeleteSchedule deletes a schedule.
func (s *Service) DeleteSchedule(
	ctx context.Context,
	req *pb.DeleteScheduleRequest,
) (*pb.DeleteScheduleResponse, error) {
	if err := checkSchedule(req); err != nil {
		return nil, err
	}
	condition, err := message.ETag(req.GetEtag())
	if err != nil {
		return nil, err
	}
	cmd := &task.DeleteSchedule{Name: req.GetName(), If: condition}
	_, err = s.proposeChange(ctx, req.GetName(), req.GetRequestId(), cmd)
	return &pb.DeleteScheduleResponse{}, err
}

// proposeChange proposes a command on one schedule. If the schedule does not exist, the error
// includes its name.
//
// Commands on the same name are serialized. Otherwise a command that was authorized while the name
// was unused could be applied to a schedule that another team has created in the meantime.
func (s *Service) proposeChange(
	ctx context.Context,
	name, requestID string,
	cmd task.Command,
) (task.Result, error) {
	lock := &s.nameLocks[page.Hash(nil, name)%uint32(len(s.nameLocks))]
	lock.Lock()
	defer lock.Unlock()

	result, err := node.Propose(ctx, s.node, node.Once(requestID, cmd), false /* urgent */)
	if result.Code == task.NoSuchSchedule {
		return result, noScheduleError(name)
	}
	return result, err
}

// ListScheduleHistory returns a page of a schedule's recorded ticks.
func (s *Service) ListScheduleHistory(
	ctx context.Context,
	req *pb.ListScheduleHistoryRequest,
) (*pb.ListScheduleHistoryResponse, error) {
	name := req.GetName()
	if err := checkScheduleName(name); err != nil {
		return nil, err
	}

	out := &pb.ListScheduleHistoryResponse{Lag: node.Lag(s.node, req)}
	addTicks := func(v *raftfsm.View, at *page.Cursor, limit int) (more bool, err error) {
		if err := permit.From(ctx).Schedule(v, name); err != nil {
			return false, err
		}

		// The ledger is the schedule's record of its ticks. It is read newest first, and the cursor
		// holds the sequence number of the last entry that was returned, or 0 on the first page.
		lastSequence := &at.A
		entries, ok := v.ScheduleLedger(name, *lastSequence, limit)
		if !ok {
			return false, noScheduleError(name)
		}

		examiner := s.newExaminer(ctx, v)
		for _, entry := range entries {
			tick := message.ViewTick(name, &entry)
			cause := ""
			switch {
			case entry.Outcome != task.TickFired:
			case entry.Group == task.BatchGroup:
				batch, _ := v.Batch(entry.Task)
				cause = diagnosis.BatchReason(&batch)
			case entry.Group == task.NoGroup && v.LiveState(entry.Task) == task.DeadLetter:
				cause = examiner.FailureCause(entry.Task)
			}
			if cause != "" {
				tick.Message = strings.TrimSuffix(cause+"; "+tick.Message, "; ")
			}
			out.Ticks = append(out.Ticks, tick)
			*lastSequence = entry.Sequence
		}
		return len(entries) == limit, nil
	}

	var err error
	query := page.Hash(nil, name)
	stale := req.GetStale()
	out.NextCursor, err = page.Read(ctx, s.node, req, page.ScheduleHistory, query, stale, addTicks)
	if err != nil {
		return nil, err
	}
	return out, nil
}

// TriggerSchedule fires a schedule at once, even if it is paused.
func (s *Service) TriggerSchedule(
	ctx context.Context,
	req *pb.TriggerScheduleRequest,
) (*pb.TriggerScheduleResponse, error) {
	if err := checkSchedule(req); err != nil {
		return nil, err
	}

	cmd := &task.TriggerSchedule{Name: req.GetName()}
	out := &pb.TriggerScheduleResponse{}
	err := s.node.Read(ctx, false /* stale */, func(v *raftfsm.View) error {
		stored, ok := v.Schedule(cmd.Name)
		if !ok {
			return nil // proposeChange reports the missing schedule
		}
		now := max(s.now().UnixMicro(), v.Now())
		cmd.Offset = cron.Offset(&stored.Spec, now)
		if permit.From(ctx).Covers(stored.Queues()...) {
			out.FailedRuns = s.newExaminer(ctx, v).FailedRuns(&stored)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	result, err := s.proposeChange(ctx, cmd.Name, req.GetRequestId(), cmd)
	if err != nil {
		return nil, err
	}
	if len(result.Items) != 1 {
		return nil, fault.ErrMixedUp
	}

	item := result.Items[0]
	switch {
	case item.Code != task.OK:
		return nil, message.TickError(req.GetName(), item)
	case item.ID == 0: // no run was created yet
		out.Queued = true
	default:
		// The run is a task, a workflow or a batch, and the response has an ID field for each kind.
		runKind := task.GroupKind(item.Other)
		runID := message.IDField(runKind, &out.TaskId, &out.WorkflowId, &out.BatchId)
		*runID = item.ID.String()
	}
	return out, nil
}
