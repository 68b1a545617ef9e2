package work

import (
	"context"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// A worker with an open stream is told immediately why it lost a lease. A worker without one,
// because it is disconnected or uses unary requests, learns the reason in the response to its next
// list of leases.

// lostLeases holds the reasons for revoked leases, by session and token, until the worker no longer
// lists them.
type lostLeases map[uint64]map[uint64]task.RevokeReason

// maxLost limits the reasons that are kept per session, because some workers never send a list.
const maxLost = 4096

func (l *lostLeases) add(r *task.Revoked) {
	if *l == nil {
		*l = lostLeases{}
	}
	of := (*l)[r.Session]
	if of == nil {
		of = map[uint64]task.RevokeReason{}
		(*l)[r.Session] = of
	}
	if len(of) < maxLost {
		of[r.Token] = r.Why
	}
}

func (l lostLeases) forget(sessions []uint64) {
	for _, id := range sessions {
		delete(l, id)
	}
}

// revokeReasons returns the recorded reasons for the listed leases, which the session no longer
// holds. It discards the session's other reasons.
func (d *dispatcher) revokeReasons(session uint64, listed []lease) map[uint64]task.RevokeReason {
	d.mu.Lock()
	defer d.mu.Unlock()
	known := d.lost[session]
	if len(known) == 0 {
		return nil
	}
	left := make(map[uint64]task.RevokeReason, len(known))
	for _, l := range listed {
		if why, ok := known[l.token]; ok {
			left[l.token] = why
		}
	}
	delete(d.lost, session)
	if len(left) > 0 {
		d.lost[session] = left
	}
	return left
}

// revokedUnknown is the reason that a worker receives when the cause of a revocation is not known.
const revokedUnknown = "unknown"

// revocations returns a revocation, with its reason, for each lease that a worker lists but does
// not hold.
func (s *Service) revocations(ctx context.Context, session uint64, foreign []lease) []*pb.Revocation {
	if len(foreign) == 0 {
		return nil
	}
	known := s.dispatch.revokeReasons(session, foreign)
	out := make([]*pb.Revocation, len(foreign))
	for i, l := range foreign {
		out[i] = &pb.Revocation{TaskId: l.id.String(), Token: l.token, Reason: known[l.token].String()}
	}
	// A reason is missing if the entry's effects have not been handled yet, or were handled by
	// another leader. Infer it from the task in that case. A read error is ignored, because the
	// worker must stop the task regardless.
	_ = s.node.Read(ctx, true, func(v *raftfsm.View) error {
		for i, l := range foreign {
			if out[i].GetReason() != "" {
				continue
			}
			t, ok, err := v.Task(l.id)
			if err != nil {
				return err
			}
			if ok && t.Token == l.token && permit.From(ctx).CoversLease(&t) { // a different token means that the task was leased again
				out[i].Reason = endedBy(&t).String()
			}
		}
		return nil
	})
	for _, r := range out {
		if r.GetReason() == "" {
			r.Reason = revokedUnknown
		}
	}
	return out
}

// endedBy infers why a task's last lease was revoked. It returns NotRevoked if the task does not
// show a reason.
func endedBy(t *task.Task) task.RevokeReason {
	if t.State == task.Cancelled {
		return task.RevokedCancelled
	}
	if n := len(t.Errors); n > 0 && t.State != task.Running && t.Errors[n-1].Cause == task.CauseTimeout && t.Errors[n-1].At >= t.StartedAt {
		return task.RevokedTimeout
	}
	return task.NotRevoked
}
