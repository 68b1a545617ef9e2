package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/internal/base/view"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxImportBytes limits the size of the tasks in one import request. The servers accept 4 MiB.
const maxImportBytes = 3 << 20

// Imported is the outcome of importing one task.
type Imported struct {
	ID string `json:"id"`
	// NewID is the task's new ID, if its original ID belongs to a different task.
	NewID string `json:"new_id,omitempty"`
	// State is the state of the imported task, or of the task that conflicts with it.
	State State `json:"state,omitempty"`
	// HolderID is the task that holds its unique key.
	HolderID string `json:"holder_id,omitempty"`
	// Warning is set if the task is a dead letter that is older than its queue's
	// DeadLetterRetention, which will delete it.
	Warning string `json:"warning,omitempty"`
	Err     error  `json:"-" api:"-"`
}

func (i *Imported) complete(r *rowlockv1.ImportResult) { i.Err = fromPart(r.GetError(), i.HolderID) }

// ImportOption configures an import.
type ImportOption func(*rowlockv1.ImportTasksRequest)

// ReplaceExisting lets an imported task replace a live task with the same ID, unless that task is
// running or has dependents. By default, the imported task is refused with ErrConflict.
func ReplaceExisting() ImportOption {
	return func(r *rowlockv1.ImportTasksRequest) { r.OnConflict = rowlockv1.ImportTasksRequest_replace }
}

// RerunFinished imports completed and cancelled tasks as pending tasks. By default, they are
// refused with ErrState.
func RerunFinished() ImportOption {
	return func(r *rowlockv1.ImportTasksRequest) { r.Rerun = true }
}

// DryRun checks each task independently and reports the results without importing.
func DryRun() ImportOption {
	return func(r *rowlockv1.ImportTasksRequest) { r.DryRun = true }
}

// Families tracks parent tasks across the requests of an import, to distinguish them from unrelated
// tasks with the same IDs. Use it if you send ImportTasks requests yourself; Import does this
// automatically.
type Families struct {
	parents map[string]*timestamppb.Timestamp // each parent's enqueue time; nil until it has been sent
}

// Expect must be called for each task in the import, before the first request.
func (f *Families) Expect(t *rowlockv1.Task) {
	if f.parents == nil {
		f.parents = map[string]*timestamppb.Timestamp{}
	}
	for _, id := range referencedIDs(t) {
		f.parents[id] = nil
	}
}

// Complete must be called for each request, in order.
func (f *Families) Complete(r *rowlockv1.ImportTasksRequest) {
	seen := map[string]bool{}
	for _, t := range r.GetTasks() {
		for _, id := range referencedIDs(t) {
			if at := f.parents[id]; at != nil && !seen[id] {
				seen[id] = true
				r.Parents = append(r.Parents, &rowlockv1.ImportTasksRequest_Parent{Id: id, EnqueuedAt: at})
			}
		}
	}
	for _, t := range r.GetTasks() {
		if _, expected := f.parents[t.GetId()]; expected {
			f.parents[t.GetId()] = t.GetEnqueuedAt()
		}
	}
}

// referencedIDs returns the IDs of the tasks that t refers to.
func referencedIDs(t *rowlockv1.Task) []string {
	ids := slices.Clone(t.GetDependsOn())
	for _, d := range t.GetDependencies() {
		ids = append(ids, d.GetTaskId())
	}
	if t.GetRetryOf() != "" {
		ids = append(ids, t.GetRetryOf())
	}
	if t.GetPredecessor() != "" {
		ids = append(ids, t.GetPredecessor())
	}
	if t.GetSpawnedBy() != "" {
		ids = append(ids, t.GetSpawnedBy())
	}
	return ids
}

// Import restores tasks under their original IDs. The tasks come from Get or List and must include
// their payloads. Pass parents before or together with their children. If a task has fewer Steps
// than StepCount, complete them with Client.Steps, or it is refused.
//
// A task that is live or in the history is refused, so an import is safe to repeat. A task from
// another cluster whose ID belongs to a different task gets a new ID. Import returns one Imported
// per task, in order, and a PartialError if any was refused. It logs each distinct Warning to
// [Config].Logger.
func (c *Client) Import(ctx context.Context, tasks []*TaskInfo, options ...ImportOption) ([]Imported, error) {
	out := make([]Imported, 0, len(tasks))
	partial := PartialError{Total: len(tasks)}
	warned := map[string]bool{}
	var families Families
	for _, t := range tasks {
		related := &rowlockv1.Task{DependsOn: t.DependsOn, RetryOf: t.RetryOf, SpawnedBy: t.SpawnedBy, Predecessor: &t.Predecessor}
		view.Copy(rules, &related.Dependencies, t.Dependencies)
		families.Expect(related)
	}
	for part := 0; len(tasks) > 0; part++ {
		req := &rowlockv1.ImportTasksRequest{RequestId: requestPart(ctx, part)}
		for _, option := range options {
			option(req)
		}
		size := 0
		for _, t := range tasks {
			p := t.proto()
			size += proto.Size(p) + 8
			if len(req.Tasks) == maxTasksPerChange || (len(req.Tasks) > 0 && size > maxImportBytes) {
				break
			}
			req.Tasks = append(req.Tasks, p)
		}
		families.Complete(req)
		resp, err := c.tasks.ImportTasks(ctx, req)
		if err != nil {
			return out, err
		}
		if len(resp.GetResults()) != len(req.GetTasks()) {
			return out, unknown(fmt.Errorf("%d results for %d tasks", len(resp.GetResults()), len(req.GetTasks())))
		}
		for _, r := range resp.GetResults() {
			it := *convert[Imported](r)
			if it.Err != nil {
				partial.add(it.Err)
			}
			if it.Warning != "" && !warned[it.Warning] {
				warned[it.Warning] = true
				c.warnings.WarnContext(ctx, "imported tasks will not be kept", "reason", it.Warning)
			}
			out = append(out, it)
		}
		tasks = tasks[len(req.GetTasks()):]
	}
	return out, partial.orNil()
}

// proto converts the task to the API's form, without the fields that an import ignores.
func (t *TaskInfo) proto() *rowlockv1.Task {
	p := convert[rowlockv1.Task](t)
	p.Journal = t.journalProto()
	for i, e := range p.GetErrors() {
		e.Detail = t.Errors[i].detailBytes()
	}
	p.HeartbeatAt = nil
	p.NominalAt = nil
	p.Progress = nil
	p.Result = nil
	p.Interruptions = nil
	p.WaitingFor = nil
	p.Redacted = nil
	p.WorkerId = ""
	p.Fingerprint = ""
	p.Schedule = ""
	p.WorkflowId = ""
	p.Ref = ""
	p.BatchId = ""
	p.CallbackOf = ""
	p.Callback = ""
	p.Token = 0
	p.Unreceived = 0
	p.RunningStep = nil
	p.FailingStep = nil
	p.StepRetryAt = nil
	p.MissedSteps = nil
	return p
}

// stampOf converts a time to a protobuf timestamp. It returns nil for the zero time.
func stampOf(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}
