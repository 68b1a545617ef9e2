package calendar

import (
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/cron"
)

// RewindStep returns the next step of the rewind in progress, with the first ticks of the schedules
// that it corrects. It returns nil if no rewind is in progress. A schedule that this member cannot
// evaluate keeps its next tick.
func RewindStep(read func(fn func(state task.View))) *task.StepRewindTime {
	var to task.Time
	var schedules []task.DueSchedule
	read(func(state task.View) { to, schedules = state.TimeRewind(fireBatch) })
	if to == 0 {
		return nil
	}
	step := &task.StepRewindTime{}
	for i := range schedules {
		s := &schedules[i]
		tick := task.FirstTick{Schedule: s.Name, Next: s.Nominal, Due: s.Due}
		if parsed, err := cron.Stored(&s.Spec); err == nil {
			tick.Next, tick.Due = parsed.Tick(s.Name, to)
		}
		step.Ticks = append(step.Ticks, tick)
	}
	return step
}
