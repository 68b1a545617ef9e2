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

func (s *queueService) HoldTasks(ctx context.Context, req *pb.HoldTasksRequest) (*pb.HoldTasksResponse, error) {
	cmd := &task.HoldTasks{Queue: req.GetName(), Reason: req.GetReason(), SetBy: node.Author(ctx), Team: access.From(ctx).TeamIn(req.GetName())}
	var err error
	if cmd.Target, err = holdTarget(req); err != nil {
		return nil, err
	}
	if err := message.CheckLength("", "reason", cmd.Reason, task.MaxHoldReason); err != nil {
		return nil, err
	}
	if cmd.For, err = message.Microseconds("", "for_seconds", req.GetForSeconds()); err != nil {
		return nil, err
	}
	if req.ForSeconds != nil && cmd.For == 0 {
		return nil, fault.Invalid("for_seconds must be above 0: omit it for a hold that lasts until it is lifted")
	}
	if _, err := node.Propose(ctx, s.node, node.Once(req.GetRequestId(), cmd), false); err != nil {
		return nil, err
	}
	out := &pb.HoldTasksResponse{}
	s.node.Machine(func(m *task.Machine) { // this member has applied the command
		if h, ok := m.HoldOf(cmd.Queue, cmd.Target); ok {
			out.Hold = viewHold(&h)
		}
	})
	return out, nil
}

func (s *queueService) LiftHold(ctx context.Context, req *pb.LiftHoldRequest) (*pb.LiftHoldResponse, error) {
	target, err := holdTarget(req)
	if err != nil {
		return nil, err
	}
	res, err := node.Propose(ctx, s.node, node.Once(req.GetRequestId(), &task.LiftHold{Queue: req.GetName(), Target: target}), false)
	if err != nil {
		return nil, err
	}
	if len(res.Items) != 1 {
		return nil, fault.ErrMixedUp
	}
	return &pb.LiftHoldResponse{Lifted: res.Items[0].Other != 0}, nil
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
	switch t := req.GetTarget().GetTarget().(type) {
	case *pb.HoldTarget_FairKey:
		return task.HoldTarget{Scope: task.HoldKey, Name: t.FairKey}, message.CheckLength("target.", "fair_key", t.FairKey, message.MaxFairKey)
	case *pb.HoldTarget_Kind:
		return task.HoldTarget{Scope: task.HoldKind, Name: t.Kind}, message.CheckLength("target.", "kind", t.Kind, message.MaxKind)
	case *pb.HoldTarget_WholeQueue:
		if t.WholeQueue {
			return task.HoldTarget{Scope: task.HoldQueue}, nil
		}
	}
	return task.HoldTarget{}, fault.Invalid("target is required: fair_key, kind, or whole_queue set to true")
}

func viewHold(h *task.ActiveHold) *pb.Hold {
	if h == nil {
		return nil
	}
	out := &pb.Hold{
		Target: &pb.HoldTarget{}, Until: message.Timestamp(h.Until), Reason: h.Reason, SetBy: h.SetBy, SetAt: message.Timestamp(h.SetAt),
	}
	switch h.Target.Scope {
	case task.HoldKey:
		out.Target.Target = &pb.HoldTarget_FairKey{FairKey: h.Target.Name}
	case task.HoldKind:
		out.Target.Target = &pb.HoldTarget_Kind{Kind: h.Target.Name}
	case task.HoldQueue:
		out.Target.Target = &pb.HoldTarget_WholeQueue{WholeQueue: true}
	}
	if h.Task != 0 {
		out.TaskId = h.Task.String()
	}
	return out
}

func viewQueueHolds(v *raftfsm.View, queue string) (out []*pb.Hold) {
	for _, h := range v.QueueHolds(queue) {
		out = append(out, viewHold(&h))
	}
	return out
}
