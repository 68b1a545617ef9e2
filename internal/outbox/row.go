package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/internal/taskfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file sends one row alone, and turns any response into an update of the table.
//
// Two questions decide the update. The first is whether a rejection is temporary, such as a full
// queue, or lasting, such as an invalid task. Later rows with the same singleton key or unique key
// wait for the row only after a temporary rejection. The second is whether the row is in doubt,
// which means that some request may have enqueued it. Such a row keeps its sent_at column, the
// earliest time at which that can have happened. The servers forget request IDs, so a row with an
// old sent_at cannot be sent again without the risk of a duplicate.

// noWaitSuffix is appended to the error of a row that has a key and is retried after a lasting
// rejection. The table has no column for the kind of rejection, so relays recognize this text to
// learn that later rows need not wait.
const noWaitSuffix = "; later rows with its key do not wait for it"

// refusedForRoom is the SQL condition for a row that was refused for lack of capacity, with the
// reason queue_full, draining or quota_exceeded. The table has no column for the reason, so the
// condition matches the servers' messages. A row with another wording is retried at its retry_at.
const refusedForRoom = `(error LIKE 'queue "%" is full: %' ` +
	`OR error LIKE 'queue "%" has too little free capacity: %' ` +
	`OR error LIKE 'queue "%" is being drained: %' ` +
	`OR error LIKE 'quota "%" has % of at most %')`

// neverFitsText is part of the servers' message if the payload alone exceeds the queue's max_bytes.
const neverFitsText = " bytes can never fit: "

// outboxRow is a claimed row and the result of sending it.
type outboxRow struct {
	id, task   string
	claimCount string    // in SQLite, the row's number of claims, including this one
	sentAt     time.Time // no request for this row was applied before this time
	inDoubt    bool      // a request for this row may have been applied, or may still be on its way
	edited     bool      // the task changed after the relay read its keys, so it must be read again

	newTask *rowlockv1.NewTask // nil until the row's turn comes, and if task is malformed

	enqueued   bool
	refusal    string // why the row was not enqueued
	retry      bool   // the row should be retried automatically
	noRoom     bool   // the queue is full or draining, or its quota is used up
	holdsKeys  bool   // the rejection is temporary, so later rows with the same key must wait
	notApplied bool   // no request for this row had been applied when it was claimed
}

// claimedRow returns a row with the given sent_at, in Unix seconds. own means that this claim has
// set sent_at. forgotten means that sent_at is older than resendWindow.
func claimedRow(id, task, sentAt string, own, forgotten bool) *outboxRow {
	unix, err := strconv.ParseFloat(sentAt, 64)
	row := &outboxRow{id: id, task: task, sentAt: time.UnixMicro(int64(unix * 1e6)), inDoubt: !own}
	if forgotten || err != nil {
		row.markUnknown()
	}
	return row
}

// markUnknown leaves the row for an operator to resolve, because the servers may have forgotten an
// earlier request for it. It clears inDoubt so that sent_at is cleared too: once the operator has
// removed the error, the row is sent like a new one.
func (l *outboxRow) markUnknown() {
	l.retry = false
	l.inDoubt = false
	l.refusal = fmt.Sprintf(
		"the outcome of the enqueue at %s is unknown: check whether the task exists, "+
			"then delete this row, or set its error to NULL to enqueue it",
		l.sentAt.UTC().Format(time.RFC3339))
}

// waitFor records that the row is not sent because it waits for holder, an earlier row of its
// chain.
//
// The row may have a sent_at without ever having been sent, because a relay may have claimed both
// rows and then died. If no request for holder was applied, no relay has sent the row since
// holder's sent_at. So if the row's sent_at is not older than holder's, no request was applied for
// the row either. For example, if no request for holder was applied:
//
//	holder's sent_at  the row's sent_at  conclusion
//	10:00             10:00              no request for the row was applied
//	10:00             09:00              one may have been applied between 09:00 and 10:00
func (l *outboxRow) waitFor(holder *outboxRow) {
	l.notApplied = holder.notApplied && !l.sentAt.Before(holder.sentAt)
}

// update is the JSON record from which a row that was not enqueued is updated.
type update struct {
	ID    string `json:"id"`
	Error string `json:"error,omitempty"` // empty if the row was not rejected
	Again bool   `json:"again"`           // retry the row automatically
	Probe bool   `json:"probe"`           // no capacity: retry after probeInterval, without backoff
	Clear bool   `json:"clear"`           // clear sent_at
	Renew bool   `json:"renew"`           // unless Clear is set, move sent_at to the claim's time
	Claim string `json:"claim,omitempty"` // outboxRow.claimCount; only for SQLite
}

// toUpdate returns the row's update, without the NUL characters that databases cannot store.
func (l *outboxRow) toUpdate() update {
	refusal := strings.ReplaceAll(l.refusal, "\x00", "")
	return update{
		ID:    l.id,
		Error: refusal,
		Again: l.retry,
		Probe: l.noRoom,
		Clear: !l.inDoubt,
		Renew: l.notApplied,
		Claim: l.claimCount,
	}
}

