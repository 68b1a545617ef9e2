package client

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// QueueInfo is a queue with its task counts.
type QueueInfo struct {
	Name     string `json:"name"`
	Paused   bool   `json:"paused"`
	Draining bool   `json:"draining"`

	// The current number of tasks in each state.
	Pending    uint64 `json:"pending"`
	Scheduled  uint64 `json:"scheduled"`
	Blocked    uint64 `json:"blocked"`
	Running    uint64 `json:"running"`
	DeadLetter uint64 `json:"dead_letter"`

	// Totals since the queue was created.
	CompletedTotal      uint64 `json:"completed_total"`
	CancelledTotal      uint64 `json:"cancelled_total"`
	FailedAttemptsTotal uint64 `json:"failed_attempts_total"`
	EnqueuedTotal       uint64 `json:"enqueued_total"`

	// OldestPendingAt is the enqueue time of the oldest pending task that no hold keeps from
	// starting.
	OldestPendingAt time.Time `json:"oldest_pending_at,omitzero"`

	Settings QueueSettings `json:"settings"`

	// ETag changes with Settings and Owner; see IfMatch.
	ETag string `json:"etag,omitempty"`
	// Owner is the owner of the cluster file that declares the queue, if any.
	Owner string `json:"owner,omitempty" api:"declared.owner"`

	// HistoryTasks and HistoryBytes are the number and size of retained finished tasks.
	HistoryTasks uint64 `json:"history_tasks"`
	HistoryBytes uint64 `json:"history_bytes"`

	// HistoryLimitBytes is the limit on HistoryBytes that is in force, or 0 for no limit. It is nil
	// in a list.
	HistoryLimitBytes *uint64 `json:"history_limit_bytes,omitempty"`

	// Workers is the number of connected workers that serve the queue.
	Workers int `json:"workers"`

	// LiveBytes is the payload size of live tasks, excluding dead letters. QueueSettings.MaxBytes
	// limits it.
	LiveBytes uint64 `json:"live_bytes"`

	// JournalBytes is the size of the journals of the tasks that LiveBytes counts. Queues.Get sets it
	// if the queue has MaxBytes.
	JournalBytes uint64 `json:"journal_bytes,omitempty"`

	Health QueueHealth `json:"health,omitzero"`

	// Held is the number of pending tasks that a hold keeps from starting. It is nil if the queue has
	// no holds.
	Held *uint64 `json:"held,omitempty"`

	// OpenBreakers is nil if no circuit breaker is open.
	OpenBreakers *OpenBreakers `json:"open_breakers,omitempty"`
}

// complete finishes the conversion from the API's message. A message without health gets the
// verdict unknown.
func (q *QueueInfo) complete(*rowlockv1.Queue) {
	q.Health.Verdict = cmp.Or(q.Health.Verdict, "unknown")
}

// QueueSettings holds a queue's task defaults and limits. A zero field selects the built-in
// default: 25 attempts, 3 worker deaths, no timeout, no time to live, a backoff of 1 s doubling up
// to 1 h, and retention of finished tasks for 24 h or up to 1 GiB. A longer Retention has no default
// limit on the size.
type QueueSettings struct {
	MaxAttempts     int
	MaxWorkerDeaths int
	Timeout         time.Duration
	TTL             time.Duration
	Backoff         BackoffPolicy
	Retention       time.Duration
	RetentionBytes  uint64
	RetentionTasks  uint64

	// MaxRunning limits the number of running tasks in the queue. Zero is unlimited.
	MaxRunning int

	// KeyMaxRunning limits the number of running tasks of each fair key. A fair key is a value on
	// tasks, such as a tenant ID, by which the queue shares its workers. Zero is unlimited.
	KeyMaxRunning int

	// Rate limits how fast the queue's tasks start. Zero is unlimited.
	Rate RateLimit

	// KeyRate limits how fast the tasks of each fair key start. Zero is unlimited.
	KeyRate RateLimit

	// FairWeights maps a fair key to the number of tasks that are leased each time it has its turn, 1
	// to 1,000. The default is 1. The key "" applies to tasks without a key.
	FairWeights map[string]int

	// PriorityAging lets tasks of low priority catch up: waiting for this long is equivalent to one
	// priority level. Zero means strict priority.
	PriorityAging time.Duration

	// StickyWait is how long a task with a sticky key waits for the worker that last ran a task with
	// that key. The default is 5 s.
	StickyWait time.Duration

	// MaxTasks limits the live tasks, excluding dead letters, and MaxBytes their total payload size.
	// Further tasks are refused with ErrQueueFull. Zero is unlimited.
	MaxTasks uint64
	MaxBytes uint64

	// DeadLetterQueue is the queue that receives this queue's dead letters. If empty, they stay in
	// this queue.
	DeadLetterQueue string

	// DeadLetterRetention is how long the dead letters in this queue are kept. If zero, they stay.
	// Members of workflows and batches never expire.
	DeadLetterRetention time.Duration

	// KeepStepValues makes the tasks that finish in this queue keep the values of their steps, up to
	// 1 MiB for each task. Otherwise they keep only checkpoints and values of up to 256 bytes.
	KeepStepValues bool

	// Fairness says whether the fair keys share the queue's starts or its workers' time. The default
	// is FairnessTurns, which QueueInfo reports as empty.
	Fairness Fairness

	// BegunFirst puts work that has begun before the other tasks of its priority and fair key: tasks
	// that a signal or a child has woken, new children, and tasks whose parents have finished.
	BegunFirst bool

	// Breaker says which tasks share a circuit breaker. The default is BreakerOff, which QueueInfo
	// reports as empty.
	Breaker BreakerMode
}

