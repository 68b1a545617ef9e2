package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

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
