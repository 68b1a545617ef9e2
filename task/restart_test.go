package task_test

import (
	"encoding/base64"
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// reload saves the machine and loads it again.
func (d *direct) reload() {
	d.t.Helper()
	r := d.replicas[0]
	if err := r.checkpoint(); err != nil {
		d.t.Fatalf("save: %v", err)
	}
	hash := r.machine.Hash()
	if err := r.restart(); err != nil {
		d.t.Fatalf("load the saved state: %v", err)
	}
	if r.machine.Hash() != hash {
		d.t.Fatal("the loaded state differs from the saved state")
	}
}

// refuseCallbacks ends batches whose callbacks a queue refuses.
func (d *direct) refuseCallbacks(n int) {
	d.do(&task.SetQueueMode{Queue: "ops", Mode: task.QueueDraining})
	for range n {
		b := d.do(&task.CreateBatch{Callbacks: [3]*task.NewTask{task.CallbackComplete: {Queue: "ops", Kind: "report"}}})[0].Items[0].ID
		d.do(&task.CloseBatch{ID: b})
	}
}

// TestDueCallbacksAreSaved checks that callbacks that are due for a retry but left to the next Tick survive a restart. They are left when a
// Tick makes more callbacks due than a command may enqueue, or exhausts its budget.
func TestDueCallbacksAreSaved(t *testing.T) {
	due := func(d *direct) (n int) {
		for _, b := range d.view().Batches(0, 1000) {
			n += b2i(b.Callbacks[task.CallbackComplete].State == task.CallbackDue)
		}
		return n
	}
	for name, prepare := range map[string]func(*direct){
		"many": func(d *direct) {
			d.refuseCallbacks(257)
			d.clock += 2 * second
		},
		"one, at the end of a Tick": func(d *direct) {
			d.refuseCallbacks(1)
			var ids []task.ID
			c := &task.Enqueue{}
			for i := range maxTransitions + 1 {
				c.Tasks = append(c.Tasks, task.NewTask{Queue: "sync", UniqueKey: fmt.Sprint(i), UniqueWindow: 2 * second})
			}
			for _, item := range d.do(c)[0].Items {
				ids = append(ids, item.ID)
			}
			d.do(&task.Cancel{IDs: ids})
			d.clock += 5 * second
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDirect(t)
			prepare(d)
			d.do(&task.Tick{})
			if due(d) == 0 {
				t.Fatal("no callback was left for the next Tick")
			}
			d.reload()
			d.do(&task.SetQueueMode{Queue: "ops"})
			d.clock += hour
			for at, ok := d.view().NextTimer(); ok && at <= d.clock; at, ok = d.view().NextTimer() {
				d.do(&task.Tick{})
			}
			if got, want := int(d.queue("ops").Live[task.Pending]), len(d.view().Batches(0, 1000)); got != want {
				t.Errorf("%d callbacks were enqueued in the end, want %d", got, want)
			}
		})
	}
}

// TestRetentionFollowsDeadlineOrder checks that history is dropped in deadline order, both on a restarted member and on one whose alarm was
// set when the block was younger. Below level 4, it is dropped as soon as the alarm fires.
func TestRetentionFollowsDeadlineOrder(t *testing.T) {
	for _, x := range []struct {
		level uint32
		left  uint64
	}{{task.LevelFeatures, 0}, {task.LevelCorrected, 2}} {
		d := newDirect(t)
		d.do(&task.RaiseFeatureLevel{Level: x.level})
		d.do(&task.SetQueue{Queue: "a", Fields: task.FieldRetentionAge, Settings: task.QueueSettings{RetentionAge: 160 * second}})
		end := func(n int, of task.NewTask) {
			c, cancel := &task.Enqueue{}, &task.Cancel{}
			for i := range n {
				if of.UniqueWindow > 0 {
					of.UniqueKey = fmt.Sprint(i)
				}
				c.Tasks = append(c.Tasks, of)
			}
			for _, item := range d.do(c)[0].Items {
				cancel.IDs = append(cancel.IDs, item.ID)
			}
			d.do(cancel)
		}
		end(1, task.NewTask{Queue: "a"}) // its alarm fires at 160 s
		d.clock += 8 * second
		end(1, task.NewTask{Queue: "a"}) // the same block, which now expires at 168 s
		d.clock += second
		end(maxTransitions+1, task.NewTask{Queue: "b", UniqueWindow: 155 * second}) // these windows end between those times
		if err := d.replicas[0].checkpoint(); err != nil {
			t.Fatal(err)
		}
		again := &direct{&group{clock: d.clock, entries: d.entries, replicas: []*replica{{disk: d.replicas[0].disk}}}, t}
		if err := again.replicas[0].restart(); err != nil {
			t.Fatal(err)
		}
		for range 2 { // the first Tick exhausts its budget
			for _, m := range []*direct{d, again} {
				m.clock = start + 200*second
				m.do(&task.Tick{})
			}
			h := d.queue("a").History
			if got := h.Next - h.First; got != x.left {
				t.Errorf("level %d: %d tasks are left in the history, want %d", x.level, got, x.left)
			}
			if x.left = 0; x.level >= task.LevelCorrected && d.machine().Hash() != again.machine().Hash() {
				t.Errorf("the restarted member differs:\n%s", differences(again.machine(), d.machine()))
			}
		}
	}
}

// TestLoadsDueCallbacksFromOlderVersion loads a state that an older version wrote but could not load: the refused callbacks of three
// batches are due for a retry.
func TestLoadsDueCallbacksFromOlderVersion(t *testing.T) {
	const refused, again = "AQduaWdodGx5gIDygYOJhQaAgPKBg4mFBoCA8oGDiYUGgICdjpojgIDygYOJhQYAAAAAAAAAAAAAAAAEDgADb3BzBnJlcG9ydAAAgJLmg4OJhQYACQKAgPKBg4mFBoCk2oWDiYUG",
		"AQduaWdodGx5gIDygYOJhQaAgPKBg4mFBoCA8oGDiYUGgICdjpojgIDygYOJhQYAAAAAAAAAAAAAAAACDgADb3BzBnJlcG9ydAAAgIDygYOJhQYACQGAgPKBg4mFBoCJ7IKDiYUG"
	d := newDirect(t)
	disk := d.replicas[0].disk
	put := func(k task.Kind, key, value string) {
		b, err := base64.StdEncoding.DecodeString(value)
		if err != nil {
			t.Fatal(err)
		}
		disk.records[k] = map[string][]byte{}
		disk.records[k][key] = b
	}
	put(task.KindMeta, "\x00", "AgOAkuaDg4mFBgECBAAAAAEAAA==")
	put(task.KindQueue, "\x00\x00\x00\x00\x00\x00\x00\x01", "AQIDb3BzAAAAAAAAAAAAAAAAAAAAAAAAAAEBAAA=")
	put(task.KindBatch, "\x00\x00\x00\x00\x00\x00\x00\x01", refused)
	for id, record := range map[string]string{"\x02": refused, "\x03": again} {
		b, err := base64.StdEncoding.DecodeString(record)
		if err != nil {
			t.Fatal(err)
		}
		disk.records[task.KindBatch]["\x00\x00\x00\x00\x00\x00\x00"+id] = b
	}
	if err := d.replicas[0].restart(); err != nil {
		t.Fatal(err)
	}
	d.clock += 2 * second
	d.do(&task.SetQueueMode{Queue: "ops"})
	if got := d.queue("ops").Live[task.Pending]; got != 3 {
		t.Errorf("%d callbacks were enqueued, want 3", got)
	}
}
