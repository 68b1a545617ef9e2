package schedules

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// AcknowledgeSchedule stores the time of the newest problem, not that of the request, so a failure
// that is committed between the read and the command is not covered.
func (s *Service) AcknowledgeSchedule(ctx context.Context, req *pb.AcknowledgeScheduleRequest) (*pb.AcknowledgeScheduleResponse, error) {
	if err := checkSchedule(req); err != nil {
		return nil, err
	}
	if err := message.CheckLength("", "reason", req.GetReason(), task.MaxScheduleReason); err != nil {
		return nil, err
	}
	seen, err := message.Moment("", "seen_at", req.GetSeenAt())
	if err != nil {
		return nil, err
	}
	if seen == 0 {
		return nil, fault.Invalid("seen_at is required: the latest_problem_at of the schedule's health")
	}
	schedule, err := s.describeSchedule(ctx, req.GetName(), false)
	if err != nil {
		return nil, err
	}
	cmd := &task.AcknowledgeSchedule{Name: req.GetName()}
	if h := schedule.GetHealth(); h.GetUnhealthy() && h.GetAcknowledgement() == nil {
		cmd.Through = h.GetLatestProblemAt().AsTime().UnixMicro()
	}
	if cmd.Through > seen {
		return nil, fault.New(codes.FailedPrecondition, "failed_again",
			"schedule %q has a newer problem than the one that you saw: look at it, then acknowledge it again", cmd.Name)
	}
	_, err = s.proposeChange(ctx, cmd.Name, req.GetRequestId(), cmd)
	return &pb.AcknowledgeScheduleResponse{}, err
}
