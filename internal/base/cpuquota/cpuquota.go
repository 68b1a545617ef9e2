// Package cpuquota keeps background work within the CPU quota of the process.
//
// The kernel stops all threads of a cgroup that has used up its quota, until the next period
// begins. A period is usually 100 ms. Work that takes all the CPU time it can get, such as a
// search, would therefore stop every request for a part of each period.
package cpuquota

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// share is the part of the quota up to which background work may fill it. The rest absorbs work
	// that cannot rest, such as requests and garbage collections.
	share = 0.7
	// memory is how far back unused or excess CPU time counts. It is short compared with a period.
	memory = 20 * time.Millisecond
	// restFactor limits a Pacer's rest to a multiple of the work before it.
	restFactor = 3
)

var process atomic.Pointer[budget]

// Set declares the quota of the process, in cores. Zero means that there is none, which is the
// default.
func Set(cores float64) {
	if cores <= 0 {
		process.Store(nil)
		return
	}
	process.Store(&budget{cores: cores * share, at: time.Now(), used: usedTime()})
}

// Delay returns how long background work should rest before it continues. It is zero unless the
// process is close to its quota, and never more than 20 ms, so that the work also advances when
// requests alone use up the quota.
func Delay() time.Duration {
	b := process.Load()
	if b == nil {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.delay(time.Now(), usedTime())
}

// Pacer spreads out work that is done in short steps. The zero value is ready to use.
type Pacer struct {
	resumed time.Time // when the last rest ended
}

// Rest sleeps for Delay, but lets the work run for at least a quarter of the time. Call it before
// each step, with no lock held. The first step is not delayed.
func (p *Pacer) Rest() {
	if !p.resumed.IsZero() {
		time.Sleep(min(Delay(), restFactor*time.Since(p.resumed)))
	}
	p.resumed = time.Now()
}

// budget is a token bucket that pays for the CPU time of the whole process.
type budget struct {
	cores float64

	mu   sync.Mutex    // guards the fields below
	at   time.Time     // of the last sample
	used time.Duration // CPU time at the last sample
	debt time.Duration // how long it takes to pay for the CPU time so far; negative if there is time to spare
}

func (b *budget) delay(now time.Time, used time.Duration) time.Duration {
	cost := time.Duration(float64(used-b.used) / b.cores)
	b.debt = min(max(b.debt+cost-now.Sub(b.at), -memory), memory)
	b.at = now
	b.used = used
	return max(b.debt, 0)
}
