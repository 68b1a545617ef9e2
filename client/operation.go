package client

import (
	"context"
	"encoding/json"
	"iter"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Action is the change that a bulk operation applies to each task.
type Action string

// The actions.
const (
	CancelAction Action = "cancel" // cancels the task, and notifies its worker if it is running
	RetryAction  Action = "retry"  // makes the task pending immediately, with its attempts reset
	DeleteAction Action = "delete" // deletes the task permanently
)

func (a Action) proto() rowlockv1.Operation_Action {
	return rowlockv1.Operation_Action(rowlockv1.Operation_Action_value[string(a)])
}

// OperationState is the state of a bulk operation.
type OperationState string

// The states.
const (
	OperationRunning OperationState = "running"
	OperationWaiting OperationState = "waiting_canary" // waiting for the outcome of the canary tasks
	OperationDone    OperationState = "done"           // all tasks have been visited
	OperationAborted OperationState = "aborted"        // ended by Abort
	OperationStopped OperationState = "stopped"        // stopped automatically; Message has the reason
)

// Ended reports whether the state is final.
func (s OperationState) Ended() bool {
	return s == OperationDone || s == OperationAborted || s == OperationStopped
}

// Selection selects tasks. A task must match every field that is set.
type Selection struct {
	// A bulk operation requires either Queue or AllQueues, so that a missing name never widens it.
	Queue     string `json:"queue,omitempty"`
	AllQueues bool   `json:"-" api:"-"`

	Kind string `json:"kind,omitempty"`
	// States are either live or finished states. Empty means all live states that the action
	// covers, but a retry then takes only tasks that have failed. Cancel covers all live states.
	// Retry covers scheduled and dead_letter. Delete covers all live states except running, as well
	// as completed and cancelled.
	States []State `json:"states,omitempty"`
	// Where is a boolean CEL filter of up to 4 KiB, such as error.contains("timeout").
	Where string `json:"where,omitempty"`
}

func (s *Selection) complete(*rowlockv1.Selection) { s.AllQueues = s.Queue == "" }

// checkQueues returns an error unless the selection says which queues a bulk operation covers.
func (s *Selection) checkQueues() error {
	if s.AllQueues == (s.Queue != "") {
		return refuse("a bulk operation requires either Selection.Queue or Selection.AllQueues")
	}
	return nil
}

// Canary retries one task, then one percent, then the rest. After each of the first two stages, the
// operation waits until every task in the stage has finished or failed another attempt.
type Canary struct {
	Wait time.Duration // maximum wait, 1 s to 24 h; the default is 5 min
	// MaxFailed is the fraction of a stage's tasks, 0 to 1, that may fail another attempt or be
	// dead-lettered before the operation stops.
	MaxFailed float64 `api:"max_failed_percent"`
}

// MarshalJSON uses the API's field names.
func (c Canary) MarshalJSON() ([]byte, error) {
	return json.Marshal(struct {
		Wait      float64 `json:"wait_seconds"`
		MaxFailed float64 `json:"max_failed_percent"`
	}{c.Wait.Seconds(), c.MaxFailed * 100})
}

func (c *Canary) complete(*rowlockv1.Canary) { c.MaxFailed /= 100 }

// OperationInfo is a snapshot of a bulk operation.
type OperationInfo struct {
	ID        string         `json:"id"`
	Action    Action         `json:"action"`
	Selection Selection      `json:"selection"`
	Name      string         `json:"name,omitempty"`
	Rate      int            `json:"rate,omitempty"` // the maximum number of tasks per second
	Canary    *Canary        `json:"canary,omitempty"`
	State     OperationState `json:"state"`
	Message   string         `json:"message,omitempty"` // why it stopped, or why its canary tasks have not started
	Expected  uint64         `json:"expected,omitempty"`
	// Excluded is the number of tasks that were left out of the selection by ID, as in the dashboard.
	Excluded int `json:"excluded,omitempty"`
	// Cause is the error of one of the tasks, if the selection requires a fingerprint.
	Cause string `json:"cause,omitempty"`
	// Visited counts the tasks evaluated against the filter. Matched counts those that matched or
	// could not be evaluated. Each matched task is Changed, Skipped because another request changed
	// it first, Failed, or counted in DependencyFailed, KeyHeld or Outdated. Errors has the first ten
	// failures.
	Visited uint64           `json:"visited"`
	Matched uint64           `json:"matched"`
	Changed uint64           `json:"changed"`
	Skipped uint64           `json:"skipped"`
	Failed  uint64           `json:"failed"`
	Errors  []OperationError `json:"errors,omitempty"`
	// DependencyFailed counts the tasks that a retry skipped for an unmet dependency.
	DependencyFailed uint64 `json:"dependency_failed,omitempty"`
	// KeyHeld counts those that it skipped because another task held their unique key. Retry them
	// again once the key is free.
	KeyHeld uint64 `json:"key_held,omitempty"`
	// Outdated counts those that it skipped because a later task had replaced or debounced them.
	Outdated uint64 `json:"outdated,omitempty"`

	StartedAt time.Time `json:"started_at,omitzero"`
	UpdatedAt time.Time `json:"updated_at,omitzero"`
	EndedAt   time.Time `json:"ended_at,omitzero"`
	NextAt    time.Time `json:"next_at,omitzero"` // when the rate or the canary allows the next step
	// Stage is 1 or 2 during the canary, then 3. CanaryFailed of the CanaryTasks in the last
	// evaluated stage failed again.
	Stage        int `json:"stage"`
	CanaryTasks  int `json:"canary_tasks,omitempty"`
	CanaryFailed int `json:"canary_failed,omitempty"`
}

// OperationError describes a task that an operation could not change.
type OperationError struct {
	TaskID  string `json:"task_id"`
	Message string `json:"message" api:"error.message"`
}

// OperationOption configures a bulk operation.
type OperationOption func(*rowlockv1.StartOperationRequest)

// Rate limits the number of tasks that the operation changes per second.
func Rate(tasks int) OperationOption {
	return func(r *rowlockv1.StartOperationRequest) { r.Rate = bounded(tasks) }
}

// WithCanary makes a retry start with a few tasks, and stop if they fail again.
func WithCanary(c Canary) OperationOption {
	return func(r *rowlockv1.StartOperationRequest) {
		percent := c.MaxFailed * 100
		r.Canary = &rowlockv1.Canary{WaitSeconds: c.Wait.Seconds(), MaxFailedPercent: &percent}
	}
}

// Named sets a description of up to 128 bytes.
func Named(name string) OperationOption {
	return func(r *rowlockv1.StartOperationRequest) { r.Name = name }
}

// Expecting sets the approximate number of matching tasks, as returned by Count. A canary's second
// stage is one percent of it.
func Expecting(tasks uint64) OperationOption {
	return func(r *rowlockv1.StartOperationRequest) { r.Expected = tasks }
}

// Operations changes all tasks that match a filter.
type Operations struct {
	service rowlockv1.OperationServiceClient
}

// Operations returns the bulk operation API.
func (c *Client) Operations() Operations {
	return Operations{rowlockv1.NewOperationServiceClient(namedConn{c.pool, c.pool})}
}

// Start starts an operation, which runs on the servers until it has visited every task that exists
// now. Use Wait to wait for it. The request is applied once, even if it is retried. Start returns
// ErrInvalid for an invalid filter, with the position of the error, and ErrState if 100 operations
// are unfinished.
func (o Operations) Start(ctx context.Context, a Action, s Selection, options ...OperationOption) (*OperationInfo, error) {
	if err := s.checkQueues(); err != nil {
		return nil, err
	}
	req := &rowlockv1.StartOperationRequest{Action: a.proto(), Selection: convert[rowlockv1.Selection](&s), RequestId: requestID(ctx)}
	for _, option := range options {
		option(req)
	}
	resp, err := o.service.StartOperation(ctx, req)
	return one[OperationInfo](resp.GetOperation(), err)
}

// OperationCount is the number of tasks that an operation would change.
type OperationCount struct {
	Matched  uint64      `json:"matched"`
	Visited  uint64      `json:"visited"`
	Failed   uint64      `json:"failed"`   // tasks for which the filter could not be evaluated
	Examples []*TaskInfo `json:"examples"` // up to five
	// Complete reports whether all tasks were visited. If false, the count timed out after 30 s or
	// at the context's deadline.
	Complete bool `json:"complete"`
	// States counts the matching tasks by state.
	States map[State]uint64 `json:"states,omitempty" api:"-"`
	// DependencyFailed is how many of the Matched tasks a retry would skip for an unmet dependency.
	DependencyFailed uint64 `json:"dependency_failed,omitempty"`
	// KeyHeld and Outdated are how many it would skip because of their unique keys; see OperationInfo.
	KeyHeld  uint64 `json:"key_held,omitempty"`
	Outdated uint64 `json:"outdated,omitempty"`
}

// Count counts the tasks that an operation would change now, without changing them.
func (o Operations) Count(ctx context.Context, a Action, s Selection) (*OperationCount, error) {
	if err := s.checkQueues(); err != nil {
		return nil, err
	}
	req := &rowlockv1.CountOperationRequest{Action: a.proto(), Selection: convert[rowlockv1.Selection](&s)}
	resp, err := o.service.CountOperation(ctx, req)
	return one[OperationCount](resp, err)
}

func (n *OperationCount) complete(p *rowlockv1.CountOperationResponse) {
	n.States = make(map[State]uint64, len(p.GetStates()))
	for _, c := range p.GetStates() {
		n.States[stateOf(c.GetState())] = c.GetTasks()
	}
}

// Get returns an operation. It returns ErrNotFound if the operation does not exist, or ended more
// than 7 days or 1,000 operations ago.
func (o Operations) Get(ctx context.Context, id string) (*OperationInfo, error) {
	resp, err := o.service.GetOperation(ctx, &rowlockv1.GetOperationRequest{Id: id})
	return one[OperationInfo](resp.GetOperation(), err)
}

// Page returns up to limit operations (1 to 1,000; default 100), newest first, and the next cursor,
// which is empty on the last page.
func (o Operations) Page(ctx context.Context, cursor string, limit int) ([]*OperationInfo, string, error) {
	resp, err := o.service.ListOperations(ctx, &rowlockv1.ListOperationsRequest{Cursor: cursor, Limit: bounded(limit)})
	return onePage[OperationInfo](resp.GetOperations(), resp.GetNextCursor(), err)
}

// List iterates over all operations, newest first. It stops after the first error.
func (o Operations) List(ctx context.Context) iter.Seq2[*OperationInfo, error] {
	return pages("", func(cursor string) ([]*OperationInfo, string, error) { return o.Page(ctx, cursor, 0) })
}

// Abort stops an operation without undoing its changes. It returns ErrState if the operation has
// already ended.
func (o Operations) Abort(ctx context.Context, id string) (*OperationInfo, error) {
	resp, err := o.service.AbortOperation(ctx, &rowlockv1.AbortOperationRequest{Id: id, RequestId: requestID(ctx)})
	return one[OperationInfo](resp.GetOperation(), err)
}

// Wait returns the operation once it has ended. It polls, backing off to once a second, and passes
// every response to each, if that is not nil. Cancelling ctx does not stop the operation.
func (o Operations) Wait(ctx context.Context, id string, each func(*OperationInfo)) (*OperationInfo, error) {
	return poll(ctx, func() (*OperationInfo, error) { return o.Get(ctx, id) }, func(op *OperationInfo) bool {
		if each != nil {
			each(op)
		}
		return op.State.Ended()
	})
}

// DeadLetterGroup is a set of dead letters with the same queue and kind whose last errors differ
// only in numbers, names and locations.
type DeadLetterGroup struct {
	// Fingerprint selects the group in filters: fingerprint == "0123456789abcdef".
	Fingerprint string `json:"fingerprint"`
	Queue       string `json:"queue"`
	Kind        string `json:"kind"`
	Tasks       uint64 `json:"tasks"`
	// FirstAt and LastAt are when the first and the last task in the group were dead-lettered.
	FirstAt time.Time `json:"first_at,omitzero"`
	LastAt  time.Time `json:"last_at,omitzero"`
	// ExampleID is the most recent dead letter, ExampleError its last error message, and
	// ExampleReason why it was dead-lettered.
	ExampleID     string `json:"example_id"`
	ExampleError  string `json:"example_error"`
	ExampleReason string `json:"example_reason"`
	// RanOn describes the workers that ran the last attempts. It is nil if none is known.
	RanOn *GroupWorkers `json:"ran_on,omitempty" api:"."`
	// ExampleSummary is the line of ExampleError that names the cause. It is empty if the message
	// is one short line.
	ExampleSummary string `json:"example_summary,omitempty"`
	// EnqueuedBy describes the schedules that enqueued the group's tasks. It is nil if none did.
	EnqueuedBy *GroupSchedules `json:"enqueued_by,omitempty" api:"."`
}

// GroupSchedules describes the schedules whose runs are in a group of dead letters.
type GroupSchedules struct {
	// Schedules has up to 10 of the Total schedules, with the most dead letters first.
	Schedules []ScheduleFailures `json:"schedules"`
	Total     int                `json:"total" api:"schedules_total"`
}

// ScheduleFailures is one schedule's share of a DeadLetterGroup.
type ScheduleFailures struct {
	Name  string `json:"name"`
	Tasks uint64 `json:"tasks"`
}

// GroupWorkers describes the workers on which a group of dead letters failed.
type GroupWorkers struct {
	// Workers has up to 10 of the Total workers, and Labels has the labels that they all share.
	Workers []WorkerFailures  `json:"workers"`
	Total   int               `json:"total" api:"workers_total"`
	Labels  map[string]string `json:"labels,omitempty" api:"worker_labels"`
}

// DeadLetterGroups holds the largest groups of dead letters.
type DeadLetterGroups struct {
	Groups []DeadLetterGroup `json:"groups"`
	// GroupsTotal and TasksTotal count all groups, at most 10,000, and all dead letters.
	GroupsTotal uint64 `json:"groups_total"`
	TasksTotal  uint64 `json:"tasks_total"`
	// Complete reports whether all dead letters were visited. If false, the scan timed out after 30
	// s or at the context's deadline.
	Complete bool `json:"complete"`
}

// DeadLetterGroups groups the selected dead letters and returns the limit largest groups (1 to
// 1,000; default 100). s.States is ignored. It scans all dead letters, which takes a few seconds
// per million.
func (c *Client) DeadLetterGroups(ctx context.Context, s Selection, limit int) (*DeadLetterGroups, error) {
	resp, err := c.Operations().service.ListDeadLetterGroups(ctx, &rowlockv1.ListDeadLetterGroupsRequest{
		Queue: s.Queue, Kind: s.Kind, Where: s.Where, Limit: bounded(limit),
	})
	return one[DeadLetterGroups](resp, err)
}

func (g *DeadLetterGroup) complete(p *rowlockv1.DeadLetterGroup) {
	if p.GetWorkersTotal() == 0 {
		g.RanOn = nil
	}
	if p.GetSchedulesTotal() == 0 {
		g.EnqueuedBy = nil
	}
}
