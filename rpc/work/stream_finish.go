package work

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file records the outcomes that arrive on a Work stream (stream.go). An outcome says how an
// attempt ended, and names its lease by the lease's token.
//
// The stream's receiving goroutine proposes outcomes as Finish commands (finish), and continues
// to read while they are committed. When a command has been applied, handleFinishResult queues a
// response for each outcome: an acknowledgement if it is durable, and otherwise a refusal.
//
// A worker keeps an outcome until it gets one of the two, and resends it on its next stream. A
// failed command therefore only has to end the stream, but an outcome can arrive twice.

// maxFinishing limits the Finish commands in flight per stream. At the limit, the stream
// stops reading from the worker. Commands are split at message.PartBytes, so a stream holds
// about 32 × 256 KiB = 8 MiB of outcomes, unless single results are larger.
const maxFinishing = 32

// errResumeWork ends a stream after a restore. The worker reconnects with a new session.
var errResumeWork = fault.Unavailable(fault.ReasonRestored,
	"the cluster was restored from a backup, which ended the worker's session")

// finish proposes outcomes, in as many commands as their size requires, and does not wait for the
// results. Invalid outcomes are refused immediately.
func (w *workStream) finish(ctx context.Context, list []*pb.Outcome) error {
	outcomes := w.svc.convertOutcomes(w.session, list, w.refuse)
	for len(outcomes) > 0 {
		n := nextFinish(outcomes)
		if err := w.propose(ctx, outcomes[:n:n]); err != nil {
			return err
		}
		outcomes = outcomes[n:]
	}
	return nil
}

// nextFinish returns how many of the outcomes fit in the next Finish command. The first always
// fits.
func nextFinish(outcomes []task.Outcome) int {
	size := 0
	for i := range outcomes {
		size += outcomeBytes(&outcomes[i])
		tooLarge := i > 0 && size > message.PartBytes
		if tooLarge || i == message.PartTasks {
			return i
		}
	}
	return len(outcomes)
}

// outcomeBytes estimates the encoded size of an outcome.
func outcomeBytes(outcome *task.Outcome) int {
	const (
		fixedFields  = 32 // the task ID, the token and the other numbers
		lengthPrefix = 2  // a varint below 16 KiB
	)
	size := fixedFields + len(outcome.Data) + len(outcome.Detail)
	size += len(outcome.Await) * binary.MaxVarintLen32
	size += len(outcome.MissedSteps) * (lengthPrefix + task.MaxEntryName)
	if outcome.Hold != nil {
		size += lengthPrefix + len(outcome.Hold.Reason)
	}
	return size
}

// propose proposes the outcomes as one command. It first waits until fewer than maxFinishing
// commands are in flight, and drops the outcomes if the stream ends meanwhile.
func (w *workStream) propose(ctx context.Context, outcomes []task.Outcome) error {
	select {
	case w.finishSlots <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-w.ended:
		return nil
	}

	w.svc.dispatch.finish(w.requester, outcomes, func(res task.Result, err error) {
		w.handleFinishResult(outcomes, res, err)
		<-w.finishSlots
	})
	return nil
}

// handleFinishResult converts the result of a Finish command to acknowledgements and refusals.
// It runs on the apply goroutine.
func (w *workStream) handleFinishResult(outcomes []task.Outcome, res task.Result, err error) {
	if err == nil {
		err = res.Code.Err()
	}
	if errors.Is(err, raftfsm.ErrRestored) {
		err = errResumeWork
	}
	if err != nil { // the worker resends the outcomes on its next stream
		w.end(err)
		return
	}

	w.out.put(func(b *batch) {
		for i := range res.Items {
			item := &res.Items[i]
			outcome := &outcomes[i]
			switch item.Code {
			case task.OK:
				b.acked = append(b.acked, outcome.Token)
			case task.NotLive, task.StaleToken:
				// This may be a retry of an outcome that was applied. Finding out can require
				// reading the history of finished tasks, which must not delay the apply goroutine,
				// so the sending goroutine does it in resolveOutcomes.
				b.unresolved = append(b.unresolved, *outcome)
			default:
				cause := &fault.Task{ID: outcome.ID, Code: item.Code, State: item.State}
				b.refused = append(b.refused, newRefusal(outcome.Token, cause))
			}
		}
	})
}

// refuse tells the worker that an outcome was rejected.
func (w *workStream) refuse(token uint64, err error) {
	w.out.put(func(b *batch) { b.refused = append(b.refused, newRefusal(token, err)) })
}

// newRefusal returns the message that rejects the outcome of the lease with the given token.
func newRefusal(token uint64, cause error) *pb.Refusal {
	return &pb.Refusal{Token: token, Status: fault.Part(cause)}
}
