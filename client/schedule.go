package client

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"log/slog"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file has the calls that manage one schedule, and their results. The options of a put are in
// schedule_options.go, the synchronization of declared schedules in schedule_sync.go, and the
// health of a schedule in health.go.
//
// A tick is one scheduled time of a schedule. Its nominal time is the time that the expression
// specifies, and it is due at that time plus its jitter. A tick fires when it enqueues its task,
// workflow or batch, which is called a run. A put creates or replaces a schedule. "Lists omit it"
// means that a field is empty in the results of List and Page.

// ScheduleInfo is a snapshot of a schedule. Times that do not apply are zero.
type ScheduleInfo struct {
	Name string `json:"name"`

	// Expression says when the schedule fires. Multiple expressions are separated by newlines.
	Expression string `json:"expression" api:"spec.expression"`
	TimeZone   string `json:"time_zone,omitempty" api:"spec.time_zone"` // empty means UTC
	// Description says in English when the schedule fires.
	Description string `json:"description,omitempty"`

	// Warnings, set only by a put, describe input that is valid but probably unintended, such as a
	// mistyped placeholder, and earlier runs that fail with an outdated definition.
	Warnings []string `json:"warnings,omitempty" api:"-"`

	// Jitter is the maximum delay of a tick after its nominal time.
	Jitter  time.Duration `json:"-" api:"spec.jitter"` // JSON has jitter_seconds
	StartAt time.Time     `json:"start_at,omitzero" api:"spec.start_at"`
	EndAt   time.Time     `json:"end_at,omitzero" api:"spec.end_at"`

	Queue string `json:"queue" api:"task.queue"`
	Kind  string `json:"kind" api:"task.kind"`
	// Payload is the payload template. Lists omit it.
	Payload []byte `json:"payload,omitempty" api:"task.payload"`

	// Misfire is the policy for ticks that are more than Grace late.
	Misfire Misfire `json:"misfire" api:"misfire.policy"`

	// CatchUp is the maximum number of missed ticks that fire under MisfireCatchUp.
	CatchUp int `json:"catch_up_ticks,omitempty" api:"misfire.catch_up_ticks"`

	// Grace is how late a tick may be before it counts as missed.
	Grace time.Duration `json:"-" api:"misfire.grace"` // JSON has grace_seconds

	// Overlap is the policy for a tick while an earlier run is unfinished.
	Overlap Overlap `json:"overlap"`

	// HistoryTicks is the minimum number of ticks kept in the history.
	HistoryTicks int `json:"history_ticks"`

	// MaxRuns stops the schedule after that many ticks have enqueued a task. Zero is unlimited.
	MaxRuns int `json:"max_runs,omitempty"`

	// MaxFailures stops the schedule after that many consecutive dead letters. Zero is unlimited.
	MaxFailures int `json:"max_failures,omitempty"`

	// Runs is the current count toward MaxRuns, if that limit is set.
	Runs int `json:"runs,omitempty"`

	// Failures is the current count toward MaxFailures, if that limit is set.
	Failures int `json:"failures,omitempty"`

	// Ended is "max_runs" or "max_failures" once that limit has stopped the schedule.
	Ended string `json:"ended,omitempty"`

	Paused   bool   `json:"paused"`
	Revision uint64 `json:"revision"` // the number of edits

	// ETag changes with everything that a put can change; see IfMatch. Lists omit it.
	ETag string `json:"etag,omitempty"`
	// Owner is the owner of the cluster file that declares the schedule, if any. Put removes it,
	// and Update keeps it.
	Owner string `json:"owner,omitempty" api:"declared.owner"`

	// NextAt is the nominal time of the next tick.
	NextAt time.Time `json:"next_at,omitzero"`

	// NextDueAt is NextAt plus the tick's jitter.
	NextDueAt time.Time `json:"next_due_at,omitzero"`

	// NextTimes has up to five upcoming ticks. Lists omit it.
	NextTimes []time.Time `json:"next_times,omitempty"`

	// QueuedAt is the nominal time of a tick that the overlap policy makes wait for earlier tasks.
	QueuedAt time.Time `json:"queued_at,omitzero"`

	// LiveTasks is the number of the schedule's unfinished tasks, excluding backfills.
	LiveTasks int `json:"live_tasks"`

	// LiveTaskIDs has the IDs of those tasks, oldest first. Lists omit it.
	LiveTaskIDs []string `json:"live_task_ids,omitempty"`

	// LiveWorkflowIDs and LiveBatchIDs are the workflows and batches counted in LiveTasks.
	LiveWorkflowIDs []string `json:"live_workflow_ids,omitempty"`
	LiveBatchIDs    []string `json:"live_batch_ids,omitempty"`

	// GroupTasks is the number of tasks in each tick's workflow or batch, or 0 for a single-task
	// schedule.
	GroupTasks int `json:"group_tasks,omitempty" api:"-"`

	CreatedAt time.Time `json:"created_at,omitzero"`
	UpdatedAt time.Time `json:"updated_at,omitzero"` // the time of the last edit

	// Deadline is how soon after its tick a run must succeed, as set by SucceedWithin, or 0.
	Deadline time.Duration `json:"-"` // JSON has deadline_seconds
	// EffectiveDeadline is the deadline of the next run: Deadline, or else the default. Lists omit
	// it.
	EffectiveDeadline time.Duration `json:"-"` // JSON has effective_deadline_seconds

	Health ScheduleHealth `json:"health,omitzero"`

	// Task, Workflow or Batch is what each tick enqueues, with all options, in the API's form.
	Task     *rowlockv1.NewTask           `json:"-"`
	Workflow *rowlockv1.ScheduledWorkflow `json:"-"`
	Batch    *rowlockv1.ScheduledBatch    `json:"-"`

	// Redacted is set if payloads are withheld, because the token has only the viewer role.
	Redacted bool `json:"redacted,omitempty"`
}

