package logarchive

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/task"
)

// TestLinkFollowsTimeRewind checks that an archive does not claim to cover the time that a rewind has undone.
func TestLinkFollowsTimeRewind(t *testing.T) {
	var l Link
	for _, x := range []struct {
		command  task.Command
		at, want task.Time
	}{{&task.Tick{}, 900, 900}, {&task.Tick{}, 0, 900}, {&task.StepRewindTime{}, 100, 100}, {&task.Tick{}, 101, 101}} {
		l.advance(Entry{Type: raft.LogCommand, Data: task.AppendCommand(task.AppendHeader(nil, task.Header{Time: x.at}), x.command)})
		if l.StateTime != x.want {
			t.Errorf("after a %T at %d, the state time is %d, want %d", x.command, x.at, l.StateTime, x.want)
		}
	}
}

// TestSpanReportsTimeRewind checks that later archives carry the rewind to the end of the span, where Spans reads it.
func TestSpanReportsTimeRewind(t *testing.T) {
	s := newTestBucket(t)
	b, err := NewBatch(s.full("c", archive.Timeline0, 10), archive.Options{})
	if err != nil {
		t.Fatal(err)
	}
	data := task.AppendCommand(task.AppendHeader(nil, task.Header{Time: at(5).UnixMicro()}), &task.StepRewindTime{})
	if err := b.Add(Entry{Index: 11, Term: 1, Type: raft.LogCommand, Data: data}); err != nil {
		t.Fatal(err)
	}
	o, err := (&Shipper{To: s}).Put(t.Context(), b, archive.Manifest{ClusterID: "c", Timeline: archive.Timeline0})
	if err != nil {
		t.Fatal(err)
	}
	s.log(LinkOf(o.Manifest), 20, 1, "")
	if spans, err := Spans(t.Context(), s, "c", archive.Keys{}); err != nil || len(spans) != 1 || spans[0].Rewound != 11 {
		t.Errorf("got %+v and %v, want one span with a rewind at entry 11", spans, err)
	}
}
