package outbox

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/taskfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// outboxRow is an outbox row and the result of sending it.
type outboxRow struct {
	id, task    string
	claim       string    // in SQLite, the row's number of claims, including this one
	sentBefore  time.Time // time of an earlier request for this row, which may have been applied; zero if there was none
	enqueued    bool
	refusal     string // why the row was not enqueued
	retry       bool   // the row should be retried automatically
	notEnqueued bool   // no request for this row has created a task, so the row can get a new ID
}

// sentAt records the Unix time at which the row may first have been sent. forgotten means that the time is older than outboxResendWindow,
// so that the outcome is unknown.
func (l *outboxRow) sentAt(unix string, forgotten bool) {
	sent, err := strconv.ParseInt(unix, 10, 64)
	if l.sentBefore = time.Unix(sent, 0); forgotten || err != nil {
		l.markUnknown()
	}
}

// markUnknown leaves the row for an operator to resolve, because the servers may have forgotten an earlier request for it. The row gets a
// new ID, so that it is sent as a new request if the operator clears its error.
func (l *outboxRow) markUnknown() {
	l.retry, l.notEnqueued = false, true
	l.refusal = fmt.Sprintf("the outcome of the enqueue at %s is unknown: check whether the task exists, then delete this row, "+
		"or set its error to NULL to enqueue it", l.sentBefore.UTC().Format(time.RFC3339))
}

// refusal is the JSON record from which a rejected row is updated.
type refusal struct {
	ID    string `json:"id"`
	Error string `json:"error"`
	Again bool   `json:"again"`
	Known bool   `json:"known"`
	Claim string `json:"claim,omitempty"`
}

// send enqueues the row's task. It returns an error only if the failure affects all rows. A failure that is specific to this row is
// recorded in l.refusal.
func (l *outboxRow) send(ctx context.Context, tasks rowlockv1.TaskServiceClient) error {
	t, err := taskfile.Parse([]byte(l.task))
	if err != nil {
		l.refuse(codes.InvalidArgument, err.Error())
		return nil
	}
	req := &rowlockv1.EnqueueRequest{Tasks: []*rowlockv1.NewTask{t}, RequestId: "outbox/" + l.id}
	if !l.sentBefore.IsZero() {
		req.FirstSentAt = timestamppb.New(l.sentBefore)
	}
	resp, err := tasks.Enqueue(ctx, req)
	var e *client.Error
	switch {
	case err == nil:
		if s := resp.GetResults()[0].GetError(); s.GetCode() != 0 {
			l.refuse(codes.Code(s.GetCode()), s.GetMessage())
			l.notEnqueued = true // The servers give this result to every request with this ID.
			return nil
		}
		l.enqueued = true
		return nil
	case !errors.As(err, &e) || affectsAllRows(e):
		return err
	case e.Reason == "request_forgotten":
		l.markUnknown()
		return nil
	}
	l.refuse(e.Code, e.Message)
	l.notEnqueued = l.notEnqueued && !errors.Is(err, client.ErrUnknownOutcome)
	return nil
}

// refuse records why the row was not enqueued. A unique key conflict is not retried automatically, because the key is meant to prevent a
// second task.
func (l *outboxRow) refuse(code codes.Code, why string) {
	l.refusal, l.retry = why, code != codes.AlreadyExists
	switch code {
	case codes.InvalidArgument, codes.NotFound, codes.AlreadyExists, codes.OutOfRange, codes.FailedPrecondition:
		l.notEnqueued = true // If an earlier request had succeeded, the servers would have replayed its response.
	default:
		l.notEnqueued = l.sentBefore.IsZero()
	}
}

// affectsAllRows reports whether any other row would currently fail with the same error.
func affectsAllRows(e *client.Error) bool {
	switch e.Code {
	case codes.Unavailable:
		return e.Reason != "feature_level" // This task uses a field that not all members support yet.
	case codes.DeadlineExceeded, codes.Canceled, codes.Aborted, codes.Unauthenticated:
		return true
	case codes.ResourceExhausted:
		return e.RetryAfter > 0
	}
	return false
}

// refusalRecord returns the row's refusal, without the NUL characters that databases cannot store.
func (l *outboxRow) refusalRecord() refusal {
	return refusal{ID: l.id, Error: strings.ReplaceAll(l.refusal, "\x00", ""), Again: l.retry, Known: l.notEnqueued, Claim: l.claim}
}

func seconds(d time.Duration) int64 { return int64(d / time.Second) }
