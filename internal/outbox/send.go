package outbox

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// send sends the chains concurrently. After an error that affects all rows it starts no more
// requests, but it does not cancel the running ones, because their outcomes would then be unknown.
func (o *Relay) send(ctx context.Context, chains []*chain, claimed map[string]*outboxRow) error {
	var failed atomic.Bool
	var group errgroup.Group
	group.SetLimit(maxConcurrentRequests)
	for _, c := range chains {
		group.Go(func() error { return o.sendChain(ctx, c, claimed, &failed) })
	}
	return group.Wait()
}

// sendChain sends each row whose keys no earlier row holds back.
func (o *Relay) sendChain(ctx context.Context, c *chain, claimed map[string]*outboxRow, failed *atomic.Bool) (err error) {
	heldBy := map[key]*outboxRow{}
	for _, e := range c.rows {
		row := claimed[e.id]
		var holder *outboxRow
		for _, k := range e.keys {
			if heldBy[k] != nil {
				holder = heldBy[k]
			}
		}
		switch {
		case row == nil:
			holder = &outboxRow{}
		case row.refusal != "": // its outcome is unknown
			holder = nil
		case holder != nil:
			row.waitFor(holder)
		case row.edited:
			holder = row
		case failed.Load():
			return err
		default:
			if err = o.checkClaim(); err == nil {
				err = row.send(ctx, o.Tasks)
			}
			if err != nil {
				failed.Store(true)
			}
			if err != nil || row.holdsKeys {
				holder = row
			}
		}
		for _, k := range e.keys {
			if holder != nil {
				heldBy[k] = holder
			}
		}
	}
	return err
}
