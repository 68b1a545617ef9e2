package featurelevel

import (
	"slices"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// hasFailureHandler reports whether a request or a new task has a failure handler or a failure task.
func hasFailureHandler(request any) bool {
	switch r := request.(type) {
	case *rowlockv1.NewTask:
		return anyHandler(r)
	case *rowlockv1.EnqueueRequest:
		return anyHandler(r.GetTasks()...)
	case *rowlockv1.EnqueueGraphRequest:
		return anyHandler(r.GetTasks()...)
	case *rowlockv1.CreateBatchRequest:
		return anyHandler(r.GetOnSuccess(), r.GetOnDeath(), r.GetOnComplete())
	case *rowlockv1.PutScheduleRequest:
		return scheduleHasHandler(r) || scheduleHasHandler(r.GetSchedule())
	case *rowlockv1.SignalTaskRequest:
		return anyHandler(r.GetStart())
	case *rowlockv1.WriteJournalRequest:
		return slices.ContainsFunc(r.GetWrites(), func(w *rowlockv1.JournalWrite) bool { return anyHandler(w.GetChild()) })
	case *rowlockv1.ImportTasksRequest:
		return slices.ContainsFunc(r.GetTasks(), func(t *rowlockv1.Task) bool { return t.GetOnFailure() != nil || t.GetFailure() != nil })
	}
	return false
}

func anyHandler(tasks ...*rowlockv1.NewTask) bool {
	return slices.ContainsFunc(tasks, func(t *rowlockv1.NewTask) bool { return t.GetOnFailure() != nil })
}

func scheduleHasHandler(s interface {
	GetTask() *rowlockv1.NewTask
	GetWorkflow() *rowlockv1.ScheduledWorkflow
	GetBatch() *rowlockv1.ScheduledBatch
},
) bool {
	b := s.GetBatch()
	return anyHandler(s.GetTask(), b.GetOnSuccess(), b.GetOnDeath(), b.GetOnComplete()) || anyHandler(b.GetTasks()...) ||
		anyHandler(s.GetWorkflow().GetTasks()...)
}
