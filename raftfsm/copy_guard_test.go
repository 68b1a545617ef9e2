package raftfsm

import (
	"errors"
	"testing"
)

// A copy of the only voter elects itself. Its replication goroutines can still send a request after it has stopped leading.
func TestUncheckedServerSendsNothingAfterItStopsLeading(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := startReady(t, testConfig(t, t.TempDir()))
		unchecked := &receiver{raft: m.transport.receiver.raft, addressChecked: make(chan struct{})}
		m.close(t)
		if m.raft.LastContact().IsZero() {
			t.Fatal("raft has no last contact, want the time at which it stopped leading")
		}
		if err := unchecked.checkOwnAddress(); !errors.Is(err, errAddressUnchecked) {
			t.Errorf("got %v, want %v", err, errAddressUnchecked)
		}
	})
}
