package raftfsm

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// watchedLeader runs a leaderWatch with the default timeouts, in simulated time.
type watchedLeader struct {
	*leaderWatch
	last  atomic.Pointer[contact]
	stall atomic.Int64 // delays the next measurement
}

func watchLeader(t *testing.T) *watchedLeader {
	w := &watchedLeader{leaderWatch: newLeaderWatch(RaftConfig{HeartbeatTimeout: 750 * time.Millisecond, LeaderLeaseTimeout: defaultLeaderLease})}
	w.contact = func() contact {
		c := *w.last.Load()
		time.Sleep(time.Duration(w.stall.Swap(0))) // fixed wait: the time is simulated
		return c
	}
	w.heartbeat()
	go w.run(t.Context())
	return w
}

func (w *watchedLeader) heartbeat() { w.last.Store(&contact{leader: "a", at: time.Now()}) }

func (w *watchedLeader) expect(t *testing.T, after time.Duration, silent, lost bool) {
	t.Helper()
	synctest.Sleep(after)
	if gotSilent, gotLost := w.silent.Load(), len(w.lost) > 0; gotSilent != silent || gotLost != lost {
		t.Fatalf("got silent %t and lost %t, want %t and %t", gotSilent, gotLost, silent, lost)
	}
}

func TestLeaderWatchMeasuresSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := watchLeader(t)
		for range 20 {
			w.expect(t, 140*time.Millisecond, false, false)
			w.heartbeat()
		}
		changed := w.next()
		w.expect(t, 370*time.Millisecond, false, false)
		w.expect(t, 50*time.Millisecond, true, false)
		<-changed
		w.expect(t, 250*time.Millisecond, true, false)
		w.expect(t, 60*time.Millisecond, true, true) // before raft's timers can fire
		<-w.lost
		w.expect(t, time.Minute, true, false)
		changed = w.next()
		w.heartbeat()
		w.expect(t, w.step, false, false)
		<-changed
	})
}

func TestLeaderWatchIgnoresItsOwnStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := watchLeader(t)
		synctest.Wait()
		w.stall.Store(int64(5 * time.Second))
		w.expect(t, w.silentAfter+5*time.Second+2*w.step, true, false)
		w.heartbeat()
		w.expect(t, w.step, false, false)
	})
}