// complete finishes the conversion from the API's message. It derives GroupTasks, and sets the
// health verdict to unknown if the message has none.
func (s *ScheduleInfo) complete(schedule *rowlockv1.Schedule) {
	s.GroupTasks = len(s.Workflow.GetTasks()) + len(s.Batch.GetTasks())
	if schedule.GetHealth() == nil {
		s.Health.Verdict = "unknown"
	}
}

// MarshalJSON uses the API's field names.
func (s ScheduleInfo) MarshalJSON() ([]byte, error) {
	type plain ScheduleInfo
	return json.Marshal(struct {
		plain
		JitterSeconds    float64 `json:"jitter_seconds,omitzero"`
		GraceSeconds     float64 `json:"grace_seconds"`
		DeadlineSeconds  float64 `json:"deadline_seconds,omitzero"`
		EffectiveSeconds float64 `json:"effective_deadline_seconds,omitzero"`
	}{
		plain:            plain(s),
		JitterSeconds:    s.Jitter.Seconds(),
		GraceSeconds:     s.Grace.Seconds(),
		DeadlineSeconds:  s.Deadline.Seconds(),
		EffectiveSeconds: s.EffectiveDeadline.Seconds(),
	})
}

// Misfire is the policy for ticks that are later than the grace period, for example after an outage.
type Misfire string

// The misfire policies.
const (
	MisfireFireOnce Misfire = "fire_once" // only the latest missed tick fires
	MisfireSkip     Misfire = "skip"      // no missed tick fires
	MisfireCatchUp  Misfire = "catch_up"  // the latest missed ticks fire, up to a limit
)

// Overlap is the policy for a tick while a task from an earlier tick is unfinished.
type Overlap string

// The overlap policies.
const (
	// OverlapSkip skips the tick.
	OverlapSkip Overlap = "skip"
	// OverlapAllow enqueues another task, up to 1,000 unfinished ones.
	OverlapAllow Overlap = "allow"
	// OverlapQueueOne makes the tick wait for the earlier tasks. Further ticks are skipped meanwhile.
	OverlapQueueOne Overlap = "queue_one"
	// OverlapTerminate cancels the earlier tasks and fires immediately.
	OverlapTerminate Overlap = "terminate"
	// OverlapCancel cancels the earlier tasks and fires when their workers have stopped. Only the
	// latest waiting tick fires.
	OverlapCancel Overlap = "cancel"
	// OverlapReplaceWaiting enqueues another task, and cancels the earlier tasks that have not
	// started.
	OverlapReplaceWaiting Overlap = "replace_waiting"
)

