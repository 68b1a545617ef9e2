package message

import (
	"slices"

	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file validates and converts the dependencies of a new task: the parent tasks that must
// finish before it runs. A request can list parents in two fields:
//
//   - depends_on has the IDs of existing tasks that must succeed.
//   - dependencies has a condition for each parent: success, failure or any outcome. Each entry
//     becomes a task.Edge.
//
// The tasks of a graph (graph.go) are enqueued together and have no IDs yet. They name each other
// by ref, a name that the client chooses. The edge then holds the parent's position in the graph
// (Member) instead of its ID (Parent).

// setDependencies validates and converts a task's dependencies. For a task in a graph, refs
// maps each ref to its task's position, starting at 1. Otherwise refs is nil.
func setDependencies(out *task.NewTask, t *pb.NewTask, refs map[string]uint32) (err error) {
	out.DependsOn, err = TaskIDs("", "depends_on", t.GetDependsOn(), MaxParents)
	if err != nil {
		return err
	}
	if n := len(t.GetDependsOn()) + len(t.GetDependencies()); n > MaxParents {
		return fault.Invalid("dependencies and depends_on have %d tasks, but may have at most %d: use a batch to wait for more",
			n, MaxParents)
	}

	switch t.GetOnParentFailure() {
	case pb.ParentFailure_parent_failure_default, pb.ParentFailure_dead_letter:
		// This is the zero value of out.OnParentFailure.
	case pb.ParentFailure_cancel:
		out.OnParentFailure = task.ParentFailureCancel
	default:
		return fault.Invalid("on_parent_failure %d is unknown: dead_letter or cancel",
			int32(t.GetOnParentFailure()))
	}

	if t.GetRef() != "" && refs == nil {
		return fault.Invalid("ref is only allowed in a graph: omit it, or use EnqueueGraph")
	}
	out.Ref = t.GetRef()

	for i, d := range t.GetDependencies() {
		e, err := parseDependency(i, d, refs)
		if err != nil {
			return err
		}
		if hasParent(out, e) {
			return fault.Invalid("dependencies[%d] lists %s a second time",
				i, d.GetTaskId()+d.GetRef())
		}
		out.Edges = append(out.Edges, e)
	}
	return nil
}

// parseDependency validates and converts the i-th dependency of a task.
func parseDependency(
	i int, dependency *pb.Dependency, refs map[string]uint32,
) (out task.Edge, err error) {
	switch dependency.GetWhen() {
	case pb.Dependency_unspecified, pb.Dependency_success:
		// This is the zero value of out.When.
	case pb.Dependency_failure:
		out.When = task.OnFailure
	case pb.Dependency_any:
		out.When = task.OnAny
	default:
		return out, fault.Invalid("dependencies[%d].when %d is unknown: success, failure or any",
			i, int32(dependency.GetWhen()))
	}

	id := dependency.GetTaskId()
	ref := dependency.GetRef()
	switch {
	case id != "" && ref != "":
		err = fault.Invalid("dependencies[%d] has both task_id and ref: set only one", i)
	case id != "":
		out.Parent, err = parentByID(i, id)
	case ref != "":
		out.Member, err = parentByRef(i, ref, refs)
	default:
		err = fault.Invalid("dependencies[%d].task_id is required, or ref in a graph", i)
	}
	return out, err
}

// parentByID parses the task_id of the i-th dependency.
func parentByID(i int, text string) (task.ID, error) {
	id, err := task.ParseID(text)
	if err != nil {
		return 0, fault.Invalid("dependencies[%d].task_id %q is %v", i, Clip(text), err)
	}
	if id == 0 {
		return 0, fault.Invalid(
			"dependencies[%d].task_id is not a valid task ID: IDs start at 1", i)
	}
	return id, nil
}

// parentByRef returns the position in the graph that the ref of the i-th dependency names.
func parentByRef(i int, ref string, refs map[string]uint32) (uint32, error) {
	if refs == nil {
		return 0, fault.Invalid("dependencies[%d].ref is only allowed in a graph: use task_id", i)
	}
	position := refs[ref]
	if position == 0 {
		return 0, fault.Invalid("dependencies[%d].ref %q is not a task in the graph: use a ref from the graph, or task_id for an existing task",
			i, Clip(ref))
	}
	return position, nil
}

// hasParent reports whether t already depends on the parent of e, under any condition.
func hasParent(t *task.NewTask, e task.Edge) bool {
	for _, other := range t.Edges {
		if other.Parent == e.Parent && other.Member == e.Member {
			return true
		}
	}
	return e.Parent != 0 && slices.Contains(t.DependsOn, e.Parent)
}
