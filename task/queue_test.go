package task_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// deleteQueue deletes a queue and returns the code.
func (d *direct) deleteQueue(name string) task.Code {
	return d.do(&task.DeleteQueue{Queue: name})[0].Code
}

// TestDeleteQueueRemovesItsState checks that deleting an unused queue removes its settings, history and unique keys, so that a new queue of
// that name starts empty, even after a restart.
func TestDeleteQueueRemovesItsState(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelCorrected})
	once := task.NewTask{Queue: "q", UniqueKey: "u", UniqueWindow: hour, FairKey: "f"}
	d.do(&task.SetQueue{Queue: "q", Fields: task.FieldDeadLetterQueue | task.FieldKeyRate, Settings: task.QueueSettings{
		DeadLetterQueue: "dead", KeyRate: task.Rate{Tasks: 1, Per: hour},
	}})
	d.enqueue(1, once)
	same(t, "with a task", d.deleteQueue("q"), task.QueueInUse)
	w := d.session("q")
	done := d.do(&task.Lease{Session: w, Max: 1})[0].Leased[0]
	same(t, "while it runs", d.deleteQueue("q"), task.QueueInUse)
	d.do(&task.Finish{Outcomes: []task.Outcome{{ID: done.ID, Token: done.Token}}})
	same(t, "one that takes dead letters", d.deleteQueue("dead"), task.QueueInUse)
	same(t, "one that isn't there", d.deleteQueue("none"), task.NoSuchQueue)

	d.enqueue(1, task.NewTask{Queue: "q", MaxAttempts: 1})
	dies := d.do(&task.Lease{Session: w, Max: 1})[0].Leased[0]
	d.do(&task.Finish{Outcomes: []task.Outcome{{ID: dies.ID, Token: dies.Token, Kind: task.OutcomeFail}}})
	same(t, "one that is empty", d.deleteQueue("q"), task.OK)
	for range 2 {
		if _, ok := d.view().Queue("q"); ok || d.view().QueueCount() != 1 {
			t.Fatalf("the deleted queue exists, among %d queues", d.view().QueueCount())
		}
		if got, ok := d.view().Task(done.ID); ok {
			t.Errorf("the deleted queue's history exists: %+v", got)
		}
		d.reload()
	}
	d.do(&task.Retry{IDs: []task.ID{dies.ID}})
	if got, _ := d.view().Task(dies.ID); got.Queue != "q" || got.State != task.Pending {
		t.Errorf("a dead letter of it is retried as %v in %s", got.State, got.Queue)
	}
	d.enqueue(1, once)
	d.reload()
	again := d.do(&task.Lease{Session: w, Max: 9})[0].Leased
	same(t, "tasks of the new queue that run", len(again), 2)
	if q, _ := d.view().Queue("q"); !q.Settings.KeyRate.IsZero() || q.Enqueued != 1 {
		t.Errorf("the recreated queue is not empty: %+v", q)
	}
	for _, p := range d.machine().Check(9) {
		t.Error(p)
	}
}

// TestIdleQueuesAreEvicted checks that only idle queues are evicted at the queue limit.
func TestIdleQueuesAreEvicted(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelCorrected})
	const most = 10_000
	d.do(&task.SetQueue{Queue: "set", Fields: task.FieldMaxAttempts, Settings: task.QueueSettings{MaxAttempts: 3}})
	d.do(&task.SetQueueMode{Queue: "paused", Mode: task.QueuePaused})
	c := &task.Enqueue{}
	for i := range most - 2 {
		c.Tasks = append(c.Tasks, task.NewTask{Queue: fmt.Sprint("customer-", i)})
	}
	ids := []task.ID{}
	for _, item := range d.do(c)[0].Items {
		ids = append(ids, item.ID)
	}
	full := d.do(&task.Enqueue{Tasks: []task.NewTask{{Queue: "new"}}})[0].Items[0].Code
	same(t, "beyond the bound", full, task.TooManyQueues)
	d.do(&task.Delete{IDs: ids[:3]})
	d.reload()
	graph := d.do(&task.EnqueueGraph{Tasks: []task.NewTask{{Queue: "customer-0"}, {Queue: "new"}, {Queue: "newer"}}})[0]
	same(t, "a graph of two new queues and an idle one", graph.Code, task.OK)
	for name, want := range map[string]bool{"customer-0": true, "customer-1": false, "customer-2": false, "customer-3": true, "new": true, "set": true, "paused": true} {
		if _, ok := d.view().Queue(name); ok != want {
			t.Errorf("queue %s is there: %v, want %v", name, ok, want)
		}
	}
	same(t, "queues", d.view().QueueCount(), most)
	// A refusal removes the queues that are in use from the idle candidates.
	same(t, "without an idle one", d.do(&task.Enqueue{Tasks: []task.NewTask{{Queue: "newest"}}})[0].Items[0].Code, task.TooManyQueues)
	d.do(&task.Delete{IDs: ids[3:4]}) // makes the queue a candidate again
	same(t, "with another idle one", d.do(&task.Enqueue{Tasks: []task.NewTask{{Queue: "newest"}}})[0].Items[0].Code, task.OK)
}

