package task_test

import (
	"slices"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestReleasedReservationIsAnnounced checks that when a session drains or ends, its reserved tasks are announced and other sessions can
// lease them.
func TestReleasedReservationIsAnnounced(t *testing.T) {
	for name, c := range map[string]task.Command{
		"closed": &task.CloseSession{Session: 1}, "expired": &task.ExpireSessions{Term: 1, Sessions: []task.Expiry{{Session: 1}}},
		"drained": &task.DrainSession{Session: 1},
	} {
		t.Run(name, func(t *testing.T) {
			atLevels(t, func(d *direct, right bool) {
				t := d.t
				d.session("q")
				other := d.session("q")
				first := d.add(task.NewTask{Queue: "q", StickyKey: "user"})
				d.do(&task.Lease{Session: 1, Max: 1})
				d.end(first, task.OutcomeComplete, 0)
				d.add(task.NewTask{Queue: "q", StickyKey: "user"})
				same(t, "leased by another while it is reserved", len(d.do(&task.Lease{Session: other, Max: 1})[0].Leased), 0)

				_, entry := d.encode([]task.Command{c})
				_, effects, err := d.replicas[0].apply(1, entry)
				if err != nil {
					t.Fatal(err)
				}
				same(t, "announced", slices.Contains(effects.Ready, "q"), right)
				free := right || name != "drained"
				same(t, "leased by another", len(d.do(&task.Lease{Session: other, Max: 1})[0].Leased), b2i(free))
			})
		})
	}
}
