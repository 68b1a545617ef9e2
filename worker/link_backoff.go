package worker

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/rowlock/rowlock/client"
)

// After a failed connection attempt, link.run waits for the longer of reconnectPause and
// requestedPause. Attempts count from 0, and start again whenever a server accepts the worker.

// The pause doubles from firstReconnectPause. A cluster elects a new leader within seconds, and a
// long pause would prolong the outage. Pauses are therefore capped at maxEarlyPause for the first
// earlyAttempts attempts, and at maxReconnectPause afterwards. With jitter, the early phase lasts
// about 45 × 250 ms × 3/4, or eight seconds.
const (
	firstReconnectPause = 20 * time.Millisecond
	maxEarlyPause       = 250 * time.Millisecond
	earlyAttempts       = 45
	maxReconnectPause   = 2 * time.Second
)

// reconnectPause returns an exponential backoff. Its upper half is random, so that workers that
// were disconnected together do not reconnect together.
func reconnectPause(attempt int) time.Duration {
	limit := maxEarlyPause
	if attempt >= earlyAttempts {
		limit = maxReconnectPause
	}
	doublings := min(attempt, 20) // far beyond either limit, but without overflow
	pause := min(firstReconnectPause<<doublings, limit)
	return pause/2 + rand.N(pause/2+1)
}

// requestedPause returns the delay that a server requested when it rejected the worker, plus
// jitter.
func requestedPause(err error) time.Duration {
	e, ok := errors.AsType[*client.Error](err)
	if !ok || e.RetryAfter <= 0 {
		return 0
	}
	return e.RetryAfter + rand.N(e.RetryAfter)
}

// shouldLogAttempt reports whether a failed connection attempt is logged. The worker retries
// several times a second to keep failovers short, so it logs the first attempts, then every
// power of two, and finally every 64th.
func shouldLogAttempt(attempt int) bool {
	const logEvery = 64
	if attempt >= logEvery {
		return attempt%logEvery == 0
	}
	return attempt&(attempt-1) == 0 // zero or a power of two
}
