package schedule

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// replacedBy returns the ticks whose outdated runs a new run has replaced, newest first. The run
// already exists, so an error just ends the search.
func replacedBy(ctx context.Context, c *cli.Connection, schedule, runID string) (replaced []*rowlockv1.ScheduleTick) {
	history, err := c.ScheduleAPI.ListScheduleHistory(ctx, &rowlockv1.ListScheduleHistoryRequest{Name: schedule, Limit: 1000})
	if err != nil {
		return nil
	}
	runs := slices.DeleteFunc(history.GetTicks(), func(t *rowlockv1.ScheduleTick) bool {
		return t.GetOutcome() != "fired" || t.GetOrigin() == "backfill"
	})
	own := slices.IndexFunc(runs, func(t *rowlockv1.ScheduleTick) bool {
		return cmp.Or(t.GetTaskId(), t.GetWorkflowId(), t.GetBatchId()) == runID
	})
	if own < 0 || !runs[own].GetReplacedRun() {
		return nil
	}
	var cancelledAt time.Time // the same for all runs that were replaced together
	for _, tick := range runs[own+1:] {
		resp, err := c.TaskAPI.GetTask(ctx, &rowlockv1.GetTaskRequest{Id: tick.GetTaskId(), OmitPayload: true})
		if err != nil || resp.GetTask().GetReason() != "superseded" {
			break
		}
		finishedAt := resp.GetTask().GetFinishedAt().AsTime()
		if finishedAt.Before(cancelledAt) {
			break
		}
		cancelledAt = finishedAt
		replaced = append(replaced, tick)
	}
	return replaced
}

// describeReplacedRun names a cancelled run, and the command that repeats it. A triggered run has
// no tick to backfill.
func describeReplacedRun(schedule string, tick *rowlockv1.ScheduleTick) string {
	at := tick.GetNominalAt().AsTime().Format(time.RFC3339)
	text := fmt.Sprintf("The outdated run of %s (task %s) was cancelled.", at, tick.GetTaskId())
	if tick.GetOrigin() == "trigger" {
		return text
	}
	return fmt.Sprintf("%s If no other run does its work, backfill it: rowlock schedule backfill %s --from %s --to %[3]s",
		text, advice.ShellWord(schedule), advice.ShellWord(at))
}
