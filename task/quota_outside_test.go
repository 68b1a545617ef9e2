package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

func TestOutsideMarkSurvivesARestart(t *testing.T) {
	d := newWithQuotas(t)
	d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	d.setQuota("b.*", task.QuotaLimits{PayloadBytes: 1})
	d.add(task.NewTask{Queue: "a"})
	d.add(task.NewTask{Queue: "b.own", Payload: make([]byte, 100)})
	session := d.do(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "a", Weight: 1}}})[0].Items[0].ID
	leased := d.do(&task.Lease{Session: uint64(session), Max: 1})[0].Leased[0]
	lease := task.LeaseRef{ID: leased.ID, Token: leased.Token}
	follow := func(c task.Command) task.ID {
		d.view().QuotaNeeds(c, d.view().MarkOutside)
		return d.do(c)[0].Items[0].ID
	}

	create := &task.CreateBatch{}
	create.Callbacks[0] = &task.NewTask{Queue: "b.inbox", Payload: make([]byte, 500)}
	create.Follow(lease)
	d.do(&task.CloseBatch{ID: follow(create)}) // it is empty, so its callback is enqueued
	member := task.NewTask{Queue: "b.inbox", Payload: make([]byte, 500), Batch: d.do(&task.CreateBatch{})[0].Items[0].ID}
	member.Labels = []task.Label{{Key: "customer", Value: "acme"}}
	member.Follow(lease)
	follow(&task.Enqueue{Tasks: []task.NewTask{member}})

	d.reload()
	quota, _ := d.view().Quota("b.*")
	if full := quota.Describe(task.LimitPayloads); full.UsedForTicks() != 100 || full.Used != 1100 {
		t.Errorf("got %d of %d bytes for ticks, want 100 of 1100", full.UsedForTicks(), full.Used)
	}
	if labelled, _ := d.view().Count(task.ListFilter{Label: member.Labels[0], Scan: 100}); labelled != 1 {
		t.Errorf("got %d tasks with the label, want 1", labelled)
	}
	d.checkInvariants()
}
