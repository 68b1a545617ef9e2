package message

import (
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// IDField selects the task, workflow or batch field of a message, according to kind.
func IDField[T any](kind task.GroupKind, ofTask, ofWorkflow, ofBatch *T) *T {
	switch kind {
	case task.WorkflowGroup:
		return ofWorkflow
	case task.BatchGroup:
		return ofBatch
	}
	return ofTask
}

// TickError explains why a tick created no task.
func TickError(schedule string, item task.Item) error {
	switch item.Code {
	case task.ScheduleOverlap, task.ScheduleFull:
		return &fault.Schedule{Name: schedule, Code: item.Code, ID: item.ID, Group: task.GroupKind(item.Other)}
	case task.Existing:
		return &fault.Schedule{Name: schedule, Code: task.UniqueTaken, ID: item.ID}
	case task.SchedulePaused, task.ScheduleEnded, task.TickRanEarly, task.TooManyWorkflows, task.TooManyBatches:
		return item.Code
	}
	return &fault.Task{ID: item.ID, Code: item.Code}
}

// ViewTick converts a ledger entry to its API message.
func ViewTick(schedule string, e *task.LedgerEntry) *pb.ScheduleTick {
	out := &pb.ScheduleTick{
		NominalAt: Timestamp(e.Nominal), Outcome: e.Outcome.String(), Origin: e.Origin.String(), LateSeconds: Seconds(e.Late),
	}
	if e.Task != 0 {
		*IDField(e.Group, &out.TaskId, &out.WorkflowId, &out.BatchId) = e.Task.String()
	}
	if e.Outcome == task.TickMissed {
		out.MissedTicks = e.Missed
		out.LastNominalAt = Timestamp(e.Last)
	}
	if e.Outcome == task.TickFired && e.Code == task.ScheduleOverlap {
		out.ReplacedRun = new(true)
		out.Message = "replaced a waiting run: its kind or payload was outdated"
	}
	if e.Outcome == task.TickSkipped {
		why := fault.Part(TickError(schedule, task.Item{ID: e.Task, Code: e.Code, Other: uint64(e.Group)}))
		out.Reason = why.GetReason()
		out.Message = why.GetMessage()
		if e.Code == task.ScheduleOverlap { // the tick already identifies the task and the schedule
			out.Message = e.Code.Error()
		}
	}
	return out
}
