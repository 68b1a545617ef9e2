package render

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/zoneinfo"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxCountedTicks is the number of missed ticks up to which the server's count is exact.
const maxCountedTicks = 1000

// Schedule is the output form of a schedule, including the template for its tasks.
type Schedule struct {
	Name          string       `json:"name"`
	Expression    string       `json:"expression" api:"spec.expression"`
	Description   string       `json:"description,omitempty"`
	TimeZone      string       `json:"time_zone,omitempty" api:"spec.time_zone"`
	JitterSeconds float64      `json:"jitter_seconds,omitempty" api:"spec.jitter_seconds"`
	StartAt       *time.Time   `json:"start_at,omitempty" api:"spec.start_at"`
	EndAt         *time.Time   `json:"end_at,omitempty" api:"spec.end_at"`
	Paused        bool         `json:"paused"`
	Revision      uint64       `json:"revision"`
	NextAt        *time.Time   `json:"next_at,omitempty"`
	NextDueAt     *time.Time   `json:"next_due_at,omitempty"`
	NextTimes     []*time.Time `json:"next_times,omitempty"`
	QueuedAt      *time.Time   `json:"queued_at,omitempty"`
	LiveTasks     uint32       `json:"live_tasks"`
	LiveTaskIDs   []string     `json:"live_task_ids,omitempty"`
	Misfire       string       `json:"misfire" api:"misfire.policy"`
	CatchUpTicks  uint32       `json:"catch_up_ticks,omitempty" api:"misfire.catch_up_ticks"`
	GraceSeconds  float64      `json:"grace_seconds" api:"misfire.grace_seconds"`
	Overlap       string       `json:"overlap"`
	HistoryTicks  uint32       `json:"history_ticks"`
	MaxRuns       uint32       `json:"max_runs,omitempty"`
	MaxFailures   uint32       `json:"max_failures,omitempty"`
	Runs          uint32       `json:"runs,omitempty"`
	Failures      uint32       `json:"failures,omitempty"`
	Ended         string       `json:"ended,omitempty"`
	Task          Template     `json:"task,omitzero"`
	Workflow      *Group       `json:"workflow,omitempty"`
	Batch         *BatchGroup  `json:"batch,omitempty"`
	LiveWorkflows []string     `json:"live_workflow_ids,omitempty"`
	LiveBatches   []string     `json:"live_batch_ids,omitempty"`
	CreatedAt     *time.Time   `json:"created_at,omitempty"`
	UpdatedAt     *time.Time   `json:"updated_at,omitempty"`

	DeadlineSeconds          float64        `json:"deadline_seconds,omitempty"`
	EffectiveDeadlineSeconds float64        `json:"effective_deadline_seconds,omitempty"`
	Health                   ScheduleHealth `json:"health"`
	Redacted                 bool           `json:"redacted,omitempty"`

	ETag  string `json:"etag,omitempty"`
	Owner string `json:"owner,omitempty" api:"declared.owner"`
}

// Template is the task that a tick enqueues. Omitted fields use the queue's defaults.
type Template struct {
	Queue           string            `json:"queue"`
	Kind            string            `json:"kind,omitempty"`
	Payload         json.RawMessage   `json:"payload,omitempty"`
	PayloadBase64   Base64            `json:"payload_base64,omitempty"`
	Priority        uint32            `json:"priority"`
	DelaySeconds    float64           `json:"delay_seconds,omitempty"`
	MaxAttempts     uint32            `json:"max_attempts,omitempty"`
	MaxWorkerDeaths uint32            `json:"max_worker_deaths,omitempty"`
	TimeoutSeconds  float64           `json:"timeout_seconds,omitempty"`
	TTLSeconds      float64           `json:"ttl_seconds,omitempty"`
	UniqueKey       string            `json:"unique_key,omitempty"`
	UniqueMode      string            `json:"unique_mode,omitempty"`
	UniqueWindow    float64           `json:"unique_window_seconds,omitempty"`
	FormerKinds     []string          `json:"former_kinds,omitempty"`
	FairKey         string            `json:"fair_key,omitempty"`
	Labels          map[string]string `json:"labels,omitempty"`
	TraceContext    string            `json:"trace_context,omitempty"`
	Backoff         *Backoff          `json:"backoff,omitempty"`
	DebounceMax     float64           `json:"debounce_max_seconds,omitempty"`
	Options
}

