package client

import (
	"context"
	"encoding/json"
	"iter"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// ScheduleHealth reports whether a schedule does its job. A tick is one scheduled time, and a run
// is the task, workflow or batch that a tick or a manual trigger has enqueued.
type ScheduleHealth struct {
	// Verdict is ok, new, unknown, paused or finished, or one of the unhealthy verdicts failing,
	// overdue, blocked, no_worker and stopped.
	Verdict   string `json:"verdict"`
	Reason    string `json:"reason,omitempty"` // one sentence that explains the verdict
	Unhealthy bool   `json:"unhealthy"`
	TaskID    string `json:"task_id,omitempty"` // the task that failed, waits or blocks

	// LastRun is the newest run, which may be unfinished. It is nil if the schedule has never run.
	LastRun *ScheduleRun `json:"last_run,omitempty"`

	// LastSuccess is the run that succeeded last. It is nil if no such run is known.
	LastSuccess *ScheduleRun `json:"last_success,omitempty"`

	// Usual is the median duration of the recent successful runs, or 0 if there are fewer than three.
	Usual time.Duration `json:"-"` // JSON has usual_seconds

	// Slow reports that an unfinished run or the last run takes far longer than Usual. It does not
	// affect the verdict.
	Slow bool `json:"slow,omitempty"`

	// RecentRuns has up to 20 entries, newest first. An entry is a run, or a series of consecutive
	// ticks that were skipped or missed.
	RecentRuns []ScheduleRun `json:"recent_runs,omitempty"`

	// LostTicks is the number of ticks since LastRun that were skipped or missed.
	LostTicks int `json:"lost_ticks,omitempty"`

	// Since is, for an unhealthy schedule, when the run failed, or else the time of the tick that
	// Reason is about.
	Since time.Time `json:"since,omitzero"`

	// LatestProblemAt is, for an unhealthy schedule, when its newest problem arose. Pass it to
	// Schedules.Acknowledge.
	LatestProblemAt time.Time `json:"latest_problem_at,omitzero"`

	// Acknowledgement is set while an operator has acknowledged all problems of an unhealthy
	// schedule.
	Acknowledgement *OperatorNote `json:"acknowledgement,omitempty"`

	// Pause is set while the schedule is paused, if it is known who paused it or why.
	Pause *OperatorNote `json:"pause,omitempty"`
}

// OperatorNote says who paused or acknowledged a schedule, why and when.
type OperatorNote struct {
	By     string    `json:"by,omitempty"` // empty if the cluster does not authenticate callers
	Reason string    `json:"reason,omitempty"`
	At     time.Time `json:"at,omitzero"`
}

// MarshalJSON uses the API's field names.
func (h ScheduleHealth) MarshalJSON() ([]byte, error) {
	type plain ScheduleHealth
	return json.Marshal(struct {
		plain
		UsualSeconds float64 `json:"usual_seconds,omitzero"`
	}{plain(h), h.Usual.Seconds()})
}

// ScheduleRun is a run of a schedule, or a series of ticks that created none.
type ScheduleRun struct {
	// NominalAt is the scheduled time of the tick, without jitter.
	NominalAt time.Time `json:"nominal_at,omitzero"`

	// Outcome is waiting, running, retrying, succeeded, failed, cancelled or unknown for a run, and
	// skipped or missed for a series.
	Outcome    string `json:"outcome"`
	TaskID     string `json:"task_id,omitempty"`
	WorkflowID string `json:"workflow_id,omitempty"`
	BatchID    string `json:"batch_id,omitempty"`

	// Duration is the time since the run was created, including waiting and retries.
	Duration time.Duration `json:"-"` // JSON has duration_seconds
	EndedAt  time.Time     `json:"ended_at,omitzero"`
	Retried  bool          `json:"retried,omitempty"` // it succeeded only after a failure
	Slow     bool          `json:"slow,omitempty"`
	Ticks    int           `json:"ticks,omitempty"` // the length of a series
}

// MarshalJSON uses the API's field names.
func (r ScheduleRun) MarshalJSON() ([]byte, error) {
	type plain ScheduleRun
	return json.Marshal(struct {
		plain
		DurationSeconds float64 `json:"duration_seconds,omitzero"`
	}{plain(r), r.Duration.Seconds()})
}

// SucceedWithin reports the schedule as overdue if a run has not succeeded within d, at least 1 s,
// of its tick. It does not stop a run.
func SucceedWithin(d time.Duration) ScheduleOption {
	return func(req *rowlockv1.PutScheduleRequest) error {
		req.DeadlineSeconds = d.Seconds()
		return nil
	}
}

// Unhealthy is like List, but yields only the schedules that need attention.
func (s Schedules) Unhealthy(ctx context.Context, prefix string) iter.Seq2[*ScheduleInfo, error] {
	return pages("", func(cursor string) ([]*ScheduleInfo, string, error) {
		req := &rowlockv1.ListSchedulesRequest{Prefix: prefix, Cursor: cursor, Unhealthy: true}
		return s.fetchPage(ctx, req)
	})
}

// Acknowledge stops the alerts of an unhealthy schedule until its next problem. The argument reason
// is an optional note of up to 256 bytes.
//
// The argument seen is the LatestProblemAt of the health that you read. If the schedule has had
// another problem since then, the call fails with an error whose Reason is failed_again, so that
// you do not acknowledge a problem that you have not seen.
func (s Schedules) Acknowledge(
	ctx context.Context,
	name string,
	seen time.Time,
	reason string,
) error {
	req := &rowlockv1.AcknowledgeScheduleRequest{
		Name:      name,
		Reason:    reason,
		RequestId: requestID(ctx),
	}
	if !seen.IsZero() {
		req.SeenAt = timestamppb.New(seen)
	}
	_, err := s.service.AcknowledgeSchedule(ctx, req)
	return err
}

// QueueHealth reports whether a queue's tasks start.
type QueueHealth struct {
	// Verdict is ok, paused, limited or busy, or one of the unhealthy verdicts no_worker and stuck.
	Verdict   string `json:"verdict"`
	Reason    string `json:"reason,omitempty"` // one sentence that explains the verdict
	Unhealthy bool   `json:"unhealthy"`
	TaskID    string `json:"task_id,omitempty"` // the task that Reason is about, if any
	Code      string `json:"code,omitempty"`    // why that task is not running, as in Reason.Code

	// FailingWarning is set if all attempts have failed for 15 minutes. It does not affect the
	// verdict.
	FailingWarning string `json:"failing_warning,omitempty"`

	// HungWarning is set if tasks are due and no running task has shown progress for 30 minutes. It
	// does not affect the verdict.
	HungWarning string `json:"hung_warning,omitempty"`

	// BreakerWarning is set if the circuit breaker of a kind has been open for 15 minutes.
	BreakerWarning string `json:"breaker_warning,omitempty"`

	// BatchWarning is set while a batch has failed because of a dead letter or callback of the queue.
	BatchWarning string `json:"batch_warning,omitempty"`
}

// WorkerFailures counts the dead letters of a DeadLetterGroup that failed on one worker.
type WorkerFailures struct {
	WorkerID string `json:"worker_id"`
	Tasks    uint64 `json:"tasks"`
	// Labels are the worker's labels, including its pool. They are known while the worker is
	// connected, and usually for a while afterward.
	Labels    map[string]string `json:"labels,omitempty"`
	SessionID uint64            `json:"session_id,omitempty"` // 0 if the worker is not connected
}
