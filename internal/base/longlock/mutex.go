// Package longlock provides a mutex whose holder may wait for the network, the log or a timer.
//
// A goroutine that waits for a sync.Mutex stops the fake time of testing/synctest, so such a
// holder's wait would never end in a simulated cluster. The waiters of this mutex block on channels
// instead.
package longlock

import (
	"context"
	"math"
	"sync"

	"golang.org/x/sync/semaphore"
)

// exclusive is the weight of a writer. A reader has the weight 1.
const exclusive = math.MaxInt32

// Mutex is like sync.RWMutex, and serves its waiters in order. The zero value is unlocked.
type Mutex struct {
	once    sync.Once
	holders *semaphore.Weighted
}

func (m *Mutex) semaphore() *semaphore.Weighted {
	m.once.Do(func() { m.holders = semaphore.NewWeighted(exclusive) })
	return m.holders
}

func (m *Mutex) acquire(weight int64) {
	_ = m.semaphore().Acquire(context.Background(), weight) // fails only if the context is cancelled
}

// Lock waits until the mutex is free, and locks it.
func (m *Mutex) Lock() { m.acquire(exclusive) }

// TryLock locks the mutex if it is free, and reports whether it was.
func (m *Mutex) TryLock() bool { return m.semaphore().TryAcquire(exclusive) }

// Unlock undoes Lock.
func (m *Mutex) Unlock() { m.holders.Release(exclusive) }

// RLock locks the mutex together with other readers.
func (m *Mutex) RLock() { m.acquire(1) }

// RUnlock undoes RLock.
func (m *Mutex) RUnlock() { m.holders.Release(1) }