// NewSchedule converts a schedule from the API.
func NewSchedule(s *rowlockv1.Schedule) Schedule { return one[Schedule](s) }

func (s *Schedule) complete(*rowlockv1.Schedule) {
	if s.Workflow != nil || s.Batch != nil {
		s.Task = Template{}
	}
}

func (m *Template) complete(*rowlockv1.NewTask) {
	if m.UniqueKey == "" {
		m.UniqueMode = ""
	}
}

// NewSchedules converts a page of schedules.
func NewSchedules(list []*rowlockv1.Schedule) []Schedule { return all[Schedule](list) }

// Schedules returns a function that adds a row for each schedule.
func Schedules(now time.Time) func(*Table, []Schedule) {
	return func(t *Table, page []Schedule) {
		t.Head("name", "expression", "zone", "queue", "kind", "next", "live", "overlap", "misfire", "health", "last success", "command")
		for _, s := range page {
			t.Row(s.Name, strings.Join(strings.Fields(strings.ReplaceAll(s.Expression, "\n", " ; ")), " "), s.zone(), s.queues(), orDash(s.kind()),
				s.next(now), s.LiveTasks, hyphens(s.Overlap), s.misfire(), s.Health.short(), s.Health.successAge(now),
				crontabCommand(s.Task.Kind, s.Task.Payload))
		}
	}
}

// PausedSchedules returns a function that adds a row for each schedule, with who paused it and why.
func PausedSchedules(now time.Time) func(*Table, []Schedule) {
	return func(t *Table, page []Schedule) {
		t.Head("name", "queue", "last success", "paused", "by", "reason")
		for _, s := range page {
			note := cmp.Or(s.Health.Pause, &OperatorNote{})
			t.Row(s.Name, s.queues(), s.Health.successAge(now), orDash(Clock(note.At, now)), orDash(note.By), note.Reason)
		}
	}
}

// CrontabKind is the kind of the tasks of an imported crontab.
const CrontabKind = "command"

// crontabVariables matches the assignments with which each command of an imported crontab starts.
var crontabVariables = regexp.MustCompile(`^(export \w+=('[^']*'|\\'|[^\s';])*; )+`)

// crontabCommand returns the command of a crontab entry without its variables, or "" for any other
// task.
func crontabCommand(kind string, payload []byte) string {
	var entry struct{ Command string }
	if kind != CrontabKind || json.Unmarshal(payload, &entry) != nil {
		return ""
	}
	return crontabVariables.ReplaceAllString(entry.Command, "")
}

func (s Schedule) zone() string {
	if s.TimeZone == "" {
		return "UTC"
	}
	return s.TimeZone
}

func (s Schedule) next(now time.Time) string {
	switch {
	case s.Paused:
		return "paused"
	case s.NextAt == nil:
		return "ended"
	}
	return s.local(s.NextAt, now)
}

// local formats a time in the schedule's time zone.
func (s Schedule) local(t *time.Time, now time.Time) string {
	if t == nil {
		return ""
	}
	if zone, err := zoneinfo.Load(s.TimeZone); err == nil {
		there := t.In(zone)
		t = &there
	}
	return Clock(t, now)
}

func (s Schedule) misfire() string {
	if s.CatchUpTicks > 0 {
		return fmt.Sprintf("catch-up %d", s.CatchUpTicks)
	}
	return hyphens(s.Misfire)
}

// hyphens converts an API name to the spelling that flags use.
func hyphens(word string) string { return strings.ReplaceAll(word, "_", "-") }

// shownTasks is the maximum number of a schedule's tasks that a table lists. JSON output has all of
// them.
const shownTasks = 10

