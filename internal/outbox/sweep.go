package outbox

import (
	"context"
	"math"
	"time"
)

// The rows per second that a relay reads again, in a cycle, to notice what operators and other
// relays have changed.
const (
	sweepRejected = 500 // of the rows with an error, which an operator may have cleared or deleted
	sweepAll      = 100 // of the table
)

// sweep is the progress of the two cycles.
type sweep struct {
	at            time.Time
	rejected, all int64 // the positions after which they continue
	cleared       bool  // an error has been cleared, and not all others have been read since
}

// sweepIfDue continues both cycles, once per poll interval. When it finds a cleared error, it reads
// all rejected rows, so that the rows which an operator has cleared together are sent at once, and
// in order.
func (x *index) sweepIfDue(ctx context.Context) error {
	if elapsed := time.Since(x.sweep.at); elapsed >= x.relay.PollInterval {
		x.sweep.at = time.Now()
		share := func(rate float64, of *list) int { return int(min(math.Ceil(rate*elapsed.Seconds()), float64(of.len))) }
		if err := x.sweepRejected(ctx, share(sweepRejected, &x.rejected)); err != nil {
			return err
		}
		if err := x.sweepAll(ctx, share(sweepAll, &x.rows)); err != nil {
			return err
		}
	}
	if x.sweep.cleared {
		x.sweep.rejected = math.MinInt64
		if err := x.sweepRejected(ctx, x.rejected.len); err != nil {
			return err
		}
		x.sweep.cleared = false
	}
	return nil
}

func (x *index) sweepRejected(ctx context.Context, n int) error {
	for n > 0 && x.rejected.len > 0 {
		entries := x.rejected.page(x.sweep.rejected, min(n, maxBatchRows))
		if len(entries) == 0 {
			x.sweep.rejected = math.MinInt64
			continue
		}
		cleared, err := x.verify(ctx, entries)
		x.sweep.cleared = x.sweep.cleared || cleared
		if err != nil {
			return err
		}
		x.sweep.rejected = entries[len(entries)-1].position
		n -= len(entries)
	}
	return nil
}

func (x *index) sweepAll(ctx context.Context, n int) error {
	for ; n > 0 && x.rows.len > 0; n -= maxBatchRows {
		if x.rows.after(x.sweep.all) == nil {
			x.sweep.all = math.MinInt64
		}
		page, err := x.readPage(ctx, x.sweep.all+1, min(n, maxBatchRows), false)
		if err != nil {
			return err
		}
		end := int64(math.MaxInt64)
		if len(page) == min(n, maxBatchRows) {
			end = page[len(page)-1].position
		}
		for _, r := range page {
			if e := x.rows.at(r.position); e == nil || e.id != r.id {
				x.rewind(r.position)
			}
		}
		var entries []*entry
		for e := x.rows.after(x.sweep.all); e != nil && e.position <= end; e = x.rows.after(e.position) {
			entries = append(entries, e)
		}
		cleared, err := x.reloadChanged(ctx, entries, page)
		x.sweep.cleared = x.sweep.cleared || cleared
		if err != nil {
			return err
		}
		x.sweep.all = end
	}
	return nil
}