// parse sets newTask. It rejects the row and returns false if the task is malformed.
func (l *outboxRow) parse() bool {
	newTask, err := taskfile.Parse([]byte(l.task))
	if err != nil {
		l.recordRefusal(&client.Error{Code: codes.InvalidArgument, Message: err.Error()})
		return false
	}
	l.newTask = newTask
	return true
}

// requestID is the same for every request for the row, from any relay.
func (l *outboxRow) requestID() string { return "outbox/" + l.id }

// isAnswered reports whether the row was enqueued or rejected, or waits for an operator.
func (l *outboxRow) isAnswered() bool { return l.enqueued || l.refusal != "" }

// send enqueues the row's task in a request of its own. It returns an error only if the failure
// affects all rows. A failure that is specific to this row is recorded in l.refusal.
func (l *outboxRow) send(ctx context.Context, tasks rowlockv1.TaskServiceClient) error {
	req := &rowlockv1.EnqueueRequest{
		Tasks:     []*rowlockv1.NewTask{l.newTask},
		RequestId: l.requestID(),
	}
	if l.inDoubt {
		// With this time, the servers respond with request_forgotten if they may have forgotten an
		// earlier request, instead of enqueuing the task a second time.
		req.FirstSentAt = timestamppb.New(l.sentAt)
	}
	resp, err := tasks.Enqueue(ctx, req)
	if lacksLevel(err) && len(l.newTask.GetFormerKinds()) > 0 {
		// The row's writer cannot know the cluster's level, so the relay leaves them out for it.
		l.newTask.FormerKinds = nil
		return l.send(ctx, tasks)
	}
	if err != nil {
		return l.recordFailure(err)
	}
	l.recordResult(resp.GetResults()[0].GetError())
	return nil
}

// recordResult records the servers' result for the row's task, which is nil if they accepted it.
func (l *outboxRow) recordResult(result *rowlockv1.Status) {
	l.enqueued = codes.Code(result.GetCode()) == codes.OK
	if !l.enqueued {
		l.recordRefusal(&client.Error{
			Code:    codes.Code(result.GetCode()),
			Reason:  result.GetReason(),
			Message: result.GetMessage(),
		})
		// If an earlier request had succeeded, the servers would have replayed its response.
		l.notApplied = true
	}
}

// lacksLevel reports whether a request was refused because the cluster's feature level is too low
// for one of its fields.
func lacksLevel(err error) bool {
	failure, answered := errors.AsType[*client.Error](err)
	return answered && failure.Reason == protocol.ReasonFeatureLevel && !mayBeApplied(err)
}

// mayBeApplied reports whether a request that failed with err may nevertheless have been applied.
func mayBeApplied(err error) bool {
	_, answered := errors.AsType[*client.Error](err)
	return !answered || errors.Is(err, client.ErrUnknownOutcome)
}

// recordFailure records what a failed request shows about the row. It returns err only if the
// failure affects all rows.
func (l *outboxRow) recordFailure(err error) error {
	failure, answered := errors.AsType[*client.Error](err)
	l.inDoubt = l.inDoubt || mayBeApplied(err)
	if answered && (failure.Reason == "no_memory" || failure.Reason == "quota_exceeded") {
		// The servers exempt the retry of an applied request from these limits, so the rejection
		// proves that no earlier request was applied.
		l.notApplied = true
	}

	switch {
	case !answered || affectsAllRows(failure):
		return err
	case failure.Reason == "request_forgotten":
		l.markUnknown()
	default:
		l.recordRefusal(failure)
	}
	return nil
}

// recordRefusal records why the row's task was not enqueued.
func (l *outboxRow) recordRefusal(failure *client.Error) {
	l.refusal = cmp.Or(failure.Message, failure.Code.String())
	l.noRoom = failure.Reason == "queue_full" || failure.Reason == "draining" ||
		failure.Reason == "quota_exceeded"

	// A unique key conflict is not retried automatically, because the key is meant to prevent a
	// second task.
	l.retry = failure.Code != codes.AlreadyExists

	switch failure.Code {
	case codes.InvalidArgument, codes.NotFound, codes.AlreadyExists,
		codes.OutOfRange, codes.FailedPrecondition:
		// These rejections are lasting, except that a queue drains only for a while. An earlier
		// request would have failed in the same way, or else the servers would have replayed its
		// success.
		l.notApplied = true
		l.holdsKeys = failure.Reason == "draining"
	default:
		l.holdsKeys = true
	}

	hasKey := l.newTask.GetSingletonKey() != "" || l.newTask.GetUniqueKey() != ""
	if l.retry && !l.holdsKeys && hasKey {
		l.refusal += noWaitSuffix
	}
}

// affectsAllRows reports whether any other row would currently fail with the same error.
func affectsAllRows(failure *client.Error) bool {
	switch failure.Code {
	case codes.Unavailable:
		// With feature_level, only this task fails: it uses a field that not all members support yet.
		return failure.Reason != protocol.ReasonFeatureLevel
	case codes.DeadlineExceeded, codes.Canceled, codes.Aborted, codes.Unauthenticated:
		return true
	case codes.FailedPrecondition:
		return failure.Reason == protocol.ReasonOldCluster
	case codes.ResourceExhausted:
		return failure.RetryAfter > 0
	}
	return false
}

func seconds(d time.Duration) int64 { return int64(d / time.Second) }
