package task_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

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
