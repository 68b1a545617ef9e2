package task

import "github.com/rowlock/rowlock/task/internal/wire"

// This file declares the types that describe a dependency between two tasks (dependency.go), and
// their encodings. A task that depends on another is its child, and the other is its parent:
//
//   - An Edge names the parent, and the outcome of the parent that lets the child run.
//   - ParentFailure says what happens to the child if the parent fails instead of completing.
//   - ParentOutcome says how a parent has ended. The child's handler receives it.

// EdgeWhen is the outcome of a parent that lets its child run.
type EdgeWhen uint8

// The kinds of edges. Their numbers are part of the on-disk formats.
const (
	// OnSuccess lets the child run when the parent has completed.
	OnSuccess EdgeWhen = iota
	// OnFailure lets the child run when the parent is dead-lettered, cancelled or deleted. If the
	// parent completes, the child is cancelled.
	OnFailure
	// OnAny lets the child run when the parent has ended, with any outcome.
	OnAny

	edgeWhenCount
)

var edgeWhenNames = [edgeWhenCount]string{"success", "failure", "any"}

// String returns the name that users see.
func (w EdgeWhen) String() string {
	if w < edgeWhenCount {
		return edgeWhenNames[w]
	}
	return "invalid"
}

// possible reports whether a parent that has ended satisfies the condition, so that its child can
// run. completed says whether that parent has completed successfully.
func (w EdgeWhen) possible(completed bool) bool {
	if w == OnAny {
		return true
	}
	needsCompletion := w == OnSuccess
	return completed == needsCompletion
}

// Edge is a dependency of a task on another.
type Edge struct {
	Parent ID
	// Member identifies the parent by its position, starting at 1, in a graph: a set of tasks that
	// are submitted together. It replaces Parent, because those tasks have no IDs yet. It is 0 if
	// Parent is set.
	Member uint32
	When   EdgeWhen
}

// ParentFailure determines what happens to a task whose parent can no longer complete.
type ParentFailure uint8

// The policies. Their numbers are part of the on-disk formats.
const (
	// ParentFailureDeadLetter makes the task a dead letter.
	ParentFailureDeadLetter ParentFailure = iota
	// ParentFailureCancel cancels the task, except for a workflow's step whose parent is a dead
	// letter; see workflow_retry.go.
	ParentFailureCancel

	parentFailureCount
)

var parentFailureNames = [parentFailureCount]string{"dead_letter", "cancel"}

// String returns the name that users see.
func (p ParentFailure) String() string {
	if p < parentFailureCount {
		return parentFailureNames[p]
	}
	return "invalid"
}

// ParentOutcome is the final or current state of a task's parent. State is None if the parent was
// deleted.
type ParentOutcome struct {
	ID     ID
	Ref    string // its name in its workflow
	State  State
	Result []byte
	// TypesLen is the size of the types at the end of Result. It requires levelResultTypes.
	TypesLen uint32
	// Omitted means that the result was left out, because the parents' results together are too
	// large, or because a copy's parent has left the history.
	Omitted bool
	// ResultOnDisk means that Result is nil and must be read from the state file. It is never part
	// of a command.
	ResultOnDisk bool
}

func (o *ParentOutcome) append(b []byte) []byte {
	b = wire.AppendUint(b, uint64(o.ID))
	b = append(b, byte(o.State))
	b = wire.AppendBytes(b, o.Ref)
	b = wire.AppendBytes(b, o.Result)
	return wire.AppendBool(b, o.Omitted)
}

func (o *ParentOutcome) read(r *reader) {
	o.ID = ID(r.Uint())
	o.State = State(r.ByteMax(byte(stateCount - 1)))
	o.Ref = r.Text()
	o.Result = r.Bytes()
	o.Omitted = r.Bool()
}

func appendEdges(b []byte, edges []Edge) []byte {
	b = wire.AppendUint(b, uint64(len(edges)))
	for _, edge := range edges {
		b = wire.AppendUint(b, uint64(edge.Parent))
		b = wire.AppendUint(b, uint64(edge.Member))
		b = append(b, byte(edge.When))
	}
	return b
}

// edges decodes the output of appendEdges.
func (r *reader) edges() []Edge {
	count := r.Count()
	if count == 0 {
		return nil
	}

	edges := make([]Edge, count)
	for i := range edges {
		edges[i] = Edge{
			Parent: ID(r.Uint()),
			Member: r.Uint32(),
			When:   EdgeWhen(r.ByteMax(byte(edgeWhenCount - 1))),
		}
	}
	return edges
}

// usesGraph reports whether t sets any of the fields that appendGraph encodes.
func (t *NewTask) usesGraph() bool {
	return len(t.Edges) > 0 || len(t.Ended) > 0 || t.OnParentFailure != 0 || t.Ref != ""
}

// appendGraph encodes the fields for workflows and conditional dependencies.
func (t *NewTask) appendGraph(b []byte) []byte {
	b = wire.AppendBytes(b, t.Ref)
	b = append(b, byte(t.OnParentFailure))
	b = appendEdges(b, t.Edges)
	b = wire.AppendUint(b, uint64(len(t.Ended)))
	for i := range t.Ended {
		b = t.Ended[i].append(b)
	}
	return b
}

// readGraph decodes the output of appendGraph.
func (t *NewTask) readGraph(r *reader) {
	t.Ref = r.Text()
	t.OnParentFailure = ParentFailure(r.ByteMax(byte(parentFailureCount - 1)))
	t.Edges = r.edges()
	if n := r.Count(); n > 0 {
		t.Ended = make([]ParentOutcome, n)
		for i := range t.Ended {
			t.Ended[i].read(r)
		}
	}
}
