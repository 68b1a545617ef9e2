package outbox

import (
	"cmp"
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

// This file has the relay's loop; doc.go has the argument for its correctness. Each step refreshes
// the index of the table (index.go), chooses a batch (batch.go), claims its rows, sends them
// (send.go), and records the results. A dialect has the SQL that differs between PostgreSQL
// (postgres.go) and SQLite (sqlite.go).
//
// To claim a row is to reserve it for this relay and to commit its sent_at column, the earliest
// time at which a request for the row can have been applied. A row that the servers reject stays in
// the table with its error, and is retried at its retry_at or left for an operator.

const (
	// maxBatchRows is the maximum number of rows in one batch.
	maxBatchRows = 500
	// maxBatchBytes limits the tasks that one statement reads, and so those of a batch. A batch can
	// exceed it by its last row, or by the chain behind a row in doubt.
	maxBatchBytes = 16 << 20
	// maxConcurrentRequests is the maximum number of concurrent enqueue requests.
	maxConcurrentRequests = 64
	// maxGroupBytes limits the encoded tasks of the rows that share a request.
	maxGroupBytes = 1 << 20
	// maxChainRows is the maximum number of rows of one key in a batch. They are sent one after the
	// other, while the next batch waits.
	maxChainRows = 64

	// maxErrorBackoff is the longest wait after an error.
	maxErrorBackoff = 30 * time.Second
	// resendWindow is how long after its first send a row with an unknown outcome may be sent
	// again. The servers remember a request ID for a day, and a later request could create a
	// duplicate. If they evict the ID earlier, they respond with request_forgotten.
	resendWindow = 23 * time.Hour
	// firstRetryDelay is the delay before a rejected row is retried. The delay doubles with each
	// retry, up to maxRetryDelay.
	firstRetryDelay = 10 * time.Second
	maxRetryDelay   = time.Hour
	// maxResendDelay replaces maxRetryDelay for a row that an earlier request may have enqueued.
	// Such a row must be sent again while the servers remember its request ID, and busy servers
	// forget request IDs within an hour.
	maxResendDelay = 5 * time.Minute

	// probeInterval is the time between probes. A probe is the retry of one row, which finds out
	// whether a queue that was full, draining or over its quota accepts tasks again.
	probeInterval = time.Second
	// stopGracePeriod is how long a stopping relay continues its batch. An unfinished batch leaves
	// rows whose outcome is unknown, and these need an operator if no relay sends them again within
	// resendWindow.
	stopGracePeriod = 3 * time.Second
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

	// Timeout limits each statement. It is also how long a stalled relay keeps its row locks.
	Timeout time.Duration
	// TimeoutName is the name under which the user sets Timeout, for error messages.
	TimeoutName string
	// TableSetting is the name under which the user sets Table, for error messages.
	TableSetting string

	Tasks   rowlockv1.TaskServiceClient
	Log     *slog.Logger
	Monitor *Monitor

	renewedAt atomic.Pointer[time.Time] // when the last successful statement was sent
}

// dialect is how one kind of database keeps the rows.
type dialect interface {
	// check fails unless the table has the columns of its schema.
	check(context.Context) error

	// stopRetries limits the retries of rejected rows to those that are due now, so that Once does
	// not retry a row forever.
	stopRetries(context.Context) error

	// expressions returns the SQL with which the index reads rows.
	expressions() expressions

	// hasPosition returns an SQL condition for the rows at the positions, which the database looks up
	// in its index.
	hasPosition([]int64) string

	// commitsLate reports whether a row can become visible after one with a higher position.
	commitsLate() bool

	// claim commits sent_at for the given rows and returns them by ID. It omits the rows that are
	// gone, not due or locked by another relay.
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
	id, task     string // as text
	size         string // of task, in bytes
	retryAt, now string // in Unix seconds; a retry is due if retryAt is not after now
}

// sendableCondition returns the SQL condition for a row that may be claimed: it has no error, or it
// meets due, the condition for a retry that is due. With probing, a row that was refused for lack
// of capacity may be claimed before its retry_at, because the relay limits those retries itself.
func sendableCondition(due string, probing bool) string {
	return fmt.Sprintf("(error IS NULL OR %s OR %t AND retry_at IS NOT NULL AND %s)",
		due, probing, refusedForRoom)
}

func (o *Relay) newDialect() dialect {
	if _, ok := o.Table.(library.SQLiteTable); ok {
		return &sqlite{Relay: o, now: time.Now, probing: true}
	}
	return &postgres{Relay: o, retryCutoff: "now()", probing: true}
}

// run is the state of one call of Run or Once.
type run struct {
	index
	warnedAt time.Time // when rejected rows were last logged
}

func (o *Relay) newRun() *run {
	return &run{index: index{relay: o, table: o.newDialect(), seed: maphash.MakeSeed()}}
}

// Check fails unless the database responds and has the outbox table.
func (o *Relay) Check(ctx context.Context) error {
	defer o.DB.Release(ctx)
	if err := o.DB.Connect(ctx); err != nil {
		return err
	}
	return o.newDialect().check(ctx)
}

// Run relays rows until ctx is cancelled.
func (o *Relay) Run(ctx context.Context) {
	defer o.DB.Release(ctx)

	// A batch may continue for stopGracePeriod after ctx is cancelled.
	working, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopGracePeriod, abort) })()

	o.Log.Info("waiting for tasks", "table", o.Table)
	run := o.newRun()
	backoff := o.PollInterval
	for {
		done, idle, err := run.step(working)
		if ctx.Err() != nil {
			return
		}

		wait := backoff
		if err != nil {
			o.Log.Warn("cannot relay the outbox table; retrying", "error", err, "after", wait)
			backoff = min(2*backoff, max(maxErrorBackoff, o.PollInterval))
		} else {
			if done.Enqueued > 0 {
				o.Log.Info("rows were deleted from the table", "enqueued", done.Enqueued)
			}
			backoff = o.PollInterval
			if !idle {
				continue
			}
			wait = run.idleFor(time.Now(), o.PollInterval)
		}

		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

// Once relays rows until none is left. A row that is rejected meanwhile is left for a later run, so
// that Once terminates.
func (o *Relay) Once(ctx context.Context) (total Drained, err error) {
	defer o.DB.Release(ctx)
	if err := o.DB.Connect(ctx); err != nil {
		return total, err
	}

	run := o.newRun()
	run.once = true
	if err := run.table.stopRetries(ctx); err != nil {
		return total, err
	}

	for {
		done, idle, err := run.step(ctx)
		total.Enqueued += done.Enqueued
		total.Refused += done.Refused
		if err != nil || idle {
			return total, err
		}
	}
}

// step relays one batch of rows. It reports idle if there is nothing to send for now.
func (r *run) step(ctx context.Context) (done Drained, idle bool, err error) {
	if err := r.relay.DB.Connect(ctx); err != nil {
		return done, false, err
	}

	err = r.refresh(ctx)
	if err == nil {
		r.relay.Monitor.publish(&r.index)
		batch := r.nextBatch(time.Now())
		if len(batch.chains) == 0 {
			return done, !r.hasUnreadRows, nil
		}
		done, err = r.relayBatch(ctx, batch)

		// nextBatch took the rows out of their lanes. Those that remain in the backlog must be queued
		// again, even after an error.
		r.reconsider(batch.rows()...)
	}

	if err != nil {
		r.relay.DB.Release(ctx)
	}
	return done, false, r.table.explainError(err)
}

// relayBatch claims and sends the rows, and records the results in the table and in the backlog.
func (r *run) relayBatch(ctx context.Context, batch *batch) (done Drained, err error) {
	var ids []string
	for _, entry := range batch.rows() {
		ids = append(ids, entry.id)
	}
	claimed, err := r.table.claim(ctx, ids)
	if err != nil {
		return done, err
	}
	r.markEdited(batch.rows(), claimed)

	var sendErr error
	if len(claimed) > 0 {
		send := func(ctx context.Context) { sendErr = r.relay.send(ctx, batch.chains, claimed) }
		if err := r.table.hold(ctx, send); err != nil {
			return done, err
		}

		// The results are recorded even after sendErr, because some rows may have been enqueued.
		enqueued, updates := batch.results(claimed)
		if err := r.table.finish(ctx, enqueued, updates); err != nil {
			return done, err
		}
		done = Drained{Enqueued: len(enqueued), Refused: r.logRejections(updates)}
	}

	// Once tries each row at most once, so it has no retries to slow down.
	if !r.once {
		batch.adjustLanes(claimed, time.Now())
	}
	return done, cmp.Or(sendErr, r.updateBacklog(ctx, batch, claimed))
}

// updateBacklog updates the backlog after a batch. A row that could not be claimed is gone, has
// changed, or is locked by another relay.
func (r *run) updateBacklog(
	ctx context.Context, batch *batch, claimed map[string]*outboxRow,
) error {
	var updated, missed []*entry
	for _, entry := range batch.rows() {
		switch row := claimed[entry.id]; {
		case row == nil:
			missed = append(missed, entry)
		case row.enqueued:
			r.remove(entry)
		default:
			updated = append(updated, entry)
		}
	}

	if err := r.reload(ctx, updated, 0 /* sleep */); err != nil {
		return err
	}

	// The missed rows are not tried again at once, or the relay would spin on rows that another relay
	// has locked.
	return r.reload(ctx, missed, min(r.relay.PollInterval, probeInterval))
}

// logRejections logs the rejected rows among the updates, and returns their number. A full queue
// refuses a probe every second, so if all rejections are for lack of capacity, it logs at most once
// a minute.
func (r *run) logRejections(updates []update) int {
	rejected := slices.DeleteFunc(updates, func(u update) bool { return u.Error == "" })
	if len(rejected) == 0 {
		return 0
	}

	first := slices.IndexFunc(rejected, func(u update) bool { return !u.Probe })
	allLackCapacity := first < 0
	if !allLackCapacity || time.Since(r.warnedAt) >= time.Minute {
		r.relay.Log.Warn("rejected rows remain in the table with their errors",
			"rows", len(rejected), "first", rejected[max(0, first)].Error)
		r.warnedAt = time.Now()
	}
	return len(rejected)
}
