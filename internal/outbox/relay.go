// Package outbox enqueues each row of an outbox table in PostgreSQL or SQLite exactly once, and deletes it. Package client/outbox inserts
// the rows. The package links no database driver, because programs import it through client/outbox/relay.
package outbox

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	library "github.com/rowlock/rowlock/client/outbox"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// outboxBatch is the maximum number of rows in one batch. outboxCalls is the maximum number of concurrent enqueue requests.
	outboxBatch = 500
	outboxCalls = 64
	// outboxMaxBackoff is the longest wait after an error.
	outboxMaxBackoff = 30 * time.Second
	// outboxResendWindow is how long after its first send a row with an unknown outcome may be sent again. The servers remember a request
	// ID for a day, and a later request could create a duplicate. If they evict the ID earlier, they respond with request_forgotten.
	outboxResendWindow = 23 * time.Hour
	// outboxFirstRetry is the delay before a rejected row is retried. The delay doubles with each retry, up to outboxLastRetry.
	outboxFirstRetry = 10 * time.Second
	outboxLastRetry  = time.Hour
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
	// claim returns the next batch. New rows and rejected rows take turns, so that neither kind can starve the other.
	//
	// The time of a row's first send is committed before the send. If the response is lost and no relay runs for a day, the servers forget
	// the request ID, and sending the row again could create a second task. The recorded time lets a relay detect that case.
	claim(context.Context) ([]outboxRow, error)
	// hold keeps the claim while it runs work, which must not use the database.
	hold(ctx context.Context, work func(context.Context)) error
	// finish deletes the enqueued rows, records the errors and retry times of the rejected rows, and ends the claim. A row that is known not
	// to be enqueued gets a new ID, because the servers would replay the rejection for the old request ID for a day.
	finish(ctx context.Context, enqueued []string, refused []refusal) error
	// abandon forgets the claim after an error.
	abandon()
}

func (o *Relay) dialect() dialect {
	if _, ok := o.Table.(library.SQLiteTable); ok {
		return &sqlite{Relay: o, now: time.Now}
	}
	return &postgres{Relay: o, retryCutoff: "now()"}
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
	table, delay := o.dialect(), o.PollInterval
	for {
		done, err := o.drain(working, table)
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
	table := o.dialect()
	if err := table.stopRetries(ctx); err != nil {
		return total, err
	}
	for {
		done, err := o.drain(ctx, table)
		total.Enqueued, total.Refused = total.Enqueued+done.Enqueued, total.Refused+done.Refused
		if err != nil || done == (Drained{}) {
			return total, err
		}
	}
}

// drain relays one batch of rows. A row is deleted only after its task is durable. If the relay fails in between, the row is sent again
// with the same request ID, which is derived from the row's ID, and the servers deduplicate it.
func (o *Relay) drain(ctx context.Context, table dialect) (done Drained, err error) {
	if err := o.DB.Connect(ctx); err != nil {
		return done, err
	}
	defer func() {
		if err != nil {
			o.DB.Release(ctx)
			table.abandon()
		}
	}()
	outboxRows, err := table.claim(ctx)
	if err != nil || len(outboxRows) == 0 {
		return done, err
	}
	var sendErr error
	if err = table.hold(ctx, func(ctx context.Context) { sendErr = o.send(ctx, outboxRows) }); err != nil {
		return done, err
	}
	enqueued, refused := results(outboxRows)
	if err = table.finish(ctx, enqueued, refused); err != nil {
		return done, err
	}
	if len(refused) > 0 {
		o.Log.Warn("rejected rows remain in the table with their errors", "rows", len(refused), "first", refused[0].Error)
	}
	return Drained{Enqueued: len(enqueued), Refused: len(refused)}, sendErr
}

// send enqueues the rows concurrently, and stops at an error that affects all of them.
func (o *Relay) send(ctx context.Context, outboxRows []outboxRow) error {
	group, calls := errgroup.WithContext(ctx)
	group.SetLimit(outboxCalls)
	for i := range outboxRows {
		if l := &outboxRows[i]; l.refusal == "" {
			group.Go(func() error {
				if err := o.checkClaim(); err != nil {
					return err
				}
				return l.send(calls, o.Tasks)
			})
		}
	}
	return group.Wait()
}

// results returns the IDs of the enqueued rows, and the rejected rows. Rows without a result are in neither list.
func results(outboxRows []outboxRow) (enqueued []string, refused []refusal) {
	for i := range outboxRows {
		switch l := &outboxRows[i]; {
		case l.enqueued:
			enqueued = append(enqueued, l.id)
		case l.refusal != "":
			refused = append(refused, l.refusalRecord())
		}
	}
	return enqueued, refused
}
