package task_test

import (
	"slices"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestRecordedStartsAddUp records two starts separately, as concurrent requests do. The leader that expires the session knows of neither.
func TestRecordedStartsAddUp(t *testing.T) {
	for level, want := range map[uint32][]task.State{
		9:  {task.Pending, task.Pending, task.Pending},
		10: {task.DeadLetter, task.DeadLetter, task.Pending},
	} {
		d := newDirect(t)
		d.do(&task.RaiseFeatureLevel{Level: level})
		d.enqueue(3, task.NewTask{Queue: "q", Kind: "a", MaxWorkerDeaths: 1})
		session := d.session("q")
		leased := d.do(&task.Lease{Session: session, Max: 3})[0].Leased
		for _, l := range []task.Leased{leased[1], leased[0]} {
			d.do(&task.RecordStarts{Session: session, Tokens: []uint64{l.Token}})
			d.reload()
		}
		d.do(&task.ExpireSessions{Term: 1, Sessions: []task.Expiry{{Session: session}}})
		var got []task.State
		for _, l := range leased {
			got = append(got, d.state(l.ID))
		}
		if !slices.Equal(got, want) {
			t.Errorf("level %d: got %v, want %v", level, got, want)
		}
	}
}
