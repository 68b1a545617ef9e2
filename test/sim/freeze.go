package sim

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/internal/test/memnet"
)

// freezer imitates SIGSTOP for one process. Goroutines cannot be stopped, so it holds the process at the points where the process meets
// the outside: the network, the disk, a worker's clock, and handlers that call AwaitThaw.
type freezer struct {
	frozen atomic.Pointer[freeze] // nil while the process runs
}

type freeze struct {
	began time.Time
	ended chan struct{}
}

func (f *freezer) freeze(w *world, who Host, network *memnet.Host) (thaw func()) {
	w.Logf("freeze %s", who)
	current := &freeze{began: time.Now(), ended: make(chan struct{})}
	f.frozen.Store(current)
	thawNetwork := network.Freeze()
	return func() {
		w.Logf("thaw %s", who)
		f.frozen.Store(nil)
		thawNetwork()
		close(current.ended)
	}
}

// Now returns the last time that the process has seen. It does not advance during a freeze, and then jumps.
func (f *freezer) Now() time.Time {
	if current := f.frozen.Load(); current != nil {
		return current.began
	}
	return time.Now()
}

// AwaitThaw waits while the process is frozen, or until ctx is done.
func (f *freezer) AwaitThaw(ctx context.Context) {
	if current := f.frozen.Load(); current != nil {
		select {
		case <-current.ended:
		case <-ctx.Done():
		}
	}
}

// Freeze stops the running server's traffic and log writes until thaw is called. Its timers still fire.
func (m *Member) Freeze() (thaw func()) {
	m.cluster.mu.Lock()
	defer m.cluster.mu.Unlock()
	if m.current == nil { // it has exited by itself, which Run reports
		return func() {}
	}
	return m.current.freeze(m.cluster.world, m, m.network)
}

// Freeze stops the program's traffic and its workers' clock until thaw is called, so a worker notices only then that its session has expired.
func (p *Program) Freeze() (thaw func()) { return p.freeze(p.cluster.world, p, p.machine) }
