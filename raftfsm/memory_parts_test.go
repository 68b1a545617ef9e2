package raftfsm

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func TestNoMemoryNamesWhatUsesTheMemory(t *testing.T) {
	// finished enqueues a task and cancels it, so that only its records remain.
	finished := func(apply func(task.Command) task.Result, c task.Command) {
		apply(&task.Cancel{IDs: []task.ID{apply(c).Items[0].ID}})
	}
	for want, add := range map[string]func(apply func(task.Command) task.Result, name string){
		"tasks need the most: start workers": func(apply func(task.Command) task.Result, _ string) { apply(enqueue("q", 1)) },
		"request IDs and other records of the last 5 minutes need the most: wait": func(apply func(task.Command) task.Result, name string) {
			finished(apply, &task.Request{ID: name, Command: enqueue("q", 1)})
		},
		"workflows and batches need the most: close": func(apply func(task.Command) task.Result, _ string) { apply(&task.CreateBatch{}) },
		"worker sessions, need the most: remove": func(apply func(task.Command) task.Result, name string) {
			apply(&task.OpenSession{Worker: name, Queues: []task.QueueWeight{{Queue: "q"}}})
		},
	} {
		t.Run(want, func(t *testing.T) {
			g := newCluster(t, 1, smallMemory)
			for i := range 100 {
				add(func(c task.Command) task.Result { return g.mustApply(c) }, fmt.Sprint("name", i))
			}
			guard := newMemoryGuard(g.leader().replica, clusterMemory{budget: 10_000, limitedBy: "n1"})
			_, err := guard.admit([]task.Command{enqueue("q", 1)}, 0)
			if !errors.Is(err, ErrNoMemory) || !strings.Contains(err.Error(), want) {
				t.Fatalf("got %v, want ErrNoMemory with %q", err, want)
			}
			if strings.Contains(err.Error(), "start workers") != strings.Contains(want, "start workers") {
				t.Errorf("got %v, but workers do not free that memory", err)
			}
		})
	}
}

// TestEveryFootprintFieldIsInOnePart keeps a new kind of record from being blamed on the others.
func TestEveryFootprintFieldIsInOnePart(t *testing.T) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[task.Footprint]()) {
		var f task.Footprint
		reflect.ValueOf(&f).Elem().FieldByIndex(field.Index).SetUint(1)
		var sum uint64
		for _, size := range partSizes(f) {
			sum += size
		}
		if sum != 1 {
			t.Errorf("%s is in %d parts, want 1", field.Name, sum)
		}
	}
}
