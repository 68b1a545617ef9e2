package raftfsm

import (
	"bytes"
	"testing"

	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/test/eventually"
)

// TestFailureTaskKeepsAnEvictedPayload changes a dead letter, whose payload is only on disk, before a checkpoint has written its failure
// task.
func TestFailureTaskKeepsAnEvictedPayload(t *testing.T) {
	c := testConfig(t, t.TempDir())
	c.Checkpoints.PayloadBudget = 1
	m := startReady(t, c)
	eventually.True(t, "the level has risen", func() bool { return m.Status().FeatureLevel >= task.LevelFailureHandlers })
	want := map[task.ID][]byte{}
	expect := func(when string) {
		t.Helper()
		for id, payload := range want {
			err := m.Read(t.Context(), false, func(v *View) error {
				got, _, err := v.Task(id)
				if !bytes.Equal(got.Payload, payload) {
					t.Errorf("%s: the %v task %v has %d bytes, want the original %d", when, got.State, id, len(got.Payload), len(payload))
				}
				return err
			})
			if err != nil {
				t.Fatalf("%s: %v", when, err)
			}
		}
	}
	plain := m.openSession(t, "q")
	named := propose(t, m.Node, &task.OpenSession{Worker: "w", Kinds: []string{"failed"}, Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}})
	for i, size := range []int{10, 10, 1 << 20, 1 << 20} {
		payload := bytes.Repeat([]byte{byte('a' + i)}, size)
		propose(t, m.Node, &task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Payload: payload, OnFailure: task.FailureHandler{Kind: "failed"}}}})
		m.takeCheckpoint(t)
		dead := propose(t, m.Node, &task.Lease{Session: plain, Max: 1}).Leased[0]
		propose(t, m.Node, &task.Finish{Outcomes: []task.Outcome{{ID: dead.ID, Token: dead.Token, Kind: task.OutcomeFailPermanent}}})
		l := m.ReadPayloads(propose(t, m.Node, &task.Lease{Session: uint64(named.Items[0].ID), Max: 1}).Leased)
		if len(l) != 1 || !bytes.Equal(l[0].Payload, payload) {
			t.Fatalf("%d leases, want one with the %d bytes of the dead letter", len(l), size)
		}
		if want[l[0].ID] = payload; i%2 == 0 {
			propose(t, m.Node, &task.Correct{ID: dead.ID, Priority: task.KeepPriority, SetPayload: true, Payload: []byte("corrected")})
		} else {
			propose(t, m.Node, &task.Delete{IDs: []task.ID{dead.ID}})
			propose(t, m.Node, &task.Finish{Outcomes: []task.Outcome{{ID: l[0].ID, Token: l[0].Token}}})
		}
		expect("before the checkpoint")
		m.takeCheckpoint(t)
		expect("after the checkpoint")
	}
	m.close(t)
	m = startReady(t, c)
	expect("after a restart")
}
