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
		l := &leaderLease{length: time.Second, alone: func() bool { return false }, verify: func() error {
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
		l := &leaderLease{length: time.Second, alone: func() bool { return false }, verify: func() error {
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
