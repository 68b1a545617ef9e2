package members

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func viewDamage(d *raftfsm.Damage) *pb.Damage {
	if d == nil {
		return nil
	}
	return &pb.Damage{Problem: d.Problem, Confirmed: d.Confirmed, Remedy: d.Remedy}
}

func readDamage(d *pb.Damage) *raftfsm.Damage {
	if d == nil {
		return nil
	}
	return &raftfsm.Damage{Problem: d.GetProblem(), Confirmed: d.GetConfirmed(), Remedy: d.GetRemedy()}
}

// viewTime and readTime represent the zero time by an unset field.
func viewTime(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

func readTime(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}
