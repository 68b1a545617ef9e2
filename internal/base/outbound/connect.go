package outbound

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

const (
	// ConnectTimeout limits one attempt to establish a connection.
	ConnectTimeout = 10 * time.Second

	connectAttempts = 3
	connectBackoff  = 250 * time.Millisecond // doubles after each attempt
)

// Connect calls dial up to three times while it fails with a network error. Other errors, such as a
// wrong password, are returned at once. dial must limit its own duration.
func Connect[T any](ctx context.Context, service string, dial func() (T, error)) (T, error) {
	outage := Outage{Logger: Logger(ctx), Service: service, Grace: ConnectTimeout / 2}
	for attempt, backoff := 1, connectBackoff; ; attempt, backoff = attempt+1, 2*backoff {
		start := time.Now()
		conn, err := dial()
		if err == nil || ctx.Err() != nil || !isNetworkError(err) {
			return conn, err
		}
		if attempt == connectAttempts {
			return conn, fmt.Errorf("no response to %d attempts: %w", attempt, err)
		}
		outage.Record(start, err)
		select {
		case <-time.After(backoff):
		case <-ctx.Done():
			return conn, err
		}
	}
}

func isNetworkError(err error) bool {
	_, isOp := errors.AsType[*net.OpError](err)
	dns, isDNS := errors.AsType[*net.DNSError](err)
	return isOp || (isDNS && !dns.IsNotFound) ||
		errors.Is(err, context.DeadlineExceeded) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}
