package rpc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// RewindTime sets the cluster's time back to the time on which the voters agree.
func (s *clusterService) RewindTime(ctx context.Context, req *pb.RewindTimeRequest) (*pb.RewindTimeResponse, error) {
	if err := s.awaitRewind(ctx); err != nil { // that of an earlier attempt
		return nil, err
	}
	lead, err := s.node.TimeLead()
	if err != nil {
		return nil, err
	}
	out := &pb.RewindTimeResponse{ClusterTime: timestamppb.New(lead.Cluster), AgreedTime: timestamppb.New(lead.Agreed), Ahead: lead.Ahead}
	s.node.Inspect(func(state task.View) {
		out.LiveTasks = state.LiveTasks()
		out.Schedules = uint64(state.ScheduleCount())
	})
	if !lead.Ahead || req.GetDryRun() {
		return out, nil
	}
	_, err = node.Propose(ctx, s.node, &task.RewindTime{To: lead.Agreed.UnixMicro()}, true)
	if err != nil && !errors.Is(err, task.WrongState) { // a concurrent request may have set the time back
		return nil, err
	}
	return out, s.awaitRewind(ctx)
}

// awaitRewind waits until no rewind is in progress.
func (s *clusterService) awaitRewind(ctx context.Context) error {
	for {
		var rewinding bool
		s.node.Inspect(func(state task.View) { rewinding = state.RewindingTime() })
		if !rewinding {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(members.LeaderPoll):
		}
	}
}

// refuseWrongClock returns an error if the member with the given node or server ID would hand
// leadership back because of its clock.
func (s *clusterService) refuseWrongClock(id string) error {
	list, err := s.node.Members()
	for i := range list {
		m := &list[i]
		if c := m.Condition; (m.Member.NodeID == id || m.Member.ServerID == id) && c != nil && c.Clock != nil && c.Clock.Wrong {
			return fmt.Errorf("%w: cannot transfer leadership to %s: %s", raftfsm.ErrRefused, id, c.Clock.Problem)
		}
	}
	return err
}
