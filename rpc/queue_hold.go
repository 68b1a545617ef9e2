package rpc

import (
	"context"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// HoldTasks keeps the tasks of a fair key, a kind or a whole queue from being leased. It
// returns the hold that is then in force, which is an earlier one if that ends later.
func (s *queueService) HoldTasks(
	ctx context.Context, req *pb.HoldTasksRequest,
) (*pb.HoldTasksResponse, error) {
	command, err := holdCommand(ctx, req)
	if err != nil {
		return nil, err
	}

	// With a request ID, Once makes a retry harmless. Propose authorizes the command, and waits
	// until this member has applied it.
	once := node.Once(req.GetRequestId(), command)
	if _, err := node.Propose(ctx, s.node, once, false /* urgent */); err != nil {
		return nil, err
	}

	// The response has no hold if it has already ended.
	resp := &pb.HoldTasksResponse{}
	s.node.Machine(func(m *task.Machine) {
		if hold, ok := m.HoldOf(command.Queue, command.Target); ok {
			resp.Hold = viewHold(&hold)
		}
	})
	return resp, nil
}

// holdCommand validates a request and converts it to its command.
func holdCommand(ctx context.Context, req *pb.HoldTasksRequest) (*task.HoldTasks, error) {
	target, err := holdTarget(req)
	if err != nil {
		return nil, err
	}
	if err := message.CheckLength("", "reason", req.GetReason(), task.MaxHoldReason); err != nil {
		return nil, err
	}
	duration, err := message.Microseconds("", "for_seconds", req.GetForSeconds())
	if err != nil {
		return nil, err
	}
	if req.ForSeconds != nil && duration == 0 {
		return nil, fault.Invalid(
			"for_seconds must be above 0: omit it for a hold that lasts until it is lifted")
	}

	return &task.HoldTasks{
		Queue:  req.GetName(),
		Target: target,
		For:    duration,
		Reason: req.GetReason(),
		SetBy:  node.Author(ctx),
		Team:   access.From(ctx).TeamIn(req.GetName()),
	}, nil
}

// LiftHold ends a hold, and reports whether there was one.
func (s *queueService) LiftHold(
	ctx context.Context, req *pb.LiftHoldRequest,
) (*pb.LiftHoldResponse, error) {
	target, err := holdTarget(req)
	if err != nil {
		return nil, err
	}

	command := &task.LiftHold{Queue: req.GetName(), Target: target}
	once := node.Once(req.GetRequestId(), command)
	result, err := node.Propose(ctx, s.node, once, false /* urgent */)
	if err != nil {
		return nil, err
	}

	// The command returns one item. Any other result was recorded for another request with the
	// same ID.
	if len(result.Items) != 1 {
		return nil, fault.ErrMixedUp
	}
	return &pb.LiftHoldResponse{Lifted: result.Items[0].Other != 0}, nil
}

// holdRequest is a request that places or lifts a hold.
type holdRequest interface {
	queueChange
	GetTarget() *pb.HoldTarget
}

// holdTarget validates the fields that the requests for holds share, and returns the target.
func holdTarget(req holdRequest) (task.HoldTarget, error) {
	if err := checkQueueChange(req); err != nil {
		return task.HoldTarget{}, err
	}

	switch target := req.GetTarget().GetTarget().(type) {
	case *pb.HoldTarget_FairKey:
		err := message.CheckLength("target.", "fair_key", target.FairKey, message.MaxFairKey)
		return task.HoldTarget{Scope: task.HoldKey, Name: target.FairKey}, err
	case *pb.HoldTarget_Kind:
		err := message.CheckLength("target.", "kind", target.Kind, message.MaxKind)
		return task.HoldTarget{Scope: task.HoldKind, Name: target.Kind}, err
	case *pb.HoldTarget_WholeQueue:
		if target.WholeQueue {
			return task.HoldTarget{Scope: task.HoldQueue}, nil
		}
	}
	return task.HoldTarget{}, fault.Invalid(
		"target is required: fair_key, kind, or whole_queue set to true")
}

// viewHold converts a hold to its API message. It returns nil for nil.
func viewHold(hold *task.ActiveHold) *pb.Hold {
	if hold == nil {
		return nil
	}

	out := &pb.Hold{
		Target: &pb.HoldTarget{},
		Until:  message.Timestamp(hold.Until),
		Reason: hold.Reason,
		SetBy:  hold.SetBy,
		SetAt:  message.Timestamp(hold.SetAt),
	}
	switch hold.Target.Scope {
	case task.HoldKey:
		out.Target.Target = &pb.HoldTarget_FairKey{FairKey: hold.Target.Name}
	case task.HoldKind:
		out.Target.Target = &pb.HoldTarget_Kind{Kind: hold.Target.Name}
	case task.HoldQueue:
		out.Target.Target = &pb.HoldTarget_WholeQueue{WholeQueue: true}
	}
	if hold.Task != 0 {
		out.TaskId = hold.Task.String()
	}
	return out
}

// viewQueueHolds converts the holds on a whole queue and on its kinds.
func viewQueueHolds(v *raftfsm.View, queue string) (out []*pb.Hold) {
	for _, h := range v.QueueHolds(queue) {
		out = append(out, viewHold(&h))
	}
	return out
}
