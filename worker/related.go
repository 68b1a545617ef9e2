package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Related describes the schedule, parents and batch of a task, and the dead letter that a failure
// task reports.
type Related struct {
	// Schedule is the schedule that enqueued the task, and NominalAt is the nominal time of the
	// tick. Both are zero for other tasks.
	Schedule  string
	NominalAt time.Time
	// Parents are the tasks that this one depends on, in the order of its dependencies, with their
	// results.
	Parents []Parent
	// BatchID is the task's batch. The handler can add tasks with client.InBatch and its own
	// context, even after the batch is closed.
	BatchID string
	// CallbackOf is the batch that enqueued this callback task, and Callback is on_success,
	// on_death or on_complete.
	CallbackOf string
	Callback   string
	// Failure is nil unless the task is a failure task; see HandleFailure.
	Failure *client.FailedTask
}

func relatedOf(p *rowlockv1.Related) Related {
	r := Related{
		Schedule: p.GetSchedule(), Parents: parentsOf(p.GetParents()),
		BatchID: p.GetBatchId(), CallbackOf: p.GetCallbackOf(), Callback: p.GetCallback(),
	}
	if f := p.GetFailure(); f != nil {
		r.Failure = &client.FailedTask{TaskID: f.GetTaskId(), Kind: f.GetKind(), Queue: f.GetQueue(), Reason: f.GetReason(), Error: f.GetError()}
	}
	if at := p.GetNominalAt(); at != nil {
		r.NominalAt = at.AsTime()
	}
	return r
}

// Parent is a dependency of the running task, as of the time when the task was leased.
type Parent struct {
	ID  string `json:"task_id"`
	Ref string `json:"ref,omitempty"` // its name in the graph
	// State is completed, cancelled or dead_letter, or "" if the parent was deleted. A manually
	// retried task does not wait for its parents, so it may see any state.
	State  client.State `json:"state"`
	Result []byte       `json:"result,omitempty"`
	// ResultOmitted reports that the parent has a result that did not fit in the lease, and that
	// the worker could not fetch from the history. Result is then empty, and Decode fails.
	ResultOmitted bool `json:"result_omitted,omitempty"`
}

// ResultDropped reports whether the parent's result was too large or could not be encoded. Result is
// then only a notice, and Decode fails.
func (p Parent) ResultDropped() bool { return largevalue.IsDropped(p.Result) }

// Decode decodes the parent's result as client.TaskInfo.DecodeResult does. It returns a Permanent
// error if the result is omitted or dropped.
func (p Parent) Decode(result any) error {
	if p.ResultOmitted {
		return Permanent(fmt.Errorf("the result of task %s did not fit in the lease and could not be fetched: "+
			"the task has left the history, or the worker's token lacks the reader role on its queue", p.ID))
	}
	if p.ResultDropped() {
		return Permanent(fmt.Errorf("the result of task %s was dropped, because it was too large or could not be encoded", p.ID))
	}
	if raw, ok := result.(*client.Bytes); ok && len(p.Result) == 0 && p.State == client.Completed {
		*raw = nil
		return nil
	}
	return (&client.TaskInfo{Result: p.Result}).DecodeResult(result)
}

// Parent returns the parent with the given graph name or task ID.
func (t *RawTask) Parent(ref string) (Parent, bool) {
	for _, p := range t.Parents {
		if p.Ref == ref || p.ID == ref {
			return p, true
		}
	}
	return Parent{}, false
}

// fetchParents is a Middleware that reads the results that the lease omits from the history, as
// they are stored. A result that is gone or forbidden stays omitted, because the handler may not
// need it.
func (w *Worker) fetchParents(next HandlerFunc) HandlerFunc {
	return func(ctx context.Context, t *RawTask) error {
		var missing []string
		var cause error
		for i := range t.Parents {
			p := &t.Parents[i]
			if !p.ResultOmitted {
				continue
			}
			result, err := w.journals.Result(ctx, p.ID)
			switch {
			case errors.Is(err, client.ErrNotFound), errors.Is(err, client.ErrDenied):
				missing = append(missing, p.ID)
				cause = err
			case err != nil:
				return fmt.Errorf("fetching the result of task %s, on which it depends: %w", p.ID, err)
			default:
				p.Result = result
				p.ResultOmitted = len(result) == 0
			}
		}
		if missing != nil {
			t.Logger().Warn("the results of some parents did not fit in the lease and could not be fetched", "parents", missing, "error", cause)
		}
		return next(ctx, t)
	}
}

func parentsOf(list []*rowlockv1.ParentOutcome) []Parent {
	var out []Parent
	for _, p := range list {
		state := client.State("")
		if p.GetState() != rowlockv1.Task_unspecified {
			state = client.State(p.GetState().String())
		}
		out = append(out, Parent{ID: p.GetTaskId(), Ref: p.GetRef(), State: state, Result: p.GetResult(), ResultOmitted: p.GetResultOmitted()})
	}
	return out
}
