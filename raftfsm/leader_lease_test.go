package raftfsm

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// TestLeaseBatchesConfirmations checks that all callers that arrive during a round share the next round.
func TestLeaseBatchesConfirmations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int32
		l := &leaderLease{length: time.Second, alone: func() bool { return false }, ackedWithin: neverAcked, verify: func() error {
			asked.Add(1)
			time.Sleep(10 * time.Millisecond)
			return nil
		}}
		ask := func() {
			if err := l.confirm(t.Context()); err != nil {
				t.Error(err)
			}
		}
		go ask()
		time.Sleep(time.Millisecond)
		for range 100 {
			go ask() // these callers arrive after the first round began, so they need another round
		}
		time.Sleep(15 * time.Millisecond)
		if n := asked.Load(); n != 2 {
			t.Fatalf("got %d rounds, want 2", n)
		}
		l.wait()
	})
}

// TestLeaseExpiresFromStartOfRound checks that the lease is measured from the start of a round, not from its end.
func TestLeaseExpiresFromStartOfRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fail error
		l := &leaderLease{length: time.Second, alone: func() bool { return false }, ackedWithin: neverAcked, verify: func() error {
			time.Sleep(900 * time.Millisecond)
			return fail
		}}
		if l.valid() {
			t.Fatal("the lease is valid before the first round")
		}
		if err := l.confirm(t.Context()); err != nil || !l.valid() {
			t.Fatal(err, l.valid())
		}
		time.Sleep(101 * time.Millisecond)
		if l.valid() {
			t.Fatal("valid for longer than its length")
		}
		fail = raft.ErrLeadershipLost
		if err := l.confirm(t.Context()); !errors.Is(err, fail) || l.valid() {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := l.confirm(ctx); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		l.wait()
		fail = nil
		if err := l.confirm(t.Context()); err != nil || !l.valid() {
			t.Fatal(err)
		}
		if l.drop(); l.valid() {
			t.Fatal("valid after the leadership")
		}
	})
}

func TestLeaseOfOnlyVoter(t *testing.T) {
	leads := true
	l := &leaderLease{alone: func() bool { return true }, leads: func() bool { return leads }}
	if err := l.confirm(t.Context()); err != nil || !l.valid() {
		t.Fatal(err)
	}
	leads = false
	if err := l.confirm(t.Context()); !errors.Is(err, raft.ErrNotLeader) || l.valid() {
		t.Fatal(err)
	}
}

func TestIndexMark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m indexMark
		m.advance(5)
		m.advance(3)
		if err := m.wait(t.Context(), 5); err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 3)
		for _, i := range []uint64{6, 7, 9} {
			go func() { done <- m.wait(t.Context(), i) }()
		}
		synctest.Wait()
		m.advance(7)
		synctest.Wait()
		if len(done) != 2 {
			t.Fatalf("%d woke", len(done))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := m.wait(ctx, 8); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		m.advance(9)
		synctest.Wait()
		if len(done) != 3 {
			t.Fatal("the last didn't wake")
		}
	})
}

func neverAcked(time.Duration) bool { return false }

// TestIdleLeaseRestsOnHeartbeats checks that the lease needs rounds only while the log grows or heartbeats are late, and expires with them.
func TestIdleLeaseRestsOnHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rounds, age atomic.Int64 // age is that of the last acknowledged heartbeats
		var last atomic.Uint64
		l := &leaderLease{
			length: time.Second, alone: func() bool { return false },
			ackedWithin: func(d time.Duration) bool { return time.Duration(age.Load()) <= d },
			verify:      func() error { rounds.Add(1); return raft.ErrLeadershipLost },
		}
		go l.keep(t.Context(), last.Load)
		expect := func(what string, wantRounds, wantValid bool) {
			time.Sleep(10 * time.Second)
			if n := rounds.Swap(0); n > 0 != wantRounds || l.valid() != wantValid {
				t.Errorf("%s: got %d rounds and valid %t, want rounds %t and valid %t", what, n, l.valid(), wantRounds, wantValid)
			}
		}
		expect("idle", false, true)
		last.Add(1)
		expect("a new entry", true, true)
		age.Store(int64(l.length * 3 / 4))
		expect("late heartbeats", true, true)
		age.Store(int64(l.length + 1))
		expect("no heartbeats", true, false)
	})
}