// ScheduleTick is the outcome of a tick.
type ScheduleTick struct {
	NominalAt time.Time `json:"nominal_at,omitzero"`

	// Outcome is fired, skipped, missed or queued.
	Outcome string `json:"outcome"`

	// Origin is tick for a scheduled time, trigger for Schedules.Trigger, or backfill for
	// Schedules.Backfill.
	Origin string `json:"origin"`

	// TaskID is the task that was enqueued, or that blocked the tick.
	TaskID string `json:"task_id,omitempty"`
	// WorkflowID or BatchID is set instead of TaskID for a workflow or batch.
	WorkflowID string `json:"workflow_id,omitempty"`
	BatchID    string `json:"batch_id,omitempty"`

	Late time.Duration `json:"-"` // the delay after the tick was due; JSON has late_seconds

	// Reason is the machine-readable cause of a skipped tick, and Message is its human-readable form.
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`

	// MissedTicks is the number of consecutive missed ticks, up to LastNominalAt. A value above 1,000
	// is a lower bound.
	MissedTicks   int       `json:"missed_ticks,omitempty"`
	LastNominalAt time.Time `json:"last_nominal_at,omitzero"`
}

// MarshalJSON uses the API's field names.
func (t ScheduleTick) MarshalJSON() ([]byte, error) {
	type plain ScheduleTick
	return json.Marshal(struct {
		plain
		LateSeconds float64 `json:"late_seconds"`
	}{plain(t), t.Late.Seconds()})
}

// Schedules manages schedules. A schedule enqueues its task once per tick, even across leader
// changes.
type Schedules struct {
	service rowlockv1.ScheduleServiceClient
	logger  *slog.Logger
	config  *Config
}

// Schedules returns the schedule API.
func (c *Client) Schedules() Schedules { return Schedules{c.schedules, c.warnings, &c.config} }

// Put creates or replaces a schedule. A paused schedule stays paused. The expression is a cron
// expression with five or six fields, @hourly, @daily, @weekly, @monthly, @yearly, or an interval
// such as "@every 90s". Each tick enqueues a task with args, after expanding {{nominal_time}},
// {{nominal_unix}}, {{nominal_date}} and {{schedule}} in their JSON and the unique key. Use
// TaskOptions to set the task's options. The server's warnings are in the result, and are logged to
// [Config].Logger unless the put is a preview.
func (s Schedules) Put(
	ctx context.Context,
	name, expression string,
	args Args,
	options ...ScheduleOption,
) (*ScheduleInfo, error) {
	task, err := build(args, nil)
	if err != nil {
		return nil, err
	}
	given := []NewTask{{Args: args, Options: []Option{taskOptionsOf(options)}}}
	return s.put(ctx, name, expression, &rowlockv1.PutScheduleRequest{Task: task}, given, options)
}

// PutWorkflow is like Put, but each tick atomically enqueues a graph. Its tasks can depend only on
// each other. A run counts as unfinished while any of its tasks is, and as failed if it has a dead
// letter.
func (s Schedules) PutWorkflow(
	ctx context.Context,
	name, expression string,
	graph *Graph,
	options ...ScheduleOption,
) (*ScheduleInfo, error) {
	tasks, err := graph.build()
	if err != nil {
		return nil, err
	}
	workflow := &rowlockv1.ScheduledWorkflow{Name: graph.name, Tasks: tasks}
	return s.put(ctx, name, expression, &rowlockv1.PutScheduleRequest{Workflow: workflow}, graph.given(), options)
}

// PutBatch is like Put, but each tick atomically creates, fills and closes a batch. The batch has
// no IdleTimeout.
func (s Schedules) PutBatch(
	ctx context.Context,
	name, expression string,
	batch NewBatch,
	tasks []NewTask,
	options ...ScheduleOption,
) (*ScheduleInfo, error) {
	scheduled := &rowlockv1.ScheduledBatch{Name: batch.Name}
	for i, newTask := range tasks {
		task, err := build(newTask.Args, newTask.Options)
		if err != nil {
			return nil, fmt.Errorf("task %d: %w", i, err)
		}
		scheduled.Tasks = append(scheduled.Tasks, task)
	}

	err := batch.callbacks(&scheduled.OnSuccess, &scheduled.OnDeath, &scheduled.OnComplete)
	if err != nil {
		return nil, err
	}
	return s.put(ctx, name, expression, &rowlockv1.PutScheduleRequest{Batch: scheduled}, tasks, options)
}

// put completes and sends a request that already has its task, workflow or batch, built from given.
// A request can ask the servers to skip a new schedule whose ticks are all in the past. If they do,
// put returns errEnded.
func (s Schedules) put(
	ctx context.Context,
	name, expression string,
	req *rowlockv1.PutScheduleRequest,
	given []NewTask,
	options []ScheduleOption,
) (*ScheduleInfo, error) {
	etag, err := etagOf(ctx)
	if err != nil {
		return nil, err
	}
	req.Name = name
	req.Spec = &rowlockv1.ScheduleSpec{Expression: expression}
	req.Misfire = &rowlockv1.Misfire{}
	req.RequestId = requestID(ctx)
	req.Etag = etag
	if err := applyScheduleOptions(req, options); err != nil {
		return nil, err
	}

	req, err = s.withMiddleware(ctx, req, given)
	if err != nil {
		return nil, err
	}
	return s.send(ctx, req)
}

// send sends a complete put, and logs the server's warnings.
func (s Schedules) send(ctx context.Context, req *rowlockv1.PutScheduleRequest) (*ScheduleInfo, error) {
	resp, err := s.service.PutSchedule(ctx, req)
	if err != nil {
		return nil, withOptionNames(err)
	}
	if resp.GetSkipped() {
		return nil, errEnded
	}

	info := convert[ScheduleInfo](resp.GetSchedule())
	info.Warnings = resp.GetWarnings()
	if !req.GetDryRun() {
		s.warn(ctx, req.GetName(), info.Warnings...)
	}
	return info, nil
}

// warn logs the server's warnings about a schedule.
func (s Schedules) warn(ctx context.Context, name string, warnings ...string) {
	for _, warning := range warnings {
		s.logger.WarnContext(ctx, "a schedule needs attention",
			"schedule", name, "warning", warning)
	}
}

// Get returns a whole schedule, with its task, workflow or batch, or ErrNotFound.
func (s Schedules) Get(ctx context.Context, name string) (*ScheduleInfo, error) {
	resp, err := s.service.GetSchedule(ctx, &rowlockv1.GetScheduleRequest{Name: name})
	return one[ScheduleInfo](resp.GetSchedule(), err)
}

// Page returns up to limit schedules (1 to 1,000; default 100) whose names start with prefix,
// ordered by name, and the next cursor, which is empty on the last page.
func (s Schedules) Page(
	ctx context.Context,
	prefix, cursor string,
	limit int,
) ([]*ScheduleInfo, string, error) {
	req := &rowlockv1.ListSchedulesRequest{Prefix: prefix, Cursor: cursor, Limit: bounded(limit)}
	return s.fetchPage(ctx, req)
}

// fetchPage returns the schedules that a request selects, and the next cursor.
func (s Schedules) fetchPage(
	ctx context.Context,
	req *rowlockv1.ListSchedulesRequest,
) ([]*ScheduleInfo, string, error) {
	resp, err := s.service.ListSchedules(ctx, req)
	return onePage[ScheduleInfo](resp.GetSchedules(), resp.GetNextCursor(), err)
}

// List iterates over the schedules whose names start with prefix, ordered by name. It stops after
// the first error. Its cost does not depend on the number of other schedules.
func (s Schedules) List(ctx context.Context, prefix string) iter.Seq2[*ScheduleInfo, error] {
	return pages("", func(cursor string) ([]*ScheduleInfo, string, error) {
		return s.Page(ctx, prefix, cursor, 0 /* limit */)
	})
}

// Pause pauses a schedule. Ticks during the pause are ignored: they neither fire later nor count as
// missed.
func (s Schedules) Pause(ctx context.Context, name string) error {
	return s.PauseWithReason(ctx, name, "")
}

// PauseWithReason is like Pause, and records a reason of up to 256 bytes in the audit log and in
// the schedule's Health.
func (s Schedules) PauseWithReason(ctx context.Context, name, reason string) error {
	req := &rowlockv1.PauseScheduleRequest{Name: name, Reason: reason, RequestId: requestID(ctx)}
	resp, err := s.service.PauseSchedule(ctx, req)
	if warning := resp.GetWarning(); warning != "" {
		s.warn(ctx, name, warning)
	}
	return err
}

// Paused is like List, but yields only the paused schedules.
func (s Schedules) Paused(ctx context.Context, prefix string) iter.Seq2[*ScheduleInfo, error] {
	return pages("", func(cursor string) ([]*ScheduleInfo, string, error) {
		req := &rowlockv1.ListSchedulesRequest{Prefix: prefix, Cursor: cursor, Paused: true}
		return s.fetchPage(ctx, req)
	})
}

// Resume resumes a schedule from its next tick.
func (s Schedules) Resume(ctx context.Context, name string) error {
	req := &rowlockv1.ResumeScheduleRequest{Name: name, RequestId: requestID(ctx)}
	_, err := s.service.ResumeSchedule(ctx, req)
	return err
}

// Trigger fires a schedule now, even if it is paused, and returns the ID of the task, workflow or
// batch. The overlap policy applies, so the call may be refused while an earlier task is
// unfinished. An empty ID without an error means that the tick is waiting for earlier tasks.
func (s Schedules) Trigger(ctx context.Context, name string) (id string, err error) {
	req := &rowlockv1.TriggerScheduleRequest{Name: name, RequestId: requestID(ctx)}
	resp, err := s.service.TriggerSchedule(ctx, req)
	return cmp.Or(resp.GetTaskId(), resp.GetWorkflowId(), resp.GetBatchId()), err
}

// Backfill is a past time range whose ticks should be enqueued.
type Backfill struct {
	From, To time.Time // To defaults to now
	// MaxTicks refuses the request if the range has more ticks, 1 to 2,000. The default is 100.
	MaxTicks int
	// DryRun returns the ticks without enqueueing tasks.
	DryRun bool
	// Rerun fires every tick in the range, even if it has fired or the history no longer says.
	Rerun bool
}

// Backfilled is the outcome of one tick in a Backfill.
type Backfilled struct {
	NominalAt time.Time `json:"nominal_at"`
	TaskID    string    `json:"task_id,omitempty"` // the new task; empty in a dry run, or if Skipped
	// WorkflowID or BatchID is set instead of TaskID for a workflow or batch.
	WorkflowID string `json:"workflow_id,omitempty"`
	BatchID    string `json:"batch_id,omitempty"`
	Err        error  `json:"-" api:"error"`
	// History is what the schedule's history said of the tick before the call: fired, due, not_fired,
	// or unknown if it does not reach back that far.
	History string `json:"history,omitempty"`
	// Skipped means that the tick creates nothing, because it has fired or is due.
	Skipped bool `json:"skipped,omitempty"`
}

// Backfill enqueues the tasks of past ticks, ignoring the overlap policy. It skips a tick that has
// fired, unless its run is known to be dead or cancelled, and returns ErrState for a range with
// ticks that the history has dropped. It returns one result per tick, oldest first, and a
// PartialError if any task was refused.
func (s Schedules) Backfill(
	ctx context.Context,
	name string,
	backfill Backfill,
) ([]Backfilled, error) {
	to := backfill.To
	if to.IsZero() {
		to = time.Now()
	}

	resp, err := s.service.BackfillSchedule(ctx, &rowlockv1.BackfillScheduleRequest{
		Name:      name,
		From:      timestamppb.New(backfill.From),
		To:        timestamppb.New(to),
		MaxTicks:  bounded(backfill.MaxTicks),
		DryRun:    backfill.DryRun,
		Rerun:     backfill.Rerun,
		RequestId: requestID(ctx),
	})
	if err != nil {
		return nil, err
	}

	partial := PartialError{Total: len(resp.GetResults())}
	ticks := make([]Backfilled, 0, len(resp.GetResults()))
	for _, result := range resp.GetResults() {
		tick := *convert[Backfilled](result)
		if tick.Err != nil {
			partial.add(tick.Err)
		}
		ticks = append(ticks, tick)
	}
	return ticks, partial.orNil()
}

// HistoryPage returns up to limit ticks of a schedule (1 to 1,000; default 100), newest first, and
// the next cursor, which is empty on the last page.
func (s Schedules) HistoryPage(
	ctx context.Context,
	name, cursor string,
	limit int,
) ([]*ScheduleTick, string, error) {
	req := &rowlockv1.ListScheduleHistoryRequest{Name: name, Cursor: cursor, Limit: bounded(limit)}
	resp, err := s.service.ListScheduleHistory(ctx, req)
	return onePage[ScheduleTick](resp.GetTicks(), resp.GetNextCursor(), err)
}

// History iterates over a schedule's ticks, newest first. It stops after the first error.
func (s Schedules) History(ctx context.Context, name string) iter.Seq2[*ScheduleTick, error] {
	return pages("", func(cursor string) ([]*ScheduleTick, string, error) {
		return s.HistoryPage(ctx, name, cursor, 0 /* limit */)
	})
}

// Delete deletes a schedule and its history, but not its tasks.
func (s Schedules) Delete(ctx context.Context, name string) error {
	etag, err := etagOf(ctx)
	if err != nil {
		return err
	}
	req := &rowlockv1.DeleteScheduleRequest{Name: name, Etag: etag, RequestId: requestID(ctx)}
	_, err = s.service.DeleteSchedule(ctx, req)
	return err
}
