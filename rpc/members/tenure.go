package members

import (
	"context"
	"errors"
	"time"

	"github.com/rowlock/rowlock/rpc/fault"
)

// tenureGrace is how long a former leader has to respond to the requests that were forwarded to it,
// unless it had gone silent.
const tenureGrace = time.Second

// errLeaderChanged ends a request that was forwarded to a former leader, when its grace period is
// over.
var errLeaderChanged = fault.Unavailable("unknown_outcome", "the leader changed, and the outcome of the request is unknown")

// tenure is a period in which this member sees one other member as the leader. Forwarded requests
// are cancelled after it ends, because a frozen leader would otherwise hold them indefinitely.
type tenure struct {
	address string          // the leader's Raft address; empty unless another member is the leader
	silent  bool            // whether the leader was silent when last observed
	ctx     context.Context // its cause is the error of the cancelled requests
	end     context.CancelCauseFunc
}

// currentTenure observes the leader. It cancels the requests to a silent leader as soon as there is
// a successor, and those to any other former leader after a grace period.
func (f *Forwarder) currentTenure() tenure {
	f.mu.Lock()
	defer f.mu.Unlock()
	silent := f.node.LeaderSilent() // read first: once it is reset by a change of the leader, the address has changed too
	address := f.node.OtherLeader()
	if address != f.tenure.address {
		if former := f.tenure; former.address != "" {
			time.AfterFunc(tenureGrace, func() { former.end(errLeaderChanged) })
			f.former = former
		}
		f.tenure = tenure{address: address}
		f.tenure.ctx, f.tenure.end = context.WithCancelCause(context.Background())
	}
	f.tenure.silent = silent
	if f.former.silent && (address != "" || f.node.Serving()) {
		if address != f.former.address {
			f.former.end(fault.ErrLeaderReplaced)
		}
		f.former = tenure{}
	}
	return f.tenure
}

// leader waits for a leader that is not silent, and returns the connections to it and a context
// that ends with its tenure. It returns nil connections if this member is the leader.
func (f *Forwarder) leader(ctx context.Context) (*Lanes, context.Context, error) {
	for {
		changed := f.node.LeaderChanged()
		if f.node.Serving() {
			return nil, nil, nil
		}
		if t := f.currentTenure(); t.address != "" && !t.silent {
			conn, err := f.peers.Conn(t.address)
			return conn, t.ctx, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
}

// Run observes leader changes until ctx is done.
func (f *Forwarder) Run(ctx context.Context) {
	for {
		changed := f.node.LeaderChanged()
		f.currentTenure()
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// withTenure returns a copy of ctx that is cancelled when the tenure ends.
func withTenure(ctx, tenure context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(tenure, func() { cancel(context.Cause(tenure)) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// tenureError returns the error of a request whose context was cancelled by the end of a tenure,
// and otherwise nil.
func tenureError(ctx context.Context) error {
	if cause := context.Cause(ctx); errors.Is(cause, errLeaderChanged) || errors.Is(cause, fault.ErrLeaderReplaced) {
		return cause
	}
	return nil
}