// Table adds the schedule's details to t.
func (s Schedule) Table(t *Table, now time.Time) {
	t.Pair("name", s.Name)
	t.Pair("owner", s.Owner)
	for line := range strings.Lines(s.Expression) {
		t.Pair("expression", strings.TrimSpace(line))
	}
	t.Pair("description", s.Description)
	t.Pair("zone", s.zone())
	t.Pair("jitter", seconds(s.JitterSeconds))
	t.Pair("start", s.local(s.StartAt, now))
	t.Pair("end", s.local(s.EndAt, now))
	if s.Paused {
		t.Pair("paused", "yes")
	}
	if len(s.NextTimes) == 0 {
		t.Pair("next", s.next(now))
	}
	for _, at := range s.NextTimes {
		t.Pair("next", s.local(at, now))
	}
	if s.JitterSeconds > 0 {
		t.Pair("due", s.local(s.NextDueAt, now))
	}
	t.Pair("stopped by", hyphens(s.Ended))
	s.health(t, now)
	t.Pair("deadline", seconds(s.DeadlineSeconds))
	if s.MaxRuns > 0 {
		t.Pair("runs", fmt.Sprintf("%d of %d", s.Runs, s.MaxRuns))
	}
	if s.MaxFailures > 0 {
		t.Pair("failures in a row", fmt.Sprintf("%d of %d", s.Failures, s.MaxFailures))
	}
	t.Pair("waits", s.local(s.QueuedAt, now))
	if n := len(s.LiveTaskIDs); n > shownTasks {
		t.Pair("live tasks", fmt.Sprintf("%s and %d more", strings.Join(s.LiveTaskIDs[:shownTasks], ", "), n-shownTasks))
	} else {
		t.Pair("live tasks", strings.Join(s.LiveTaskIDs, ", "))
	}
	t.Pair("live workflows", strings.Join(s.LiveWorkflows, ", "))
	t.Pair("live batches", strings.Join(s.LiveBatches, ", "))
	t.Pair("overlap", hyphens(s.Overlap))
	t.Pair("misfire", fmt.Sprintf("%s beyond %s", s.misfire(), seconds(s.GraceSeconds)))
	t.Pair("history", Count(s.HistoryTicks, "tick"))
	if s.Workflow != nil || s.Batch != nil {
		s.group(t)
	} else {
		t.Pair("queue", s.Task.Queue)
		t.Pair("kind", s.Task.Kind)
		s.Task.options(t, "")
	}
	if s.Redacted {
		t.Pair("payload", "[redacted]")
	}
	if s.Revision > 0 {
		t.Pair("revision", fmt.Sprint(s.Revision))
	}
	t.Pair("created", Clock(s.CreatedAt, now))
	t.Pair("updated", Clock(s.UpdatedAt, now))
}

// options adds everything but the queue and kind to t.
func (m Template) options(t *Table, indent string) {
	pair := func(name, value string) { t.Pair(indent+name, value) }
	pair("payload", Bytes(append(m.Payload, m.PayloadBase64...)).text(payloadShown))
	pair("priority", fmt.Sprint(m.Priority))
	pair("delay", seconds(m.DelaySeconds))
	if m.MaxAttempts > 0 {
		pair("max attempts", fmt.Sprint(m.MaxAttempts))
	}
	if m.MaxWorkerDeaths > 0 {
		pair("max worker deaths", fmt.Sprint(m.MaxWorkerDeaths))
	}
	pair("timeout", seconds(m.TimeoutSeconds))
	pair("time to live", seconds(m.TTLSeconds))
	pair("unique key", m.UniqueKey)
	pair("unique mode", hyphens(m.UniqueMode))
	pair("unique window", seconds(m.UniqueWindow))
	pair("former kinds", strings.Join(m.FormerKinds, ", "))
	pair("debounce max", seconds(m.DebounceMax))
	pair("fair key", m.FairKey)
	pair("singleton key", m.SingletonKey)
	if m.Ordered {
		pair("ordered", "yes")
	}
	m.addSharedOptions(pair)
	pair("labels", formatLabels(m.Labels))
	pair("trace context", m.TraceContext)
	pair("backoff", m.Backoff.text())
}

// Tick is the outcome of one tick of a schedule.
type Tick struct {
	NominalAt     *time.Time `json:"nominal_at"`
	Outcome       string     `json:"outcome"`
	Origin        string     `json:"origin"`
	TaskID        string     `json:"task_id,omitempty"`
	WorkflowID    string     `json:"workflow_id,omitempty"`
	BatchID       string     `json:"batch_id,omitempty"`
	State         string     `json:"state,omitempty" api:"-"` // the state of the task, workflow or batch; empty if it is no longer known
	LateSeconds   float64    `json:"late_seconds"`
	Reason        string     `json:"reason,omitempty"`
	Message       string     `json:"message,omitempty"`
	MissedTicks   uint32     `json:"missed_ticks,omitempty"`
	LastNominalAt *time.Time `json:"last_nominal_at,omitempty"`
}

// Fired is the outcome of a tick that created its task, workflow or batch.
const Fired = "fired"

