package worker

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/jsonvalue"
	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker/internal/disclose"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// Size limits for what a handler reports. The servers store no more than this.
const (
	// ResultLimit is the size limit of an encoded result.
	ResultLimit      = largevalue.Limit
	maxErrorBytes    = 4 << 10
	maxProgressBytes = 1 << 10
)

// ErrResultTooLarge is returned for a result that exceeds ResultLimit after the client's codec has
// encoded it.
var ErrResultTooLarge = errors.New("worker: the result is too large")

// RawTask is the task passed to a handler. It must not be used after the handler returns.
type RawTask struct {
	ID      string
	Queue   string
	Kind    string
	Payload []byte
	// Token is the fencing token of the lease; see Fence.
	Token uint64
	// Attempt starts at 1. Snoozed and released attempts are not counted.
	Attempt      int
	MaxAttempts  int
	Priority     int
	Timeout      time.Duration // for this attempt; 0 is unlimited
	EnqueuedAt   time.Time
	Labels       map[string]string
	TraceContext string
	FairKey      string
	WorkerDeaths int
	// Related provides t.Schedule, t.BatchID and similar fields. It is zero for a standalone task.
	Related

	journal *journal.Journal // nil if the handler cannot use steps

	result []byte
	encode func(result []byte) ([]byte, error) // encodes the result; nil if it is stored unchanged
	sink   sink
	output io.Writer    // nil if output is discarded
	log    *slog.Logger // the worker's logger; may be nil
}

// sink receives a task's progress reports.
type sink interface {
	reportProgress(percent int, message string)
}

// Task is a task with its arguments.
type Task[A client.Args] struct {
	*RawTask
	Args A
}

// Fence returns the fencing token, which is larger for each later lease of the task. A store that
// rejects tokens smaller than the largest that it has seen is protected from a handler that has
// unknowingly lost its lease.
func (t *RawTask) Fence() uint64 { return t.Token }

// IsLastAttempt reports whether the task gets no retry if this attempt fails now. Worker deaths and
// lost leases use no attempt. A durable step that succeeds restarts the count, so call it after the
// handler has failed. A Permanent error is final in any attempt.
func (t *RawTask) IsLastAttempt() bool {
	if t.journal == nil {
		return t.MaxAttempts > 0 && t.Attempt-t.WorkerDeaths >= t.MaxAttempts
	}
	return t.journal.IsLastAttempt(t.journal.Task())
}

// SetResult sets the result to store if the task completes. A []byte or client.Bytes is stored
// unchanged, and any other value as JSON. The bytes are copied, so the caller can reuse the buffer.
// Read them with client.Result[client.Bytes].
//
// The error for a result that is too large or has no JSON form is Permanent, because a retry would
// only repeat the finished work. An error of the client's codec, such as an unreachable key
// service, is Permanent only if the codec made it so.
func (t *RawTask) SetResult(value any) error {
	switch v := value.(type) {
	case []byte:
		return t.keep(bytes.Clone(v))
	case client.Bytes:
		return t.keep(bytes.Clone(v))
	case json.RawMessage:
		return t.keep(bytes.Clone(v))
	}
	result, err := jsonvalue.Marshal(value)
	if err != nil {
		return unstorable(err)
	}
	return t.keep(result)
}

func unstorable(err error) error {
	return Permanent(disclose.Prefix("the handler finished its work, but its result cannot be stored", err))
}

// keep encodes and stores a result. It takes ownership of the slice.
func (t *RawTask) keep(result []byte) (err error) {
	if t.encode != nil && len(result) > 0 {
		if result, err = t.encode(result); err != nil {
			return disclose.Prefix("worker: encoding the result", err)
		}
	}
	if len(result) > ResultLimit {
		return unstorable(disclose.Whole(fmt.Errorf("%w: %d bytes: store it elsewhere; see %s", ErrResultTooLarge, len(result), largevalue.Guide)))
	}
	t.result = result
	return nil
}

// Progress reports the task's progress, from 0 to 100 percent, with a message of up to 1 KiB. It
// does not block, and rapid calls may be coalesced into the last one. It is safe for concurrent
// use.
func (t *RawTask) Progress(percent int, message string) {
	if t.sink != nil {
		t.sink.reportProgress(min(max(percent, 0), 100), clip(message, maxProgressBytes))
	}
}

// fill copies the fields of a leased task into t.
func (t *RawTask) fill(p *rowlockv1.LeasedTask) {
	t.ID = p.GetId()
	t.Queue = p.GetQueue()
	t.Kind = p.GetKind()
	t.Payload = p.GetPayload()
	t.Token = p.GetToken()
	t.Attempt = int(p.GetAttempt())
	t.MaxAttempts = int(p.GetMaxAttempts())
	t.Priority = int(p.GetPriority())
	t.Timeout = time.Duration(p.GetTimeoutSeconds() * float64(time.Second))
	t.Labels = p.GetLabels()
	t.TraceContext = p.GetTraceContext()
	t.FairKey = p.GetFairKey()
	t.WorkerDeaths = int(p.GetWorkerDeaths())
	t.Related = relatedOf(p.GetRelated())
	if at := p.GetEnqueuedAt(); at != nil {
		t.EnqueuedAt = at.AsTime()
	}
}
