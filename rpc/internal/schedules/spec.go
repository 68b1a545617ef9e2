package schedules

import (
	"cmp"
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/internal/base/zoneinfo"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/cron"
)

// checkSchedule validates the name and request ID, which most schedule requests have.
func checkSchedule(req interface {
	GetName() string
	GetRequestId() string
}) error {
	if err := checkScheduleName(req.GetName()); err != nil {
		return err
	}
	return message.CheckRequestID(req.GetRequestId())
}

// checkScheduleName also checks the requests for existing schedules, so a stricter limit belongs in
// PutSchedule.
func checkScheduleName(name string) error {
	if name == "" {
		return fault.Invalid("name is required: the schedule's name")
	}
	if !message.ValidQueue(name) { // schedule names follow the same rule as queue names
		return fault.Invalid("name %q is not a valid schedule name: %s", message.Clip(name), message.QueueRule)
	}
	return nil
}

// shownTimes is the number of upcoming ticks in a response.
const shownTimes = 5

// unpackSchedule copies the request's schedule field, which has the form that GetSchedule returns,
// into its individual fields.
func unpackSchedule(req *pb.PutScheduleRequest) error {
	s := req.GetSchedule()
	if s == nil {
		return nil
	}
	if req.GetSpec() != nil || req.GetTask() != nil || req.GetWorkflow() != nil || req.GetBatch() != nil {
		return fault.Invalid("schedule cannot be combined with spec, task, workflow or batch")
	}
	if s.GetRedacted() {
		return fault.Invalid("schedule is redacted and lacks its payloads: get it with a token that has the reader role")
	}
	if s.GetName() == req.GetName() { // otherwise it is a copy
		req.Etag = cmp.Or(req.GetEtag(), s.GetEtag())
		req.Declared = cmp.Or(req.GetDeclared(), s.GetDeclared())
	}
	req.Workflow = s.GetWorkflow()
	req.Batch = s.GetBatch()
	req.Spec = s.GetSpec()
	req.Task = s.GetTask()
	req.Misfire = s.GetMisfire()
	req.Overlap = s.GetOverlap()
	req.HistoryTicks = s.GetHistoryTicks()
	req.Paused = s.GetPaused()
	req.MaxRuns = s.GetMaxRuns()
	req.MaxFailures = s.GetMaxFailures()
	req.DeadlineSeconds = s.GetDeadlineSeconds()
	return nil
}

// put validates a request and converts it to a command. The caller must set the first tick.
func (s *Service) put(req *pb.PutScheduleRequest) (*task.PutSchedule, *cron.Schedule, []string, error) {
	c := &task.PutSchedule{Name: req.GetName(), Paused: req.GetPaused()}
	if err := scheduleSpec(&c.Spec, req.GetSpec()); err != nil {
		return nil, nil, nil, err
	}
	parsed, warnings, err := cron.Prepare(&c.Spec, c.Name)
	if err != nil {
		return nil, nil, nil, specError(err)
	}
	if err := schedulePolicy(&c.Policy, req); err != nil {
		return nil, nil, nil, err
	}
	if c.If, err = message.ETag(req.GetEtag()); err != nil {
		return nil, nil, nil, err
	}
	if c.Declared, err = message.Declaration(req.GetDeclared()); err != nil {
		return nil, nil, nil, err
	}
	if req.GetWorkflow() != nil || req.GetBatch() != nil {
		err = s.group(c, req)
	} else {
		err = s.template(c, req.GetTask())
	}
	if err != nil {
		return nil, nil, nil, err
	}
	more, err := checkPlaceholders(c)
	return c, parsed, append(warnings, more...), err
}

func scheduleSpec(out *task.ScheduleSpec, in *pb.ScheduleSpec) (err error) {
	out.Expression = in.GetExpression()
	out.TimeZone = zoneinfo.Spelling(in.GetTimeZone())
	if out.Jitter, err = message.Microseconds("spec.", "jitter_seconds", in.GetJitterSeconds()); err != nil {
		return err
	}
	if out.Start, err = message.Moment("spec.", "start_at", in.GetStartAt()); err != nil {
		return err
	}
	out.End, err = message.Moment("spec.", "end_at", in.GetEndAt())
	return err
}

// specError converts a cron error to an API error, using the API's field names.
func specError(err error) error {
	field, ok := errors.AsType[*cron.FieldError](err)
	if !ok {
		return err
	}
	name := field.Field
	switch name {
	case "jitter":
		name = "jitter_seconds"
	case "start", "end":
		name += "_at"
	}
	return fault.Invalid("spec.%s %s", name, field.Problem)
}

