package outbox

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Database is the part of a driver that a relay uses. It has one transaction at a time.
type Database interface {
	// Connect opens a connection if the database needs one and has none.
	Connect(context.Context) error
	// Query runs one statement, in the transaction if one is open, and returns its rows as text.
	// NULL is empty.
	Query(ctx context.Context, sql string, args ...string) ([][]string, error)
	// Begin opens a transaction, which outlives the context.
	Begin(context.Context) error
	Commit(context.Context) error
	// Release rolls back the transaction and gives up the connection, even if the context is
	// cancelled.
	Release(context.Context)
}

// query runs one statement.
func (o *Relay) query(ctx context.Context, sql string, args ...string) (rows [][]string, err error) {
	err = o.withTimeout(ctx, func(ctx context.Context) error {
		rows, err = o.DB.Query(ctx, sql, args...)
		return err
	})
	return rows, err
}

// exec runs one statement that has no results.
func (o *Relay) exec(ctx context.Context, sql string, args ...string) error {
	_, err := o.query(ctx, sql, args...)
	return err
}

// withTimeout limits a request to the database.
func (o *Relay) withTimeout(ctx context.Context, request func(context.Context) error) error {
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	err := request(ctx)
	switch {
	case err == nil:
		o.renewedAt.Store(&start)
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return fmt.Errorf("%w within %s (%s)", ErrTimeout, o.Timeout, o.TimeoutName)
	}
	return err
}

// checkClaim fails if the relay has been silent for too long. Another relay may then have enqueued
// the rows, and after a long pause the cluster no longer remembers those requests. The wall clock
// is checked too, because the monotonic clock stops while a machine is suspended.
func (o *Relay) checkClaim() error {
	renewed := *o.renewedAt.Load()
	if max(time.Since(renewed), time.Since(renewed.Round(0))) > 2*o.Timeout { // a statement, and the idle time after it
		return errors.New("the claim on the rows expired while this relay was stalled")
	}
	return nil
}
