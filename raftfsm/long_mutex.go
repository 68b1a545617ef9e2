package raftfsm

import "sync"

// longMutex is a mutex whose holder may wait for the network, the log or a timer. Its waiters block on a channel. A goroutine that waits
// for a sync.Mutex stops the fake time of testing/synctest, so the holder's wait would never end. The zero value is unlocked.
type longMutex struct {
	once sync.Once
	held chan struct{}
}

func (m *longMutex) slot() chan struct{} {
	m.once.Do(func() { m.held = make(chan struct{}, 1) })
	return m.held
}

// Lock waits until the mutex is free, and locks it.
func (m *longMutex) Lock() { m.slot() <- struct{}{} }

// TryLock locks the mutex if it is free, and reports whether it was.
func (m *longMutex) TryLock() bool {
	select {
	case m.slot() <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock frees the mutex, which the caller must hold.
func (m *longMutex) Unlock() { <-m.held }
