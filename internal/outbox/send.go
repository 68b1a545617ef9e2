package outbox

import (
	"context"
	"errors"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file sends a batch in rounds. A round has the next row of each chain, so its rows share no
// key, and the servers may accept any of them and refuse the others. A later row of a key waits for
// the next round, because it must not pass a row that is refused.
//
// The rows of a round share requests. The failure of a shared request does not say which row is at
// fault, so its rows are then sent alone, under the same request IDs.

// send sends the chains. After an error that affects all rows it starts no more requests, but it
// does not cancel the running ones, because their outcomes would then be unknown.
func (o *Relay) send(ctx context.Context, chains []*chain, claimed map[string]*outboxRow) (err error) {
	cursors := make([]chainCursor, len(chains))
	for i, c := range chains {
		cursors[i] = chainCursor{rest: c.rows, heldBy: map[key]*outboxRow{}}
	}
	for {
		// The cursors advance even after an error, to note which rows wait for those that failed.
		var next round
		for i := range cursors {
			if row := cursors[i].advance(claimed); row != nil {
				next.add(row, cursors[i].rest[0].state)
			}
		}
		if err != nil || len(next.alone)+len(next.groups) == 0 {
			return err
		}
		err = o.sendRound(ctx, &next)
	}
}

// chainCursor is the progress of sending one chain.
type chainCursor struct {
	rest   []*entry           // the rows that are neither answered nor skipped
	heldBy map[key]*outboxRow // the earlier row for which each key waits
}

// advance moves to the first unanswered row whose keys no earlier row holds back, and returns it.
// It returns nil at the end of the chain.
func (c *chainCursor) advance(claimed map[string]*outboxRow) *outboxRow {
	for ; len(c.rest) > 0; c.rest = c.rest[1:] {
		e := c.rest[0]
		row := claimed[e.id]
		var holder *outboxRow
		for _, k := range e.keys {
			if c.heldBy[k] != nil {
				holder = c.heldBy[k]
			}
		}
		switch {
		case row == nil:
			holder = &outboxRow{}
		case row.holdsKeys:
			holder = row
		case row.isAnswered():
			holder = nil
		case holder != nil:
			row.waitFor(holder)
		case row.edited:
			holder = row
		case row.parse():
			return row
		}
		for _, k := range e.keys {
			if holder != nil {
				c.heldBy[k] = holder
			}
		}
	}
	return nil
}

// round is rows that can be sent in any order.
type round struct {
	alone     []*outboxRow   // each is sent in a request of its own
	groups    [][]*outboxRow // each is sent in one request
	lastBytes int            // the size of the last group's tasks
}

// add adds a row that has the given state in the table. A row is sent alone if it is likely to fail
// a shared request: the servers may have forgotten its ID, or have found fault with it before.
func (r *round) add(row *outboxRow, was state) {
	if row.inDoubt || was == temporary || was == lasting {
		r.alone = append(r.alone, row)
		return
	}
	size := proto.Size(row.newTask)
	if len(r.groups) == 0 || r.lastBytes+size > maxGroupBytes {
		r.groups = append(r.groups, nil)
		r.lastBytes = 0
	}
	last := len(r.groups) - 1
	r.groups[last] = append(r.groups[last], row)
	r.lastBytes += size
}

// sendRound answers every row of a round, unless it returns an error that affects all rows.
func (o *Relay) sendRound(ctx context.Context, r *round) error {
	if err := o.sendAlone(ctx, r.alone); err != nil {
		return err
	}
	for _, group := range r.groups {
		if len(group) > 1 {
			if err := o.sendTogether(ctx, group); err != nil {
				return err
			}
		}
		if err := o.sendAlone(ctx, group); err != nil {
			return err
		}
	}
	return nil
}

// sendTogether sends rows that are not in doubt in one request. It leaves unanswered the rows that
// must be sent alone, and returns an error only if the servers cannot be reached.
func (o *Relay) sendTogether(ctx context.Context, rows []*outboxRow) error {
	if err := o.checkClaim(); err != nil {
		return err
	}
	req := &rowlockv1.EnqueueRequest{FirstSentAt: timestamppb.New(rows[0].sentAt)} // the time of the claim
	for _, row := range rows {
		req.Tasks = append(req.Tasks, row.newTask)
		req.RequestIds = append(req.RequestIds, row.requestID())
	}

	resp, err := o.Tasks.Enqueue(ctx, req)
	if err != nil {
		for _, row := range rows {
			row.inDoubt = mayBeApplied(err)
		}
		// A request that is refused for its size, or for a limit, may pass in pieces.
		failure, answered := errors.AsType[*client.Error](err)
		if !answered || (affectsAllRows(failure) && failure.Code != codes.ResourceExhausted) {
			return err
		}
		return nil
	}

	for i, result := range resp.GetResults() {
		// A rate does not reject a row. The client waits for it, but only for a whole request.
		if result.GetError().GetReason() != "rate_limited" {
			rows[i].recordResult(result.GetError())
		}
	}
	return nil
}

// sendAlone sends each unanswered row in a request of its own, concurrently.
func (o *Relay) sendAlone(ctx context.Context, rows []*outboxRow) error {
	var failed atomic.Bool
	var requests errgroup.Group
	requests.SetLimit(maxConcurrentRequests)
	for _, row := range rows {
		if row.isAnswered() {
			continue
		}
		requests.Go(func() error {
			if failed.Load() {
				return nil
			}
			err := o.checkClaim()
			if err == nil {
				err = row.send(ctx, o.Tasks)
			}
			if err != nil {
				failed.Store(true)
				row.holdsKeys = true
			}
			return err
		})
	}
	return requests.Wait()
}
