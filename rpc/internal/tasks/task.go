package tasks

import (
	"context"
	"time"

	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/rpc/work"
	"github.com/rowlock/rowlock/task"
)

// Service implements rowlock.v1.TaskService.
type Service struct {
	pb.UnimplementedTaskServiceServer
	node    node.Lessor
	now     func() time.Time
	workers *work.Service
}

// New returns the task service. It asks workers which step a running task is in.
func New(n node.Lessor, workers *work.Service, now func() time.Time) *Service {
	return &Service{node: n, workers: workers, now: now}
}

// OpenProducer opens a producer session, whose sequence numbers make its enqueues safe to retry.
func (s *Service) OpenProducer(ctx context.Context, req *pb.OpenProducerRequest) (*pb.OpenProducerResponse, error) {
	if err := message.CheckLength("", "name", req.GetName(), message.MaxName); err != nil {
		return nil, err
	}
	res, err := node.Propose(ctx, s.node, &task.OpenProducer{Name: req.GetName()}, false)
	if err != nil {
		return nil, err
	}
	return &pb.OpenProducerResponse{ProducerId: uint64(res.Items[0].ID), IdleTtlSeconds: message.Seconds(task.ProducerTTL)}, nil
}

// GetTask returns a live or finished task, which the request names by its ID or unique key.
func (s *Service) GetTask(ctx context.Context, req *pb.GetTaskRequest) (*pb.GetTaskResponse, error) {
	ref, err := message.ParseTaskRef("id", req.GetId(), req)
	if err != nil {
		return nil, err
	}
	lag := node.Lag(s.node, req)
	id, err := node.FindTask(ctx, s.node, ref, req.GetStale())
	if err != nil {
		return nil, err
	}
	t, at, err := node.ReadTask(ctx, s.node, id, req.GetStale() || ref.ByKey()) // a lookup has already confirmed that the state is current
	if err != nil {
		return nil, err
	}
	out := &pb.GetTaskResponse{Task: message.ViewTask(&t, req.GetOmitPayload()), Lag: lag, Position: at.String()}
	if t.State == task.Running {
		out.Task.RunningStep = s.workers.RunningStep(id, t.Token)
	}
	if !req.GetOmitPayload() {
		if err := addJournals(ctx, s.node, out.GetTask()); err != nil {
			return nil, err
		}
	}
	return out, nil
}
