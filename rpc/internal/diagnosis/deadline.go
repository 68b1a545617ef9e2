package diagnosis

import (
	"cmp"

	"github.com/rowlock/rowlock/task"
)

// Deadline returns the time in which a schedule's next run must succeed.
//
// Invariant: it is the limit that scheduleExam.isLate applies to that run.
func Deadline(s *task.Schedule) task.Duration {
	if s.Policy.Deadline != 0 {
		return s.Policy.Deadline
	}
	x := scheduleExam{schedule: s}
	return s.Template.Delay + x.tickInterval(cmp.Or(s.Next, s.UpdatedAt)) + usualWait
}
