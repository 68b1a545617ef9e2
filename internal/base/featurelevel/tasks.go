package featurelevel

import (
	"slices"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// namesFormerKinds reports whether a request has a new task with former kinds, or is such a task.
func namesFormerKinds(request any) bool {
	switch r := request.(type) {
	case *rowlockv1.NewTask:
		return isRenamed(r)
	case *rowlockv1.EnqueueRequest:
		return anyRenamed(r.GetTasks()...)
	case *rowlockv1.EnqueueGraphRequest:
		return anyRenamed(r.GetTasks()...)
	case *rowlockv1.CreateBatchRequest:
		return anyRenamed(r.GetOnSuccess(), r.GetOnDeath(), r.GetOnComplete())
	case *rowlockv1.SignalTaskRequest:
		return isRenamed(r.GetStart())
	case *rowlockv1.WriteJournalRequest:
		return slices.ContainsFunc(r.GetWrites(), func(w *rowlockv1.JournalWrite) bool { return isRenamed(w.GetChild()) })
	case *rowlockv1.PutScheduleRequest:
		return schedulesRenamed(r) || schedulesRenamed(r.GetSchedule())
	}
	return false
}

// A schedule is a message with the templates of a schedule.
type schedule interface {
	GetTask() *rowlockv1.NewTask
	GetWorkflow() *rowlockv1.ScheduledWorkflow
	GetBatch() *rowlockv1.ScheduledBatch
}

func schedulesRenamed(s schedule) bool {
	batch := s.GetBatch()
	return anyRenamed(s.GetTask(), batch.GetOnSuccess(), batch.GetOnDeath(), batch.GetOnComplete()) ||
		anyRenamed(batch.GetTasks()...) ||
		anyRenamed(s.GetWorkflow().GetTasks()...)
}

func anyRenamed(tasks ...*rowlockv1.NewTask) bool { return slices.ContainsFunc(tasks, isRenamed) }

func isRenamed(t *rowlockv1.NewTask) bool { return len(t.GetFormerKinds()) > 0 }

// hasResultTypes reports whether a request has the types of a result that the servers would store.
func hasResultTypes(request any) bool {
	switch r := request.(type) {
	case *rowlockv1.CompleteRequest:
		return len(r.GetResultTypes()) > 0
	case *rowlockv1.ExchangeRequest:
		return slices.ContainsFunc(r.GetOutcomes(), func(o *rowlockv1.Outcome) bool { return len(o.GetResultTypes()) > 0 })
	case *rowlockv1.ImportTasksRequest:
		return slices.ContainsFunc(r.GetTasks(), hasTypedChild)
	}
	return false
}

func hasTypedChild(t *rowlockv1.Task) bool {
	return slices.ContainsFunc(t.GetJournal().GetEntries(), func(e *rowlockv1.JournalEntry) bool {
		return e.GetKind() == rowlockv1.JournalEntry_child && len(e.GetValueTypes()) > 0
	})
}

// hasErrorDetail reports whether a request has the detail of an attempt's error.
func hasErrorDetail(request any) bool {
	switch r := request.(type) {
	case *rowlockv1.FailRequest:
		return len(r.GetFailure().GetDetail()) > 0
	case *rowlockv1.ExchangeRequest:
		return slices.ContainsFunc(r.GetOutcomes(), func(o *rowlockv1.Outcome) bool { return len(o.GetFailed().GetDetail()) > 0 })
	case *rowlockv1.ImportTasksRequest:
		return slices.ContainsFunc(r.GetTasks(), func(t *rowlockv1.Task) bool {
			return slices.ContainsFunc(t.GetErrors(), hadDetail) || slices.ContainsFunc(t.GetStepErrors(), hadDetail)
		})
	}
	return false
}

func hadDetail(e *rowlockv1.TaskError) bool { return len(e.GetDetail()) > 0 || e.GetDetailDropped() }

// taskOption is Required for the fields of tasks and outcomes.
func taskOption(request any) (level uint32, option string) {
	switch {
	case namesFormerKinds(request):
		return protocol.LevelFormerKinds, "former_kinds"
	case hasResultTypes(request):
		return protocol.LevelResultTypes, "result_types"
	case hasErrorDetail(request):
		return protocol.LevelEncryptedErrors, "the detail of an error"
	}
	return 0, ""
}
