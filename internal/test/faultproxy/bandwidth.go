package faultproxy

import (
	"sync"
	"sync/atomic"
	"time"
)

// turnLength is how long one connection may occupy a throttled direction before the next one takes its turn.
const turnLength = 10 * time.Millisecond

// bandwidth paces the reads of all connections in one direction. The zero value has no limit.
type bandwidth struct {
	rate atomic.Int64 // bytes per second, or 0

	mu   sync.Mutex // guards free
	free time.Time  // when the bytes that have been read so far will have been transmitted
}

// turn returns how many bytes a connection may read at once, up to most.
func (b *bandwidth) turn(most int) int {
	rate := b.rate.Load()
	if rate <= 0 {
		return most
	}
	return int(min(max(rate/int64(time.Second/turnLength), 1), int64(most)))
}

// wait blocks for the time that n bytes take to transmit, or until closed is closed. It proceeds in turns, because the bytes may have been
// read before the limit was set.
func (b *bandwidth) wait(n int, closed <-chan struct{}) {
	for rate := b.rate.Load(); n > 0 && rate > 0; rate = b.rate.Load() {
		size := b.turn(n)
		n -= size
		select {
		case <-time.After(b.reserve(time.Duration(size) * time.Second / time.Duration(rate))):
		case <-closed:
			return
		}
	}
}

// reserve occupies the direction for d, and returns the time until that turn ends. A turn may begin up to turnLength in the past, so that
// late timers do not lower the rate.
func (b *bandwidth) reserve(d time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if earliest := time.Now().Add(-turnLength); b.free.Before(earliest) {
		b.free = earliest
	}
	b.free = b.free.Add(d)
	return time.Until(b.free)
}
