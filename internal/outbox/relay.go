package outbox

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	library "github.com/rowlock/rowlock/client/outbox"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// outboxBatch is the maximum number of rows in one batch. outboxCalls is the maximum number of concurrent enqueue requests.
	outboxBatch = 500
	outboxCalls = 64
	// outboxChain is the maximum number of rows of one key in a batch. They are sent one after the other, while the next batch waits.
	outboxChain = 64
	// outboxMaxBackoff is the longest wait after an error.
	outboxMaxBackoff = 30 * time.Second
	// outboxResendWindow is how long after its first send a row with an unknown outcome may be sent again. The servers remember a request
	// ID for a day, and a later request could create a duplicate. If they evict the ID earlier, they respond with request_forgotten.
	outboxResendWindow = 23 * time.Hour
	// outboxFirstRetry is the delay before a rejected row is retried. The delay doubles with each retry, up to outboxLastRetry.
	outboxFirstRetry = 10 * time.Second
	outboxLastRetry  = time.Hour
	// outboxLastResend replaces outboxLastRetry for a row that keeps its sent_at, because busy servers forget request IDs within an hour.
	outboxLastResend = 5 * time.Minute
	// outboxSweep is the longest time for which a busy relay skips the rows that another relay had.
	outboxSweep = time.Minute
	// outboxGrace is how long a stopping relay continues its batch. The rows of an unfinished batch need an operator if no relay runs
	// within outboxResendWindow.
	outboxGrace = 3 * time.Second
)

// The errors of a database that cannot serve as an outbox.
var (
	ErrTimeout   = errors.New("the database did not respond")
	ErrNoTable   = errors.New("the database has no table")
	ErrNotOutbox = errors.New("is not an outbox")
)

// Drained counts the outbox rows that were enqueued or rejected.
type Drained struct {
	Enqueued int `json:"enqueued"`
	Refused  int `json:"refused"`
}

// Relay enqueues the rows of an outbox table. Several relays can share a table.
type Relay struct {
	DB           Database
	Table        library.AnyTable
	PollInterval time.Duration
	Timeout      time.Duration // of a statement, and of the row locks of a stalled relay
	TimeoutName  string        // the setting that errors name
	Tasks        rowlockv1.TaskServiceClient
	Log          *slog.Logger

	renewed atomic.Pointer[time.Time] // when the last successful statement was sent
}

// dialect is how one kind of database keeps the rows.
type dialect interface {
	// check fails unless the table has the columns of its schema.
	check(context.Context) error
	// stopRetries limits the retries of rejected rows to those that are due now.
	stopRetries(context.Context) error
	// expressions returns the SQL with which the index reads rows.
	expressions() expressions
	// claim commits sent_at for the given rows and returns them by ID. It omits the rows that are gone, not due or locked by another relay.
	claim(ctx context.Context, ids []string) (map[string]*outboxRow, error)
	// hold keeps the claim while it runs work, which must not use the database.
	hold(ctx context.Context, work func(context.Context)) error
	// finish deletes the enqueued rows, updates the others, and ends the claim.
	finish(ctx context.Context, enqueued []string, updates []update) error
	// explainError adds the remedy to an error of a statement.
	explainError(error) error
}

// expressions are SQL expressions over a row.
type expressions struct {
	id, task string // as text
	due      string // the row's retry is due
	hash     string // of the position; a sum of millions must fit in 64 bits
}

func (e expressions) version() string {
	return fmt.Sprintf("tries * %d + CASE WHEN error IS NULL THEN %d WHEN %s THEN %d ELSE %d END", states, ready, e.due, retryDue, backingOff)
}

// sendable returns the condition for a row that may be claimed.
func (e expressions) sendable() string { return "(error IS NULL OR " + e.due + ")" }

func (o *Relay) dialect() dialect {
	if _, ok := o.Table.(library.SQLiteTable); ok {
		return &sqlite{Relay: o, now: time.Now}
	}
	return &postgres{Relay: o, retryCutoff: "now()"}
}

// run is the state of one call of Run or Once.
type run struct {
	index
	retryTurn bool      // the last search was for rejected rows rather than new rows
	busySince time.Time // when the marks of busy rows were last cleared
}

func (o *Relay) newRun() *run {
	return &run{index: index{relay: o, table: o.dialect(), seed: maphash.MakeSeed()}}
}

// Check fails unless the database responds and has the outbox table.
func (o *Relay) Check(ctx context.Context) error {
	defer o.DB.Release(ctx)
	if err := o.DB.Connect(ctx); err != nil {
		return err
	}
	return o.dialect().check(ctx)
}

