package task_test

import (
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

func TestAcknowledgeScheduleRoundTrip(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		c := &task.AcknowledgeSchedule{Name: rapid.String().Draw(r, "name"), Through: rapid.Int64().Draw(r, "through")}
		_, got, err := task.ReadEntry(task.AppendCommand(task.AppendHeader(nil, task.Header{}), c))
		if err != nil || !reflect.DeepEqual(got, []task.Command{c}) {
			r.Fatalf("got %+v and %v, want %+v", got, err, c)
		}
	})
}

// TestScheduleNotesComeFromTheAuditNote also checks their limits: the length of the reason, and that the future cannot be acknowledged.
func TestScheduleNotesComeFromTheAuditNote(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	by := func(who string, c task.Command) task.Command {
		return &task.Audited{Note: task.AuditNote{Who: who, Reason: strings.Repeat("é", 200)}, Command: &task.Request{ID: who, Command: c}}
	}
	put := &task.PutSchedule{Name: "s", Template: task.NewTask{Queue: "q"}, Paused: true}
	d.do(by("ann", put), by("bob", &task.AcknowledgeSchedule{Name: "s", Through: 1 << 60}), by("cat", put))
	now, reason := d.view().Now(), strings.Repeat("é", task.MaxScheduleReason/2)
	want := task.ScheduleNotes{
		Pause: task.OperatorNote{At: now, By: "ann", Reason: reason}, Acknowledgement: task.OperatorNote{At: now, By: "bob", Reason: reason}, Through: now,
	}
	d.reload()
	same(t, "the notes", d.view().ScheduleNotes("s"), want)

	d.rewindTo(now - 3600*second)
	same(t, "the acknowledged time after a rewind", d.view().ScheduleNotes("s").Through, task.Time(0))
}
