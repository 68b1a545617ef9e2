package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestMayHaveForgotten checks that requests dropped by age or count are reported as possibly forgotten.
func TestMayHaveForgotten(t *testing.T) {
	d := newDirect(t)
	m := d.machine()
	m.TightenRequests(2)
	request := func(id string) {
		d.clock += hour
		d.do(&task.Request{ID: id, Command: &task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}}}})
	}
	request("a")
	if m.MayHaveForgotten("b", start) {
		t.Error("MayHaveForgotten is true below the count limit")
	}
	request("b")
	request("c")
	for _, x := range []struct {
		id    string
		since task.Time
		want  bool
	}{{"a", start + hour, true}, {"b", start, false}, {"d", start + 2*hour, true}, {"d", start + 2*hour + 1, false}} {
		if m.MayHaveForgotten(x.id, x.since) != x.want {
			t.Errorf("%s since %s: not %v", x.id, clock(x.since), x.want)
		}
	}
	d.clock += day
	d.do(&task.Tick{})
	if !m.MayHaveForgotten("b", start+hour) || m.MayHaveForgotten("d", d.clock-hour) {
		t.Error("after a day, MayHaveForgotten does not depend on the age alone")
	}
}