// Run relays rows until ctx is cancelled.
func (o *Relay) Run(ctx context.Context) {
	defer o.DB.Release(ctx)
	working, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(outboxGrace, abort) })()
	o.Log.Info("waiting for tasks", "table", o.Table)
	r, delay := o.newRun(), o.PollInterval
	for {
		done, err := r.drain(working)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			o.Log.Warn("cannot relay the outbox table; retrying", "error", err, "after", delay)
		case done != (Drained{}):
			if done.Enqueued > 0 {
				o.Log.Info("rows were deleted from the table", "enqueued", done.Enqueued)
			}
			delay = o.PollInterval
			continue
		default:
			delay = o.PollInterval
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		}
		if err != nil {
			delay = min(2*delay, max(outboxMaxBackoff, o.PollInterval))
		}
	}
}

// Once relays rows until none is left. A row that is rejected meanwhile is left for a later run, so that Once terminates.
func (o *Relay) Once(ctx context.Context) (total Drained, err error) {
	defer o.DB.Release(ctx)
	if err := o.DB.Connect(ctx); err != nil {
		return total, err
	}
	r := o.newRun()
	if err := r.table.stopRetries(ctx); err != nil {
		return total, err
	}
	for {
		done, err := r.drain(ctx)
		total.Enqueued, total.Refused = total.Enqueued+done.Enqueued, total.Refused+done.Refused
		if err != nil || done == (Drained{}) {
			return total, err
		}
	}
}

// drain relays one batch of rows. It returns no counts and no error if there is nothing to send.
func (r *run) drain(ctx context.Context) (done Drained, err error) {
	if err := r.relay.DB.Connect(ctx); err != nil {
		return done, err
	}
	if time.Since(r.busySince) > min(outboxSweep, r.relay.Timeout) {
		r.clearBusy()
		r.busySince = time.Now()
	}
	for done == (Drained{}) && err == nil { // other relays may have the whole batch
		var chains []chain
		if chains, err = r.next(ctx); len(chains) == 0 {
			r.busySince = time.Time{}
			break
		}
		done, err = r.relayBatch(ctx, chains)
	}
	if err != nil {
		r.relay.DB.Release(ctx)
	}
	return done, r.table.explainError(err)
}

// next returns the next batch. New rows and rejected rows take turns, so that neither kind can starve the other.
func (r *run) next(ctx context.Context) ([]chain, error) {
	for {
		if err := r.refresh(ctx); err != nil {
			return nil, err
		}
		for range 2 {
			state := int64(ready)
			if r.retryTurn = !r.retryTurn; r.retryTurn {
				state = retryDue
			}
			if chains := nextBatch(r.entries, state); len(chains) > 0 {
				return chains, nil
			}
		}
		if !r.partial {
			return nil, nil
		}
	}
}

// relayBatch claims and sends the rows, and records the results.
func (r *run) relayBatch(ctx context.Context, chains []chain) (done Drained, err error) {
	claimed, err := r.table.claim(ctx, ids(chains))
	if err != nil {
		return done, err
	}
	if len(claimed) == 0 {
		for _, e := range slices.Concat(chains...) {
			e.busy = true
		}
		return done, nil
	}
	var sendErr error
	if err = r.table.hold(ctx, func(ctx context.Context) { sendErr = r.relay.send(ctx, chains, claimed) }); err != nil {
		return done, err
	}
	enqueued, updates, refusals := results(chains, claimed)
	if err = r.table.finish(ctx, enqueued, updates); err != nil {
		return done, err
	}
	r.remove(enqueued)
	if len(refusals) > 0 {
		r.relay.Log.Warn("rejected rows remain in the table with their errors", "rows", len(refusals), "first", refusals[0])
	}
	return Drained{Enqueued: len(enqueued), Refused: len(refusals)}, sendErr
}

// results returns the IDs of the enqueued rows, the updates of the other claimed rows, and the errors of the rejected ones.
func results(chains []chain, claimed map[string]*outboxRow) (enqueued []string, updates []update, refusals []string) {
	for _, e := range slices.Concat(chains...) {
		switch row := claimed[e.id]; {
		case row == nil:
		case row.enqueued:
			enqueued = append(enqueued, row.id)
		default:
			updates = append(updates, row.update())
			if row.refusal != "" {
				refusals = append(refusals, row.refusal)
			}
		}
	}
	return enqueued, updates, refusals
}