func schedulePolicy(out *task.SchedulePolicy, req *pb.PutScheduleRequest) (err error) {
	m := req.GetMisfire()
	switch m.GetPolicy() {
	case pb.Misfire_fire_once:
		out.Misfire = task.MisfireFireOnce
	case pb.Misfire_skip:
		out.Misfire = task.MisfireSkip
	case pb.Misfire_catch_up:
		out.Misfire = task.MisfireCatchUp
	default:
		return fault.Invalid("misfire.policy %d is unknown: fire_once, skip or catch_up", int32(m.GetPolicy()))
	}
	n := m.GetCatchUpTicks()
	switch catchUp := out.Misfire == task.MisfireCatchUp; {
	case catchUp && (n < 1 || n > task.MaxCatchUp):
		return fault.Invalid("misfire.catch_up_ticks must be 1 to %d with policy catch_up, not %d", task.MaxCatchUp, n)
	case !catchUp && n != 0:
		return fault.Invalid("misfire.catch_up_ticks requires policy catch_up")
	}
	out.CatchUp = n
	grace := m.GetGraceSeconds()
	if grace == 0 {
		grace = protocol.DefaultGraceSeconds
	}
	if grace > 0 && grace < 1 {
		return fault.Invalid("misfire.grace_seconds must be at least 1, because every tick is slightly late")
	}
	if out.Grace, err = message.Microseconds("misfire.", "grace_seconds", grace); err != nil {
		return err
	}
	overlap, ok := overlapOf(req.GetOverlap())
	if !ok {
		return fault.Invalid("overlap %d is unknown: skip, allow, queue_one, replace_waiting, terminate or cancel", int32(req.GetOverlap()))
	}
	if overlap == task.OverlapReplaceWaiting && (req.GetWorkflow() != nil || req.GetBatch() != nil) {
		return fault.Invalid("overlap replace_waiting requires a task, not a workflow or batch")
	}
	out.Overlap = overlap
	out.Ledger = req.GetHistoryTicks()
	out.MaxRuns = req.GetMaxRuns()
	out.MaxFailures = req.GetMaxFailures()
	if out.Ledger > task.MaxScheduleLedger {
		return fault.Invalid("history_ticks must be 1 to %d, not %d", task.MaxScheduleLedger, out.Ledger)
	}
	if d := req.GetDeadlineSeconds(); d > 0 && d < 1 {
		return fault.Invalid("deadline_seconds must be at least 1, or 0 for no deadline")
	}
	out.Deadline, err = message.Microseconds("", "deadline_seconds", req.GetDeadlineSeconds())
	return err
}

func overlapOf(p pb.Overlap_Policy) (task.OverlapPolicy, bool) {
	for o, w := range overlaps {
		if w == p {
			return task.OverlapPolicy(o), true
		}
	}
	return 0, false
}

// overlaps maps the state machine's overlap policies to the API's enum.
var overlaps = [...]pb.Overlap_Policy{
	task.OverlapSkip: pb.Overlap_skip, task.OverlapAllow: pb.Overlap_allow, task.OverlapQueueOne: pb.Overlap_queue_one,
	task.OverlapTerminate: pb.Overlap_terminate, task.OverlapCancel: pb.Overlap_cancel, task.OverlapReplaceWaiting: pb.Overlap_replace_waiting,
}

// template validates and converts the task that each tick creates.
func (s *Service) template(c *task.PutSchedule, in *pb.NewTask) error {
	t := &c.Template
	if in == nil {
		return fault.Invalid("one of task, workflow or batch is required")
	}
	if err := message.NewTask(t, in); err != nil {
		return fault.Invalid("task.%v", err)
	}
	switch {
	case t.RunAt != 0:
		return fault.Invalid("task.run_at is not allowed in a schedule: use delay_seconds, which counts from the tick")
	case len(t.DependsOn) > 0:
		return fault.Invalid("task.depends_on is not allowed: a schedule's task cannot have dependencies")
	case len(t.Edges) > 0:
		return fault.Invalid("task.dependencies is not allowed: a schedule's task cannot have dependencies")
	case in.GetOnParentFailure() != pb.ParentFailure_parent_failure_default:
		return fault.Invalid("task.on_parent_failure is not allowed: a schedule's task cannot have dependencies")
	case t.Batch != 0:
		return fault.Invalid("task.batch_id is not allowed in a schedule, which would outlive the batch")
	}
	return checkExpanded("task.", c.Name, t, message.MaxValueBytes)
}

// checkExpanded checks the size of a payload after its placeholders are expanded.
func checkExpanded(holder, schedule string, t *task.NewTask, limit int) error {
	if n := len(longestExpansion(t, schedule).Payload); n > limit {
		return fault.Invalid("%spayload has up to %d bytes after its placeholders are expanded, but may have at most %d: shorten it",
			holder, n, limit)
	}
	return nil
}

