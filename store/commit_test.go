package store

import (
	"strconv"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestCommitReportsProgress checks that a commit reports progress to the watchdog while it writes both tasks and other records.
func TestCommitReportsProgress(t *testing.T) {
	const tasks = 4 * progressEvery
	d := &driver{t: t, m: task.NewMachine(), s: openTest(t, t.TempDir())}
	c := &task.Enqueue{Tasks: make([]task.NewTask, tasks)}
	for i := range c.Tasks {
		c.Tasks[i] = task.NewTask{Queue: "q", Kind: "k", UniqueKey: strconv.Itoa(i)} // the unique key adds a record
	}
	d.apply(c)
	d.m.Freeze()
	for !d.m.Capture(tasks) {
	}
	h, err := d.s.use()
	must(t, err)
	defer h.release()
	signs := 0
	_, err = d.s.transact(h.db, d.m.Frozen(), Position{Index: d.index, Term: 1}, func() { signs++ })
	must(t, err)
	if signs < 2*tasks/progressEvery {
		t.Errorf("progress was reported %d times, want at least %d", signs, 2*tasks/progressEvery)
	}
}
