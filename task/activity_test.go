package task_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestMeterQueues checks that each queue has its own timings, and that paging returns all queues except deleted ones.
func TestMeterQueues(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelCorrected})
	d.enqueue(2, task.NewTask{Queue: "a"})
	d.do(&task.SetQueue{Queue: "gone"})
	d.enqueue(2, task.NewTask{Queue: "b", Delay: hour})
	d.enqueue(2, task.NewTask{Queue: "c"})
	d.do(&task.DeleteQueue{Queue: "gone"})
	d.clock += hour // a delay does not count as waiting
	d.do(&task.Tick{})
	d.clock += 7 * second
	leased := d.do(&task.Lease{Session: d.session("b"), Max: 2})[0].Leased
	d.clock += 2 * second
	d.do(&task.Finish{Outcomes: []task.Outcome{{ID: leased[0].ID, Token: leased[0].Token}}})

	var all []task.QueueMeter
	var names []string
	for from, step := uint32(0), true; step; step = from != 0 {
		all, from = d.view().MeterQueues(all, from, 2)
	}
	for _, q := range all {
		names = append(names, q.Name)
	}
	if !slices.Equal(names, []string{"a", "b", "c"}) {
		t.Fatalf("the queues are %q", names)
	}
	bucket := func(took task.Duration) int {
		bounds := task.TimingBounds()
		return slices.IndexFunc(bounds[:], func(most task.Duration) bool { return took <= most })
	}
	b := all[1]
	if b.Waited.Count() != 2 || b.Waited.Buckets[bucket(7*second)] != 2 || b.Waited.Sum != 14*second {
		t.Errorf("its tasks waited %+v", b.Waited)
	}
	if b.Ran.Count() != 1 || b.Ran.Buckets[bucket(2*second)] != 1 || b.Ran.Sum != 2*second {
		t.Errorf("its tasks ran %+v", b.Ran)
	}
	if a := all[0]; a.Waited.Count() != 0 || a.Live[task.Pending] != 2 || a.Enqueued != 2 || a.OldestAt != d.clock-hour-9*second {
		t.Errorf("a queue without leases has %+v", a)
	}
}

// TestTimingHandlesOverflowAndReset checks durations beyond the last bound, and counts that have restarted at zero.
func TestTimingHandlesOverflowAndReset(t *testing.T) {
	var old, now task.Timing
	old.Buckets[3], old.Sum = 5, 50
	now.Buckets[3], now.Sum = 7, 90
	if later := now.Since(&old); later.Buckets[3] != 2 || later.Sum != 40 {
		t.Errorf("%+v", later)
	}
	if later := old.Since(&now); later != old {
		t.Errorf("%+v, want all counts since the reset", later)
	}
}

// TestTallyIsBounded checks that kinds and queues beyond the limits are combined, and that counts that are never taken are dropped.
func TestTallyIsBounded(t *testing.T) {
	m, index := task.NewMachine(), uint64(0)
	m.KeepEvents(0, 0)
	enqueue := func(step task.Time, n int) {
		tasks := make([]task.NewTask, n)
		for i := range tasks {
			tasks[i] = task.NewTask{Queue: fmt.Sprint("q", i), Kind: fmt.Sprint("k", i)}
		}
		index++
		m.BeginEntry(index)
		entry := task.AppendCommand(task.AppendHeader(nil, task.Header{Time: step * task.TallyStep, Seq: index}), &task.Enqueue{Tasks: tasks})
		if _, _, err := m.Apply(1, entry, false); err != nil {
			t.Fatal(err)
		}
	}
	enqueue(1, 5000)
	var kinds, queues, rest uint64
	for _, c := range m.TakeTally().Counts {
		switch {
		case !c.Other:
			kinds += c.Enqueued
		case c.Queue != "":
			queues += c.Enqueued
		default:
			rest += c.Enqueued
		}
	}
	if kinds != 1024 || queues != 3072 || rest != 904 {
		t.Errorf("%d tasks counted by kind, %d by queue and %d as other", kinds, queues, rest)
	}
	enqueue(2, 5000)
	enqueue(3, 5000)
	enqueue(4, 1)
	if got := m.TakeTally(); len(got.Counts) != 1 || got.Since != 3 || got.SinceTime != 4*task.TallyStep {
		t.Errorf("%d counts since entry %d at %d, want 1 since entry 3", len(got.Counts), got.Since, got.SinceTime)
	}
}
