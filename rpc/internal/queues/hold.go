package queues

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

// This file implements the QueueService methods that place and lift holds.
//
// A hold keeps workers from leasing some of a queue's tasks, for a given time or until it is
// lifted. Running tasks continue, and enqueues are still accepted. The hold's target is the whole
// queue, one kind of task, or one fair key, which groups the tasks of a customer, for example.
// A target has at most one hold. task/hold.go implements holds in the state machine.
//
// Each handler validates its request, converts it to a command, and calls node.Propose, which
// authorizes the command, replicates it, and waits until this member has applied it. If the request
// has an ID, node.Once makes a retry return the recorded result instead of being applied again.

// HoldTasks places a hold, and returns the hold that is then in force. It never shortens a hold:
// if the target already has one that ends later, that one is kept and returned.
func (s *Service) HoldTasks(
	ctx context.Context, req *pb.HoldTasksRequest,
) (*pb.HoldTasksResponse, error) {
	command, err := holdCommand(ctx, req)
	if err != nil {
		return nil, err
	}

	once := node.Once(req.GetRequestId(), command)
	if _, err := node.Propose(ctx, s.node, once, false /* urgent */); err != nil {
		return nil, err
	}

	// Read the hold from the state, because it may not be the requested one. If it has already
	// expired or been lifted, the response has none.
	resp := &pb.HoldTasksResponse{}
	s.node.Inspect(func(state task.View) {
		if hold, ok := state.HoldOf(command.Queue, command.Target); ok {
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

	// In the command, a duration of 0 means no end. A caller who sends 0 is unlikely to mean that.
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
		Team:   access.From(ctx).TeamIn(req.GetName()), // the team that is charged for the hold
	}, nil
}

// LiftHold ends a target's hold and closes its circuit breaker, and reports whether it had either.
func (s *Service) LiftHold(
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

	// The command returns one item, whose field Other is 1 if it had an effect. A result with
	// any other number of items belongs to a different request, whose ID the client has reused.
	if len(result.Items) != 1 {
		return nil, fault.ErrMixedUp
	}
	lifted := result.Items[0].Other != 0
	return &pb.LiftHoldResponse{Lifted: lifted}, nil
}

// holdRequest is a request that places or lifts a hold.
type holdRequest interface {
	queueChange // the queue's name and the request ID
	GetTarget() *pb.HoldTarget
}

// holdTarget validates a request's queue name, request ID and target, and returns the target. An
// empty fair key or kind is valid, and selects the tasks that have none.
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
		Target: viewTarget(hold.Target),
		Until:  message.Timestamp(hold.Until),
		Reason: hold.Reason,
		SetBy:  hold.SetBy,
		SetAt:  message.Timestamp(hold.SetAt),
	}
	if hold.Task != 0 { // the hold was placed by this task's handler
		out.TaskId = hold.Task.String()
	}
	return out
}

// viewTarget converts the target of a hold or a circuit breaker to its API message.
func viewTarget(target task.HoldTarget) *pb.HoldTarget {
	out := &pb.HoldTarget{}
	switch target.Scope {
	case task.HoldKey:
		out.Target = &pb.HoldTarget_FairKey{FairKey: target.Name}
	case task.HoldKind:
		out.Target = &pb.HoldTarget_Kind{Kind: target.Name}
	case task.HoldQueue:
		out.Target = &pb.HoldTarget_WholeQueue{WholeQueue: true}
	}
	return out
}

// viewQueueHolds returns the API messages for the holds on a whole queue and on its kinds. It omits
// those on fair keys, which ListKeys (queue_keys.go) reports with each key.
func viewQueueHolds(v *raftfsm.View, queue string) (out []*pb.Hold) {
	for _, h := range v.QueueHolds(queue) {
		out = append(out, viewHold(&h))
	}
	return out
}