// Fairness says what the fair keys of a queue share.
type Fairness string

// The kinds of fairness.
const (
	// FairnessTurns shares the starts: the keys take turns.
	FairnessTurns Fairness = "turns"
	// FairnessTime shares the workers' time, so a key with slow tasks starts fewer of them. In a
	// queue with a Rate, the keys still take turns.
	FairnessTime Fairness = "time"
)

// fairnessOf converts the API's setting. It returns "" if that is not set.
func fairnessOf(setting *rowlockv1.QueueSettings_Fairness) Fairness {
	if setting == nil {
		return ""
	}
	return Fairness(setting.String())
}

// proto converts f for the API. It returns nil if f is empty or unknown.
func (f Fairness) proto() *rowlockv1.QueueSettings_Fairness {
	number, ok := rowlockv1.QueueSettings_Fairness_value[string(f)]
	if !ok {
		return nil
	}
	return rowlockv1.QueueSettings_Fairness(number).Enum()
}

// RateLimit is a token bucket. It allows an average of Tasks per Per, and up to Burst at once after
// an idle period. One period can therefore have up to Tasks+Burst-1 starts. To stay within Tasks in
// every period, set Burst to 1.
type RateLimit struct {
	Tasks int           // 1 to 1,000,000; 0 is unlimited
	Per   time.Duration // 1 ms to 24 h; the default is 1 s
	Burst int           // the default is Tasks
}

// IsZero reports whether there is no limit.
func (r RateLimit) IsZero() bool { return r == RateLimit{} }

// MarshalJSON uses the API's field names.
func (r RateLimit) MarshalJSON() ([]byte, error) {
	return json.Marshal(struct {
		Tasks int     `json:"tasks"`
		Per   float64 `json:"per_seconds"`
		Burst int     `json:"burst,omitempty"`
	}{r.Tasks, r.Per.Seconds(), r.Burst})
}

// MarshalJSON uses the API's field names.
func (s QueueSettings) MarshalJSON() ([]byte, error) {
	return json.Marshal(struct {
		MaxAttempts         int            `json:"max_attempts"`
		MaxWorkerDeaths     int            `json:"max_worker_deaths"`
		Timeout             float64        `json:"timeout_seconds"`
		TTL                 float64        `json:"ttl_seconds"`
		Backoff             BackoffPolicy  `json:"backoff"`
		Retention           float64        `json:"retention_seconds"`
		RetentionBytes      uint64         `json:"retention_bytes"`
		RetentionTasks      uint64         `json:"retention_tasks"`
		MaxRunning          int            `json:"max_running,omitzero"`
		KeyMaxRunning       int            `json:"key_max_running,omitzero"`
		Rate                RateLimit      `json:"rate,omitzero"`
		KeyRate             RateLimit      `json:"key_rate,omitzero"`
		FairWeights         map[string]int `json:"fair_weights,omitempty"`
		PriorityAging       float64        `json:"priority_aging_seconds,omitzero"`
		StickyWait          float64        `json:"sticky_wait_seconds,omitzero"`
		MaxTasks            uint64         `json:"max_tasks"`
		MaxBytes            uint64         `json:"max_bytes"`
		DeadLetterQueue     string         `json:"dead_letter_queue"`
		DeadLetterRetention float64        `json:"dead_letter_retention_seconds,omitzero"`
		KeepStepValues      bool           `json:"keep_step_values,omitzero"`
		Fairness            Fairness       `json:"fairness,omitzero"`
		BegunFirst          bool           `json:"begun_first,omitzero"`
		Breaker             BreakerMode    `json:"breaker,omitzero"`
	}{
		MaxAttempts:         s.MaxAttempts,
		MaxWorkerDeaths:     s.MaxWorkerDeaths,
		Timeout:             s.Timeout.Seconds(),
		TTL:                 s.TTL.Seconds(),
		Backoff:             s.Backoff,
		Retention:           s.Retention.Seconds(),
		RetentionBytes:      s.RetentionBytes,
		RetentionTasks:      s.RetentionTasks,
		MaxRunning:          s.MaxRunning,
		KeyMaxRunning:       s.KeyMaxRunning,
		Rate:                s.Rate,
		KeyRate:             s.KeyRate,
		FairWeights:         s.FairWeights,
		PriorityAging:       s.PriorityAging.Seconds(),
		StickyWait:          s.StickyWait.Seconds(),
		MaxTasks:            s.MaxTasks,
		MaxBytes:            s.MaxBytes,
		DeadLetterQueue:     s.DeadLetterQueue,
		DeadLetterRetention: s.DeadLetterRetention.Seconds(),
		KeepStepValues:      s.KeepStepValues,
		Fairness:            s.Fairness,
		BegunFirst:          s.BegunFirst,
		Breaker:             s.Breaker,
	})
}

