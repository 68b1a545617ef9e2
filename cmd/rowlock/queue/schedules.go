package queue

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxNamedSchedules keeps a prompt to a few lines if each customer has a schedule.
const maxNamedSchedules = 10

// schedulesOf returns the names of the schedules that use a queue. They only inform a prompt, so an
// error just ends the search.
func schedulesOf(ctx context.Context, c *cli.Connection, queue string) (names []string) {
	req := &rowlockv1.ListSchedulesRequest{Limit: 1000}
	for {
		page, err := c.ScheduleAPI.ListSchedules(ctx, req)
		for _, s := range page.GetSchedules() {
			if usesQueue(s, queue) {
				names = append(names, s.GetName())
			}
		}
		if err != nil || page.GetNextCursor() == "" {
			return names
		}
		req.Cursor = page.GetNextCursor()
	}
}

func usesQueue(s *rowlockv1.Schedule, queue string) bool {
	batch := s.GetBatch()
	tasks := []*rowlockv1.NewTask{s.GetTask(), batch.GetOnSuccess(), batch.GetOnDeath(), batch.GetOnComplete()}
	tasks = slices.Concat(tasks, s.GetWorkflow().GetTasks(), batch.GetTasks())
	return slices.ContainsFunc(tasks, func(t *rowlockv1.NewTask) bool {
		return t.GetQueue() == queue || t.GetOnFailure().GetQueue() == queue
	})
}

// describeSchedules returns the clause of a prompt that names a queue's schedules, or "" if there
// are none.
func describeSchedules(names []string) string {
	if len(names) == 0 {
		return ""
	}
	list := strings.Join(names[:min(len(names), maxNamedSchedules)], ", ")
	if len(names) > maxNamedSchedules {
		list += ", …"
	}
	return fmt.Sprintf(", although it is used by %s (%s)", render.Count(len(names), "schedule"), list)
}
