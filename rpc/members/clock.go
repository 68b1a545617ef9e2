package members

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// wallTime returns the clock of the member that sent d, or the zero time if it is not available.
// Versions up to 0.3.0 report their clock only through GetStatus, which may require a token. A
// member that refuses that request is not asked again.
func (p *Peers) wallTime(ctx context.Context, c *Lanes, d *pb.DescribeResponse) time.Time {
	at := d.GetWallTime()
	id := d.GetSelf().GetServerId()
	if _, refused := p.clockless.Load(id); at == nil && !refused {
		s, err := pb.NewClusterServiceClient(c).GetStatus(ctx, &pb.GetStatusRequest{})
		if code := status.Code(err); code == codes.Unauthenticated || code == codes.PermissionDenied || code == codes.Unimplemented {
			p.clockless.Store(id, true)
		}
		at = s.GetWallTime()
	}
	if at == nil {
		return time.Time{}
	}
	return at.AsTime()
}

func viewClock(c *raftfsm.ClockStatus) *pb.ClockStatus {
	if c == nil {
		return nil
	}
	return &pb.ClockStatus{OffsetSeconds: c.Offset.Seconds(), Problem: c.Problem, Wrong: c.Wrong, LeadSeconds: c.Lead.Seconds()}
}

func readClock(c *pb.ClockStatus) *raftfsm.ClockStatus {
	if c == nil {
		return nil
	}
	return &raftfsm.ClockStatus{
		Offset: time.Duration(c.GetOffsetSeconds() * float64(time.Second)), Problem: c.GetProblem(), Wrong: c.GetWrong(),
		Lead: time.Duration(c.GetLeadSeconds() * float64(time.Second)),
	}
}
