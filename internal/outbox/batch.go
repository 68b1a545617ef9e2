package outbox

import (
	"context"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// chain is a list of rows that are sent one after the other, in order of position. The chains of a batch share no key.
type chain []*entry

// nextBatch returns the chains that begin with a row in the given state. It includes a row only if it includes all earlier rows that share
// a key with it.
func nextBatch(entries []entry, state int64) []chain {
	const closed = -1
	var chains []chain
	chainOf, rows := map[key]int{}, 0 // a key is closed once one of its rows has been left out
	for i := 0; i < len(entries) && (state != ready || rows < outboxBatch); i++ {
		e, at := &entries[i], len(chains)
		for _, k := range e.keys {
			if c, known := chainOf[k]; known && at == len(chains) {
				at = c
			} else if known && c != at {
				at = closed // the row would join two chains, so it waits for the next batch
			}
		}
		switch {
		case at == closed || e.busy || e.state() == backingOff:
			at = closed
		case at == len(chains) && e.state() == state && len(chains) < outboxBatch:
			chains, rows = append(chains, chain{e}), rows+1
		case at < len(chains) && len(chains[at]) < outboxChain:
			chains[at], rows = append(chains[at], e), rows+1
		default:
			at = closed
		}
		for _, k := range e.keys {
			chainOf[k] = at
		}
	}
	// A batch of retries drops only whole chains, because a rejection renews sent_at only for the rows that are in the batch.
	for rows > outboxBatch {
		chains, rows = chains[:len(chains)-1], rows-len(chains[len(chains)-1])
	}
	return chains
}

func ids(chains []chain) (all []string) {
	for _, e := range slices.Concat(chains...) {
		all = append(all, e.id)
	}
	return all
}

// send sends the chains concurrently. After an error that affects all rows it starts no more requests, but it does not cancel the running
// ones, because their outcomes would then be unknown.
func (o *Relay) send(ctx context.Context, chains []chain, claimed map[string]*outboxRow) error {
	var failed atomic.Bool
	var group errgroup.Group
	group.SetLimit(outboxCalls)
	for _, c := range chains {
		group.Go(func() error { return o.sendChain(ctx, c, claimed, &failed) })
	}
	return group.Wait()
}

// sendChain sends each row whose keys no earlier row holds back.
func (o *Relay) sendChain(ctx context.Context, c chain, claimed map[string]*outboxRow, failed *atomic.Bool) (err error) {
	heldBy := map[key]*outboxRow{}
	for _, e := range c {
		row := claimed[e.id]
		var holder *outboxRow
		for _, k := range e.keys {
			if heldBy[k] != nil {
				holder = heldBy[k]
			}
		}
		switch {
		case row == nil:
			e.busy, holder = true, &outboxRow{}
		case row.refusal != "": // its outcome is unknown
			holder = nil
		case holder != nil:
			row.waitFor(holder)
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