// A failure task that waits at the queue limit takes the place of a queue in the entry that makes that queue idle.
func TestResumedQueueIsEvictedForAWaitingFailureTask(t *testing.T) {
	d := newWithHandlers(t)
	d.replicas[0].queues = 2
	d.replicas[0].tighten()
	d.do(&task.SetQueueMode{Queue: "paused", Mode: task.QueuePaused})
	d.failTask("ops")
	same(t, "queues while one is paused", d.view().QueueNames(), []string{"paused", "q"})

	d.do(&task.SetQueueMode{Queue: "paused", Mode: task.QueueOpen})
	same(t, "queues after it is resumed", d.view().QueueNames(), []string{"ops", "q"})
}

// TestQueueDeletedInAnnouncingEntry checks that one entry can give a queue its first task, cancel it and delete the queue. Group commit can
// combine such requests from several clients.
func TestQueueDeletedInAnnouncingEntry(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelCorrected})
	enqueue := &task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}}}
	id := d.do(enqueue)[0].Items[0].ID
	rs := d.do(enqueue, &task.Delete{IDs: []task.ID{id, id + 1}}, &task.DeleteQueue{Queue: "q"})
	same(t, "the queue is deleted", rs[2].Code, task.OK)
	d.do(enqueue)
	same(t, "tasks of the one that came after it", d.queue("q").Live[task.Pending], 1)
}

// TestEventsOfDeletedQueues checks that a filter by queue name misses no events when the queue is deleted and recreated, however many other
// queues are deleted meanwhile.
func TestEventsOfDeletedQueues(t *testing.T) {
	m, g := task.NewMachine(), &group{clock: start}
	m.KeepEvents(1<<16, 0)
	do := func(cs ...task.Command) {
		_, entry := g.encode(cs)
		m.BeginEntry(g.entries)
		if _, _, err := m.Apply(1, entry, false); err != nil {
			t.Fatal(err)
		}
	}
	do(&task.RaiseFeatureLevel{Level: task.LevelCorrected}, &task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}}})
	do(&task.Delete{IDs: []task.ID{1}}, &task.DeleteQueue{Queue: "q"})
	id := task.ID(1)
	for i := range 11_000 {
		id++
		queue := fmt.Sprint("customer-", i)
		do(&task.Enqueue{Tasks: []task.NewTask{{Queue: queue}}}, &task.Delete{IDs: []task.ID{id}}, &task.DeleteQueue{Queue: queue})
	}
	do(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}}})
	same(t, "queues", m.View().QueueCount(), 1)
	events, _, err := m.View().Events(&task.EventFilter{Queue: "q"}, task.EndOf(0), 10, 1<<20)
	if err != nil || len(events) != 3 {
		t.Errorf("want the 2 events of the deleted queue and that of its successor, got: %+v (%v)", events, err)
	}
}

// TestUniqueWindowPreventsQueueEviction checks that a queue is not evicted while a unique window may be open, because a duplicate task
// could then run.
func TestUniqueWindowPreventsQueueEviction(t *testing.T) {
	for name, raise := range map[string]func(*direct){
		"taken at this level": func(*direct) {},
		"taken before":        func(d *direct) { d.do(&task.RaiseFeatureLevel{Level: task.LevelCorrected}) },
	} {
		t.Run(name, func(t *testing.T) {
			d := newDirect(t)
			d.replicas[0].queues = 2
			d.replicas[0].tighten()
			if name == "taken at this level" {
				d.do(&task.RaiseFeatureLevel{Level: task.LevelCorrected})
			}
			once := task.NewTask{Queue: "once", UniqueKey: "k", UniqueMode: task.UniqueReturn, UniqueWindow: 7 * day}
			id := d.add(once)
			d.do(&task.Cancel{IDs: []task.ID{id}})
			raise(d)
			d.clock += 2 * day
			d.do(&task.Tick{})
			same(t, "history", d.queue("once").History.Bytes, uint64(0))
			d.add(task.NewTask{Queue: "other"})
			d.reload()
			newest := &task.Enqueue{Tasks: []task.NewTask{{Queue: "newest"}}}
			same(t, "a queue more", d.do(newest)[0].Items[0].Code, task.TooManyQueues)
			same(t, "the key", d.do(&task.Enqueue{Tasks: []task.NewTask{once}})[0].Items[0].ID, id)
			d.clock += 5 * day
			same(t, "a queue more, after the window", d.do(newest)[0].Items[0].Code, task.OK)
			d.checkInvariants()
		})
	}
}

// TestQuotaOfACorrectedDeadLetter checks that a dead letter that is retried with a new payload counts with the new size, as it does after a
// restart. Otherwise members would disagree on whether the queue is full.
func TestQuotaOfACorrectedDeadLetter(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	d.do(&task.SetQueue{Queue: "q", Fields: task.FieldMaxBytes, Settings: task.QueueSettings{MaxBytes: 20}})
	batch := d.do(&task.CreateBatch{})[0].Items[0].ID
	w := d.session("q")
	for _, payloads := range [][2]string{{"ten bytes.", "five."}, {"five.", "ten bytes."}} {
		id := d.add(task.NewTask{Queue: "q", Payload: []byte(payloads[0]), Batch: batch})
		d.do(&task.Lease{Session: w, Max: 1})
		d.end(id, task.OutcomeFailPermanent, 0)
		if item := d.do(&task.Replace{ID: id, Task: task.NewTask{Queue: "q", Payload: []byte(payloads[1])}})[0].Items[0]; item.Code != task.OK || item.ID != id {
			t.Fatalf("correct a dead letter: %+v", item)
		}
		d.checkInvariants()
		d.do(&task.Lease{Session: w, Max: 1}) // so that the next lease receives only the next task
	}
}
