package raftfsm

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// unresolvedFuture is a future that raft abandoned at shutdown.
type unresolvedFuture struct{ over <-chan struct{} }

func (f unresolvedFuture) Error() error { <-f.over; return nil }

// TestShutdownEndsPendingTransfer checks that handOver returns at shutdown even if raft never resolves the transfer.
func TestShutdownEndsPendingTransfer(t *testing.T) {
	m := startReady(t, testConfig(t, t.TempDir()))
	over, asked, result := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	defer close(over)
	go func() {
		result <- m.handOver(func() raft.Future { close(asked); return unresolvedFuture{over} })
	}()
	wait(t, asked)
	m.close(t)
	select {
	case err := <-result:
		if !errors.Is(err, raft.ErrRaftShutdown) {
			t.Errorf("got %v", err)
		}
	case <-time.After(testTimeout):
		t.Fatal("handOver did not return")
	}
}
