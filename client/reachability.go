package client

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
)

// reachability logs a warning once when no server is reachable, so that the program does not appear
// to hang.
type reachability struct {
	first *slog.Logger // used until a server has been reached
	later *slog.Logger

	lost atomic.Bool // set while the missed map is not empty
	met  atomic.Bool // a server has been reached

	mu     sync.Mutex             // guards the fields below
	missed map[*endpoint]struct{} // unreachable since the last success
	warned bool
}

// found records that a server was reached.
func (r *reachability) found() {
	if !r.met.Load() {
		r.met.Store(true)
	}
	if !r.lost.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lost.Store(false)
	clear(r.missed)
	r.warned = false
}

// missed records that a call could not reach a server.
func (p *pool) missed(ep *endpoint, e *Error) {
	if e.Code != codes.Unavailable || p.config.RetryFor < 0 {
		return
	}
	all := p.size()
	r := &p.reach
	r.mu.Lock()
	if r.missed == nil {
		r.missed = map[*endpoint]struct{}{}
	}
	r.missed[ep] = struct{}{}
	r.lost.Store(true)
	warn := !r.warned && all > 0 && len(r.missed) >= all
	r.warned = r.warned || warn
	r.mu.Unlock()
	if !warn {
		return
	}
	log := r.later
	if !r.met.Load() {
		log = r.first
	}
	defer func() { _ = recover() }() // the program's log handler may panic
	log.Warn("no Rowlock server is reachable; retrying", "addrs", p.config.Addrs, "error", e.Message, "for", p.config.RetryFor)
}
