package tasks

import (
	"context"
	"fmt"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// ExplainTask explains why a task is not running.
func (s *Service) ExplainTask(ctx context.Context, req *pb.ExplainTaskRequest) (*pb.ExplainTaskResponse, error) {
	id, err := message.TaskID("id", req.GetId())
	if err != nil {
		return nil, err
	}
	out := &pb.ExplainTaskResponse{}
	var t task.Task
	var ahead []task.Operation
	err = s.node.Read(ctx, false, func(v *raftfsm.View) error {
		if err := permit.From(ctx).Task(v, id); err != nil {
			return err
		}
		found, ok, err := v.Task(id)
		t = found
		switch {
		case err != nil:
			return err
		case !ok:
			return &fault.Task{ID: id, Code: task.NotLive}
		}
		out.Task = message.ViewTask(&t, true)
		out.Reasons = diagnosis.Task(v, s.node.Sessions(), &found, permit.From(ctx).Reads)
		ahead = diagnosis.OperationsAhead(v, &t)
		return nil
	})
	if err != nil {
		return nil, err
	}
	out.Reasons = append(out.Reasons, diagnosis.Quota(ctx, s.node, &t)...)
	out.Reasons = append(out.Reasons, diagnosis.Operations(ctx, ahead, &t, s.now())...)
	if t.State == task.Scheduled && !t.Reason.Suspended() && s.node.Status().Memory.StepsTakeTurns() {
		out.Reasons = append(out.Reasons, &pb.Reason{
			Code: "memory_full", Message: "is snoozed at each new step until it gets a turn, because memory is full: see 'rowlock doctor'",
		})
	}
	out.Summary = fmt.Sprintf("Task %s %s.", id, out.GetReasons()[0].GetMessage())
	return out, nil
}