// Preview returns the schedule that the command would store.
func Preview(c *task.PutSchedule) *task.Schedule {
	v := &task.Schedule{Name: c.Name, Spec: c.Spec, Policy: c.Policy, Template: c.Template, Group: c.Group, Paused: c.Paused, Next: c.Next, Due: c.Due}
	v.Declared = c.Declared
	if v.Policy.Ledger == 0 {
		v.Policy.Ledger = task.DefaultScheduleLedger
	}
	return v
}

// nextTimes returns a schedule's upcoming ticks, but no more than it has runs left.
func nextTimes(parsed *cron.Schedule, schedule *task.Schedule) []*timestamppb.Timestamp {
	count := uint32(shownTimes)
	if limit := schedule.Policy.MaxRuns; limit != 0 {
		count = min(count, limit-min(schedule.Runs, limit))
	}

	var out []*timestamppb.Timestamp
	for _, t := range parsed.NextTimes(time.UnixMicro(schedule.Next-1), int(count)) {
		if message.ClampTime(t).Equal(t) { // a clamped time would not be a tick
			out = append(out, message.TimestampOf(t))
		}
	}
	return out
}

// maxListedCommand is the size in bytes up to which a list includes the payload of a crontab entry.
const maxListedCommand = 4 << 10

// viewDefinition converts the part of a schedule that a put sets. Unless whole is set, it omits the
// payloads, which may be large, and the digests of the declaration.
func viewDefinition(s *task.Schedule, whole bool) *pb.Schedule {
	out := &pb.Schedule{
		Name:     s.Name,
		Revision: s.Revision,
		Spec: &pb.ScheduleSpec{
			Expression:    cron.Shown(&s.Spec),
			TimeZone:      s.Spec.TimeZone,
			JitterSeconds: message.Seconds(s.Spec.Jitter),
			StartAt:       message.Timestamp(s.Spec.Start),
			EndAt:         message.Timestamp(s.Spec.End),
		},
		Misfire:         viewMisfire(&s.Policy),
		Overlap:         overlaps[s.Policy.Overlap],
		HistoryTicks:    s.Policy.Ledger,
		MaxRuns:         s.Policy.MaxRuns,
		MaxFailures:     s.Policy.MaxFailures,
		DeadlineSeconds: message.Seconds(s.Policy.Deadline),
		Paused:          s.Paused,
	}

	declared := s.Declared
	if !whole {
		declared = task.Declaration(declared.Owner())
	}
	out.Declared = message.ViewDeclaration(declared)
	if out.Declared != nil && s.DeclaredPause {
		out.Declared.OwnsPause = new(true)
	}

	isShortCommand := s.Group == nil && s.Template.Kind == "command" && len(s.Template.Payload) <= maxListedCommand
	viewTemplates(out, s, whole || isShortCommand)
	return out
}

// View converts a schedule to its API message. Unless whole is set, it omits the live IDs, and what
// viewDefinition omits.
func View(s *task.Schedule, whole bool) *pb.Schedule {
	out := viewDefinition(s, whole)
	out.NextAt = message.Timestamp(s.Next)
	out.NextDueAt = message.Timestamp(s.Due)
	out.QueuedAt = message.Timestamp(s.Queued)
	out.CreatedAt = message.Timestamp(s.CreatedAt)
	out.UpdatedAt = message.Timestamp(s.UpdatedAt)
	out.LiveTasks = uint32(len(s.Live))
	out.Runs = s.Runs
	out.Failures = s.Failures
	out.Ended = s.Ended.String()
	if parsed, err := cron.Stored(&s.Spec); err == nil {
		out.Description = parsed.Describe() + describeLiterals(s)
	}
	for i, id := range s.Live {
		if !whole {
			break
		}
		kind := task.NoGroup
		if s.LiveGroups != nil {
			kind = s.LiveGroups[i]
		}
		list := message.IDField(kind, &out.LiveTaskIds, &out.LiveWorkflowIds, &out.LiveBatchIds)
		*list = append(*list, id.String())
	}
	return out
}

func viewMisfire(p *task.SchedulePolicy) *pb.Misfire {
	m := &pb.Misfire{CatchUpTicks: p.CatchUp, GraceSeconds: message.Seconds(p.Grace)}
	switch p.Misfire {
	case task.MisfireSkip:
		m.Policy = pb.Misfire_skip
	case task.MisfireCatchUp:
		m.Policy = pb.Misfire_catch_up
	default:
		m.Policy = pb.Misfire_fire_once
	}
	return m
}
