package queues

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/task"
)

// maxNamedSchedules keeps a warning to a few lines if each customer has a schedule.
const maxNamedSchedules = 10

// deleteWarning names the schedules that use a queue, or returns nil. The deletion is already
// committed, so it reads this member's state without confirming its leadership.
func (s *Service) deleteWarning(ctx context.Context, queue string) *string {
	names := s.schedulesOf(ctx, queue)
	if len(names) == 0 {
		return nil
	}
	list := strings.Join(names[:min(len(names), maxNamedSchedules)], ", ")
	if more := len(names) - maxNamedSchedules; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return new(fmt.Sprintf("the queue is used by %s (%s), whose next task creates it again without its settings: "+
		"run 'rowlock schedule delete NAME' or 'rowlock schedule set NAME QUEUE'", diagnosis.CountOf(len(names), "schedule"), list))
}

// schedulesOf returns the names of the schedules that use a queue and that the caller may see. It
// reads pages, because a read blocks Apply.
func (s *Service) schedulesOf(ctx context.Context, queue string) (names []string) {
	after := ""
	for ctx.Err() == nil {
		var page []task.Schedule
		s.node.Inspect(func(state task.View) { page = state.Schedules("", after, diagnosis.ExaminedAtOnce) })
		if len(page) == 0 {
			break
		}
		for i := range page {
			schedule := &page[i]
			queues := schedule.Queues()
			uses := slices.Contains(queues, queue) || slices.Contains(schedule.FailureQueues(), queue)
			if uses && permit.From(ctx).Covers(queues...) {
				names = append(names, schedule.Name)
			}
			after = schedule.Name
		}
	}
	return names
}