// Queues inspects and configures queues.
type Queues struct {
	client  *Client
	service rowlockv1.QueueServiceClient
}

// Queues returns the queue API.
func (c *Client) Queues() Queues { return Queues{c, c.queues} }

// Page returns up to limit queues (1 to 1,000; default 100), ordered by name, and the next cursor,
// which is empty on the last page.
func (q Queues) Page(ctx context.Context, cursor string, limit int) ([]*QueueInfo, string, error) {
	req := &rowlockv1.ListQueuesRequest{Cursor: cursor, Limit: bounded(limit)}
	resp, err := q.service.ListQueues(ctx, req)
	return onePage[QueueInfo](resp.GetQueues(), resp.GetNextCursor(), err)
}

// List iterates over all queues, ordered by name. It stops after the first error.
func (q Queues) List(ctx context.Context) iter.Seq2[*QueueInfo, error] {
	return pages("", func(cursor string) ([]*QueueInfo, string, error) {
		return q.Page(ctx, cursor, 0 /* limit */)
	})
}

// Get returns a queue, or ErrNotFound.
func (q Queues) Get(ctx context.Context, name string) (*QueueInfo, error) {
	resp, err := q.service.GetQueue(ctx, &rowlockv1.GetQueueRequest{Name: name})
	return one[QueueInfo](resp.GetQueue(), err)
}

// Set changes the settings listed in fields, by their API names such as max_attempts,
// timeout_seconds or backoff. Without fields, it changes all non-zero settings. It creates the
// queue if necessary.
func (q Queues) Set(
	ctx context.Context,
	name string,
	settings QueueSettings,
	fields ...string,
) (*QueueInfo, error) {
	if settings.Fairness != "" && settings.Fairness.proto() == nil {
		return nil, &Error{
			Code:    codes.InvalidArgument,
			Message: fmt.Sprintf("Fairness must be turns or time, not %q", settings.Fairness),
		}
	}
	if settings.Breaker != "" && settings.Breaker.proto() == nil {
		return nil, refuse("Breaker must be kind, key or off, not %q", settings.Breaker)
	}

	etag, err := etagOf(ctx)
	if err != nil {
		return nil, err
	}
	resp, err := q.service.SetQueue(ctx, &rowlockv1.SetQueueRequest{
		Name:      name,
		Settings:  convert[rowlockv1.QueueSettings](&settings),
		Fields:    fields,
		Etag:      etag,
		RequestId: requestID(ctx),
	})
	return one[QueueInfo](resp.GetQueue(), withOptionNames(err))
}

// Pause stops dispatch from a queue. New tasks are still accepted.
func (q Queues) Pause(ctx context.Context, name string) error {
	req := &rowlockv1.PauseQueueRequest{Name: name, RequestId: requestID(ctx)}
	_, err := q.service.PauseQueue(ctx, req)
	return err
}

// Resume undoes Pause and Drain. It does not end the queue's holds; use Lift for those.
func (q Queues) Resume(ctx context.Context, name string) error {
	req := &rowlockv1.ResumeQueueRequest{Name: name, RequestId: requestID(ctx)}
	_, err := q.service.ResumeQueue(ctx, req)
	return err
}

// Drain rejects new tasks while existing ones run.
func (q Queues) Drain(ctx context.Context, name string) error {
	req := &rowlockv1.DrainQueueRequest{Name: name, RequestId: requestID(ctx)}
	_, err := q.service.DrainQueue(ctx, req)
	return err
}

// Purge asynchronously deletes the tasks that are waiting now, and returns their number.
func (q Queues) Purge(ctx context.Context, name string) (uint64, error) {
	req := &rowlockv1.PurgeQueueRequest{Name: name, RequestId: requestID(ctx)}
	resp, err := q.service.PurgeQueue(ctx, req)
	return resp.GetTasks(), err
}

// Delete deletes a queue with its settings and finished tasks. It returns ErrState if the queue has
// live tasks, including dead letters, or is another queue's dead-letter queue. Enqueueing to the
// same name creates the queue again.
func (q Queues) Delete(ctx context.Context, name string) error {
	etag, err := etagOf(ctx)
	if err != nil {
		return err
	}
	req := &rowlockv1.DeleteQueueRequest{Name: name, Etag: etag, RequestId: requestID(ctx)}
	resp, err := q.service.DeleteQueue(ctx, req)
	if warning := resp.GetWarning(); warning != "" {
		q.client.warnings.WarnContext(ctx, "deleted a queue that is in use",
			"queue", name, "warning", warning)
	}
	return err
}