// TaskEnded sets State from the tick's task, which may be nil.
func (k *Tick) TaskEnded(t *rowlockv1.Task) {
	if t != nil {
		k.State = t.GetState().String()
	}
}

// WorkflowEnded sets State from the tick's workflow, which may be nil.
func (k *Tick) WorkflowEnded(w *rowlockv1.Workflow) {
	if w != nil {
		k.State = w.GetState().String()
	}
}

// BatchEnded sets State from the tick's batch, which may be nil. It uses the names of the workflow
// states. The recent runs of the schedule's health remember a failure whose dead letters are gone.
func (k *Tick) BatchEnded(b *rowlockv1.Batch, recent []*rowlockv1.ScheduleRun) {
	runFailed := slices.ContainsFunc(recent, func(run *rowlockv1.ScheduleRun) bool {
		return run.GetBatchId() == b.GetId() && run.GetOutcome() == "failed"
	})

	state := rowlockv1.Workflow_running
	switch {
	case b == nil:
		return
	case b.GetState() != rowlockv1.Batch_ended:
	case runFailed, b.GetOutcome() == "failed", b.GetDeadLetter() > 0 && !b.GetCancelRequested():
		state = rowlockv1.Workflow_failed
	case b.GetCancelRequested(), b.GetExpired(), b.GetCompleted() < b.GetTotal():
		state = rowlockv1.Workflow_cancelled
	default:
		state = rowlockv1.Workflow_completed
	}
	k.State = state.String()
}

// NewTicks converts a page of ticks.
func NewTicks(list []*rowlockv1.ScheduleTick) []Tick { return all[Tick](list) }

// Ticks adds a row for each tick.
func Ticks(t *Table, page []Tick) {
	t.Head("nominal time", "outcome", "origin", createdKind(page, func(k Tick) (string, string) { return k.WorkflowID, k.BatchID }), "state", "late", "why")
	for _, k := range page {
		t.Row(k.NominalAt.Format(time.RFC3339), k.Outcome, k.Origin, orDash(cmp.Or(k.TaskID, k.WorkflowID, k.BatchID)), orDash(k.State), Span(time.Duration(k.LateSeconds*float64(time.Second))), k.why())
	}
}

// createdKind returns "task", "workflow" or "batch", depending on what the ticks in page created.
func createdKind[T any](page []T, groups func(T) (workflow, batch string)) string {
	for _, x := range page {
		switch w, b := groups(x); {
		case w != "":
			return "workflow"
		case b != "":
			return "batch"
		}
	}
	return "task"
}

func (k Tick) why() string {
	switch {
	case k.MissedTicks > maxCountedTicks:
		return fmt.Sprintf("late: over %d ticks up to %s", maxCountedTicks, k.LastNominalAt.Format(time.RFC3339))
	case k.MissedTicks > 1:
		return fmt.Sprintf("late: %d ticks up to %s", k.MissedTicks, k.LastNominalAt.Format(time.RFC3339))
	case k.MissedTicks == 1:
		return "late"
	case k.Outcome == "queued":
		return "waits for the " + createdKind([]Tick{k}, func(k Tick) (string, string) { return k.WorkflowID, k.BatchID }) + " to end"
	}
	return k.Message
}

// Backfilled is the result of one tick of a backfill.
type Backfilled struct {
	NominalAt *time.Time `json:"nominal_at"`
	TaskID    string     `json:"task_id,omitempty"`
	Workflow  string     `json:"workflow_id,omitempty"`
	Batch     string     `json:"batch_id,omitempty"`
	Error     *Status    `json:"error,omitempty"`
	History   string     `json:"history,omitempty"`
	Skipped   bool       `json:"skipped,omitempty"`
}

// NewBackfill converts backfill results from the API.
func NewBackfill(list []*rowlockv1.BackfillResult) []Backfilled { return all[Backfilled](list) }

// Backfill adds a row for each backfilled tick.
func Backfill(t *Table, page []Backfilled) {
	t.Head("nominal time", createdKind(page, func(r Backfilled) (string, string) { return r.Workflow, r.Batch }), "result", "history")
	for _, r := range page {
		result := ""
		id := cmp.Or(r.TaskID, r.Workflow, r.Batch)
		switch {
		case r.Error != nil:
			result = r.Error.Message
		case r.Skipped:
			result = "skipped"
		case id != "":
			result = "made"
		}
		t.Row(r.NominalAt.Format(time.RFC3339), orDash(id), orDash(result), r.History)
	}
}
