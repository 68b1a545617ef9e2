package task_test

import (
	"math/rand/v2"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// importOf returns an import whose proposer has just looked up the tasks and found none.
func importOf(d *direct, tasks ...task.ImportedTask) *task.ImportTasks {
	c := &task.ImportTasks{Tasks: tasks}
	c.Next, c.Imports = d.view().ImportMark()
	return c
}

func pendingAgain(id task.ID) task.ImportedTask {
	return task.ImportedTask{ID: id, NewTask: task.NewTask{Queue: "q", Kind: "a"}, State: task.Pending}
}

// TestStaleImportResolvesAgain creates and finishes tasks between the proposer's lookup and the import. The import must be resolved again,
// because the history may now contain its IDs.
func TestStaleImportResolvesAgain(t *testing.T) {
	for name, between := range map[string]func(d *direct){
		"an import":  func(d *direct) { d.do(importOf(d, pendingAgain(9))) },
		"an enqueue": func(d *direct) { d.enqueue(9, task.NewTask{Queue: "q"}) },
	} {
		d := newDirect(t)
		d.enqueue(1, task.NewTask{Queue: "q"})
		late := importOf(d, pendingAgain(9))
		between(d)
		if got := d.do(late)[0]; got.Code != task.OK || got.Items[0].Code != task.TaskExists {
			t.Errorf("%s, and the task is live: %+v", name, got)
		}
		d.do(&task.Cancel{IDs: []task.ID{9}})
		if got := d.do(late)[0]; got.Code != task.ResolveAgain {
			t.Errorf("%s, and the task has ended: %+v", name, got)
		}
	}
}

// TestImportLimits checks the limits on the size of an import and on its IDs.
func TestImportLimits(t *testing.T) {
	d := newDirect(t)
	if got := d.do(importOf(d, make([]task.ImportedTask, task.MaxImportTasks+1)...))[0].Code; got != task.Invalid {
		t.Errorf("%d tasks: %v, want %v", task.MaxImportTasks+1, got, task.Invalid)
	}
	highest := task.ID(start/second)<<20 + 1<<32
	for id, want := range map[task.ID]task.Code{0: task.IDOutOfRange, highest + 1: task.IDOutOfRange, 1 << 63: task.IDOutOfRange} {
		if got := d.do(importOf(d, pendingAgain(id)))[0].Items[0].Code; got != want {
			t.Errorf("ID %d: %v, want %v", id, got, want)
		}
	}
	if next, _ := d.view().ImportMark(); next != 1 {
		t.Errorf("the next ID is %d after refusals, want 1", next)
	}
	if got := d.do(importOf(d, pendingAgain(highest)))[0].Items[0].Code; got != task.OK {
		t.Errorf("ID %d: %v, want %v", highest, got, task.OK)
	}
	if next, _ := d.view().ImportMark(); next != highest+1 {
		t.Errorf("the next ID is %d", next)
	}
}

// TestImportBetweenExistingIDs imports tasks with IDs between those of other tasks, and checks that all are listed in order.
func TestImportBetweenExistingIDs(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	d := newDirect(t)
	const most = 200_000
	d.do(importOf(d, pendingAgain(most)))
	want := map[task.ID]bool{most: true}
	for range 40 {
		var tasks []task.ImportedTask
		base := task.ID(random.IntN(most - 2000))
		for range 300 {
			id := base + task.ID(random.IntN(2000)) + 1
			if !want[id] {
				want[id] = true
				tasks = append(tasks, pendingAgain(id))
			}
		}
		for _, item := range d.do(importOf(d, tasks...))[0].Items {
			if item.Code != task.OK {
				t.Fatalf("task %d: %v, want %v", item.ID, item.Code, task.OK)
			}
		}
	}
	tasks, _ := d.view().List(task.ListFilter{Limit: len(want) + 1, Scan: most})
	if len(tasks) != len(want) {
		t.Fatalf("%d tasks are listed, want %d", len(tasks), len(want))
	}
	for i, got := range tasks {
		if !want[got.ID] || i > 0 && tasks[i-1].ID >= got.ID {
			t.Fatalf("task %d is listed in place %d", got.ID, i)
		}
		if _, ok := d.view().Task(got.ID); !ok {
			t.Fatalf("task %d isn't found", got.ID)
		}
	}
}

// TestCheckImportChangesNothing checks that CheckImport predicts the result of an import without changing the state.
func TestCheckImportChangesNothing(t *testing.T) {
	d := newDirect(t)
	d.enqueue(1, task.NewTask{Queue: "q"})
	c := importOf(d, pendingAgain(1), pendingAgain(2))
	before := d.machine().Hash()
	items := d.view().CheckImport(c)
	if items[0].Code != task.TaskExists || items[1].Code != task.OK || d.machine().Hash() != before {
		t.Errorf("%+v", items)
	}
	same(t, "what it did", d.do(c)[0].Items[0], items[0])
}
