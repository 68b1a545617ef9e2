package schedules

import (
	"context"
	"fmt"
	"strings"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// These warnings name what a change leaves running. The change may already be committed, so they
// read this member's state without confirming its leadership, and a failure to read only omits the
// warning.

// putWarnings returns the warnings about a schedule's earlier runs, and about a limit that stops it.
// It gives the same result before and after cmd is applied.
func (s *Service) putWarnings(ctx context.Context, cmd *task.PutSchedule) (warnings []string) {
	_ = s.withSchedule(ctx, cmd.Name, true, func(v *raftfsm.View, schedule *task.Schedule) {
		if !v.HasSchedule(cmd) {
			schedule.Spec = cmd.Spec
			schedule.Policy = cmd.Policy
			schedule.Template = cmd.Template
			schedule.Group = cmd.Group
			schedule.Paused = schedule.Paused || cmd.Paused
			schedule.UpdatedAt = v.Now()
		}
		warnings = s.newExaminer(ctx, v).Leftovers(schedule)

		switch runs, ended := v.ProgressAfter(cmd); ended {
		case task.EndedByRuns:
			warnings = append(warnings, fmt.Sprintf(
				"it runs nothing, because it has had %s and max_runs is %d: raise max_runs, or resume it to count from zero",
				diagnosis.CountOf(runs, "run"), cmd.Policy.MaxRuns))
		case task.EndedByFailures:
			warnings = append(warnings, "it runs nothing, because it has reached max_failures: correct or resume it")
		case task.NotEnded:
		}
	})
	return warnings
}

// earlierPause describes the pause that a schedule has before a request pauses it, or returns "".
// Unlike the other reads, it confirms the leadership, because a new leader may not have applied
// that pause yet.
func (s *Service) earlierPause(ctx context.Context, name string) (text string) {
	_ = s.withSchedule(ctx, name, false, func(v *raftfsm.View, schedule *task.Schedule) {
		if !schedule.Paused {
			return
		}
		text = "it was already paused"
		if reason := v.ScheduleNotes(name).Pause.Reason; reason != "" {
			text += fmt.Sprintf(", with the reason %q", reason)
		}
	})
	return text
}

// pauseWarning names the earlier pause, and a run that keeps retrying although its schedule is
// paused. It returns nil if there is neither.
func (s *Service) pauseWarning(ctx context.Context, name, earlier string) *string {
	var warnings []string
	if earlier != "" && !node.Replayed(ctx) { // A retry finds its own pause.
		warnings = append(warnings, earlier)
	}
	_ = s.withSchedule(ctx, name, true, func(v *raftfsm.View, schedule *task.Schedule) {
		if text := s.newExaminer(ctx, v).PauseWarning(schedule); text != "" {
			warnings = append(warnings, text)
		}
	})
	if len(warnings) == 0 {
		return nil
	}
	return new(strings.Join(warnings, "; "))
}
