package task_test

import "github.com/rowlock/rowlock/task"

// retimeLevel is the feature level that introduces RetimeSchedules.
const retimeLevel = 15

// retimeSchedules draws moves, usually of schedules' next ticks.
func (r random) retimeSchedules() task.Command {
	c := &task.RetimeSchedules{}
	for range r.number("moves", 1, 3) {
		move := task.TickMove{Schedule: some(r, "schedule", scheduleNames...), Revision: 1, From: start}
		if s := r.m.schedule(move.Schedule); s != nil && r.number("right tick", 0, 9) > 0 {
			move.Revision = s.Revision - some(r, "revisions behind", uint64(0), 0, 0, 1)
			move.From = s.Next
		}
		move.Next = move.From + some(r, "shift", second, -second, 5*second, hour, -hour, 0, 1, -move.From)
		move.Due = move.Next + some(r, "jitter", 0, second/2, -1)
		c.Moves = append(c.Moves, move)
	}
	return c
}

func (m *model) retimeSchedules(c *task.RetimeSchedules) task.Result {
	if m.level < retimeLevel {
		return task.Result{Code: task.Invalid}
	}
	return items(c.Moves, func(move task.TickMove) task.Item {
		s := m.schedule(move.Schedule)
		switch {
		case s == nil:
			return task.Item{Code: task.NoSuchSchedule}
		case move.Next <= 0 || move.Next%second != 0:
			return task.Item{Code: task.Invalid}
		case s.Next == 0 || s.Next != move.From || s.Revision != move.Revision:
			return task.Item{Code: task.WrongState}
		case move.Next <= move.From && move.Next <= m.now:
			return task.Item{Code: task.WrongState}
		}
		s.Next = move.Next
		s.Due = max(move.Due, move.Next)
		return task.Item{}
	})
}
