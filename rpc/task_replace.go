package rpc

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// planReplacement corrects a live task in a cluster below task.LevelCorrectInPlace, where a
// corrected copy replaces the task. It refuses tasks that would lose a relationship that way.
func (s *taskService) planReplacement(v *raftfsm.View, t *task.Task, edit *task.Correct) (correction, error) {
	level := v.FeatureLevel()
	atomic := level >= task.LevelReplace
	dead := t.State == task.DeadLetter
	switch {
	case t.State == task.None:
		return correction{}, &fault.Task{ID: edit.ID, Code: task.NotLive}
	case atomic && (t.Workflow != 0 || t.Batch != 0): // Replace changes these in place
	case t.State == task.Running, t.State == task.Blocked:
		return correction{}, &fault.Task{ID: t.ID, Code: task.WrongState, State: t.State}
	case t.Workflow != 0, !dead && (t.UniqueKey != "" || t.Ordered || t.Schedule != "" || v.HasDependants(t.ID)):
		return correction{}, errCorrectionLevel("correcting a task with dependents, a unique or ordered key, a workflow or a schedule", level)
	}
	n := corrected(message.RetryOf(t, s.now().UnixMicro()), t, edit)
	step := correction{command: &task.Replace{ID: t.ID, Task: n}, queue: n.Queue, key: n.UniqueKey, copied: len(n.Payload)}
	if !atomic {
		step.command = &task.Enqueue{Tasks: []task.NewTask{n}}
	}
	return step, nil
}

func errCorrectionLevel(what string, level uint32) error {
	return fault.New(codes.FailedPrecondition, "wrong_state",
		"%s requires feature level %d, and the cluster is at level %d: finish upgrading all members", what, task.LevelCorrectInPlace, level)
}

// cancelReplaced cancels the replaced tasks in a cluster that has no Replace command. It runs last
// so that an interrupted request loses no task; a worker may then run both versions.
func (s *taskService) cancelReplaced(ctx context.Context, c *change, plan []correction) error {
	replaced := &task.Cancel{}
	for _, t := range plan {
		if c.results[t.index].GetError() == nil {
			replaced.IDs = append(replaced.IDs, c.ids[t.index])
		}
	}
	if len(replaced.IDs) == 0 {
		return nil
	}
	_, err := node.Propose(node.Noted(ctx), s.node, replaced, false) // Cancel ignores finished tasks
	return err
}
