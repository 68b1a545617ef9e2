package raftfsm

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/task"
)

// TestBackgroundProposalsAreThrottled checks that background proposals are delayed only while checkpoints are behind.
func TestBackgroundProposalsAreThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCheckpointer(CheckpointConfig{Bytes: 100, HardBytes: 1000}, nil, nil)
		var proposed atomic.Int32 // also incremented on a timer's goroutine
		submit := c.throttled(func([]task.Command, bool, func([]task.Result, error)) { proposed.Add(1) })
		c.dirty.Store(499)
		submit(nil, true, nil)
		if proposed.Load() != 1 {
			t.Error("a proposal was delayed although little has changed")
		}
		c.dirty.Store(500)
		submit(nil, true, nil)
		synctest.Wait()
		if proposed.Load() != 1 {
			t.Error("a proposal was not delayed although the state file is behind")
		}
		<-time.After(backgroundPause)
		synctest.Wait()
		if proposed.Load() != 2 {
			t.Error("the delayed proposal was never submitted")
		}
	})
}
