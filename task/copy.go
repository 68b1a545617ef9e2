package task

import (
	"slices"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// A finished task cannot change, so a retry enqueues a copy of it. The copy must do the same work.
// Besides the payload and the options, it therefore gets the Inputs of its original: the tick of
// the schedule, and the outcomes of the parents.
//
// The retry guard has already judged the parents, so they are only inputs. The copy has an edge
// without a condition to each, which keeps the outcome for its lease (dependency_parent.go), and it
// waits for none of them. Like a backfilled task, a copy never holds back a tick.

// Inputs is what the original of a copy receives with its lease, apart from its payload.
type Inputs struct {
	Schedule    string // empty if no schedule created the original
	NominalTime Time   // of the schedule's tick
	// WholeRun means that the original was the whole run of its tick, and not a part of a workflow or
	// batch. The copy is then recorded as another run of that tick.
	WholeRun bool
	// Parents has the outcome of each parent, which counts only if the parent is no longer live.
	Parents []ParentOutcome
}

// Size returns the bytes of the variable fields of in, which may be nil.
func (in *Inputs) Size() int {
	if in == nil {
		return 0
	}
	size := len(in.Schedule)
	for i := range in.Parents {
		size += edgeFootprint + len(in.Parents[i].Ref) + len(in.Parents[i].Result)
	}
	return size
}

// resolveInputs is resolveParents for a copy.
func (m *Machine) resolveInputs(task *NewTask) (resolved resolvedParents, code Code) {
	hasDependencies := len(task.DependsOn) > 0 || len(task.Edges) > 0
	if m.level < levelCopiedInputs || task.RetryOf == 0 || hasDependencies || !task.Inputs.isValid(m) {
		return resolved, Invalid
	}

	for _, parent := range task.Inputs.Parents {
		if !resolved.hasEdgeTo(parent.ID) {
			resolved.parents = append(resolved.parents, Edge{Parent: parent.ID, When: OnAny})
		}
	}
	return resolved, OK
}

// isValid reports whether the inputs can be stored.
func (in *Inputs) isValid(m *Machine) bool {
	isInvalid := func(parent ParentOutcome) bool {
		isAssigned := parent.ID != 0 && parent.ID < m.nextID
		hasValidResult := len(parent.Result) == 0 || (!parent.Omitted && len(parent.Result) <= maxPayload)
		return !isAssigned || !OnAny.MetBy(parent.State) || !hasValidResult
	}
	return isNominalTime(in.NominalTime) && !slices.ContainsFunc(in.Parents, isInvalid)
}

// outcomeOf returns the outcome of a parent, or false if in is nil or lacks the parent.
func (in *Inputs) outcomeOf(id ID) (ParentOutcome, bool) {
	if in == nil {
		return ParentOutcome{}, false
	}
	for _, outcome := range in.Parents {
		if outcome.ID == id {
			return outcome, true
		}
	}
	return ParentOutcome{}, false
}

// tick returns the tick of a copy, which is zero if its original had none.
func (in *Inputs) tick() tickRef {
	if in.Schedule == "" {
		return tickRef{}
	}
	return tickRef{schedule: in.Schedule, nominal: in.NominalTime, backfill: true}
}

func (in *Inputs) append(b []byte) []byte {
	b = wire.AppendBytes(b, in.Schedule)
	b = wire.AppendInt(b, in.NominalTime)
	b = wire.AppendBool(b, in.WholeRun)
	b = wire.AppendUint(b, uint64(len(in.Parents)))
	for i := range in.Parents {
		b = in.Parents[i].append(b)
	}
	return b
}

// inputs decodes the output of Inputs.append.
func (r *reader) inputs() *Inputs {
	in := &Inputs{
		Schedule:    r.Text(),
		NominalTime: r.Int(),
		WholeRun:    r.Bool(),
	}
	for range r.Count() {
		var parent ParentOutcome
		parent.read(r)
		in.Parents = append(in.Parents, parent)
	}
	return in
}
