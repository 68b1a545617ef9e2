package queues

import (
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// This file converts open circuit breakers (task/breaker.go) to API messages.

const (
	breakersWithQueue = 10   // the limit of OpenBreakers.first
	breakersWithKeys  = 1000 // the limit of ListKeysResponse.breakers
)

// viewBreaker converts a breaker, and returns nil for nil.
func viewBreaker(v *raftfsm.View, queue string, breaker *task.OpenBreaker) *pb.Breaker {
	if breaker == nil {
		return nil
	}

	return &pb.Breaker{
		Target:      viewTarget(breaker.Target),
		OpenedAt:    message.Timestamp(breaker.OpenedAt),
		NextProbeAt: message.Timestamp(breaker.NextProbe),
		LastError:   filter.ErrorSummary(v.BreakerError(*breaker)),
		TaskId:      breaker.LastTask.String(),
	}
}

// viewOpenBreakers summarizes the open breakers of a queue. It returns nil if there are none.
func viewOpenBreakers(v *raftfsm.View, queue *task.Queue) *pb.OpenBreakers {
	if queue.OpenBreakers == 0 {
		return nil
	}

	out := &pb.OpenBreakers{Count: uint32(queue.OpenBreakers)}
	for _, breaker := range v.OpenBreakers(queue.Name, "", breakersWithQueue) {
		out.First = append(out.First, viewBreaker(v, queue.Name, &breaker))
	}
	return out
}

// viewKindBreakers returns the open breakers of a queue's kinds.
func viewKindBreakers(v *raftfsm.View, queue string) (out []*pb.Breaker) {
	for _, breaker := range v.OpenBreakers(queue, "", breakersWithKeys) {
		if breaker.Target.Scope == task.HoldKind {
			out = append(out, viewBreaker(v, queue, &breaker))
		}
	}
	return out
}

// keysWithBreaker returns up to limit keys with an open breaker by name, starting at from.
func keysWithBreaker(v *raftfsm.View, queue, from string, limit int) (keys []task.FairKey) {
	for _, breaker := range v.OpenBreakers(queue, from, limit) {
		if breaker.Target.Scope == task.HoldKey {
			keys = append(keys, v.FairKey(queue, breaker.Target.Name))
		}
	}
	return keys
}
