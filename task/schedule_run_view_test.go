package task_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func TestOpenRunsInPages(t *testing.T) {
	const every = 60 * second
	d := newDirect(t)
	next := d.clock + every
	var ticks []task.ScheduleTick
	for i := range 25 {
		name := fmt.Sprint("s", i)
		d.do(&task.PutSchedule{
			Name: name, Spec: task.ScheduleSpec{Expression: "@every 60s"}, Policy: task.SchedulePolicy{Grace: every},
			Template: task.NewTask{Queue: "q", Kind: "a"}, Next: next, Due: next,
		})
		s, _ := d.view().Schedule(name)
		ticks = append(ticks, task.ScheduleTick{Schedule: name, Revision: s.Revision, Nominal: next, Next: next + every, Due: next + every})
	}
	d.clock = next
	d.do(&task.FireSchedules{Ticks: ticks})

	var sizes []int
	seen := map[task.ID]bool{}
	for from, more := "", true; more; more = from != "" {
		var page []task.Run
		page, from = d.view().OpenRuns(from, 10)
		sizes = append(sizes, len(page))
		for _, run := range page {
			seen[run.ID] = true
		}
	}
	same(t, "the sizes of the pages", sizes, []int{10, 10, 5})
	same(t, "distinct runs", len(seen), 25)
}
