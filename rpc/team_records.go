package rpc

import (
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const (
	// recentRecords is the number of records after which all counts are halved.
	recentRecords = 1 << 16
	// A team floods if it has created at least minFlood of the recent records, and one in floodShare.
	minFlood, floodShare = 1000, 4
)

var errRecordFlood = fault.Again(fault.New(codes.ResourceExhausted, "overloaded",
	"this team's recent request IDs and producers fill the cluster's memory: reuse clients, or send more tasks per request"), time.Second)

// teamRecords finds the teams that create most request IDs and producers. Those records belong to
// no quota and cannot be evicted for some minutes, so a flood of them, even with tasks that are
// refused, would fill the memory budget of all teams.
type teamRecords struct {
	crowded func() bool // see raftfsm.Node.CrowdedByRecords

	mu     sync.Mutex // guards the fields below
	counts map[task.Team]int
	total  int
}

// admit counts the records that a request would create, and refuses it if memory is short and its team
// floods.
func (r *teamRecords) admit(team task.Team, req any) error {
	if n := recordsOf(req); n > 0 && r.count(team, n) && r.crowded() {
		return errRecordFlood
	}
	return nil
}

// recordsOf returns how many request IDs and producers a request would create.
func recordsOf(req any) int {
	switch req := req.(type) {
	case *pb.OpenProducerRequest:
		return 1
	case *pb.ExchangeRequest: // its ID is not replicated
		return 0
	case interface{ GetRequestId() string }:
		if req.GetRequestId() != "" {
			return 1
		}
	}
	enqueue, _ := req.(*pb.EnqueueRequest)
	return len(enqueue.GetRequestIds())
}

func (r *teamRecords) count(team task.Team, records int) (floods bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.total >= recentRecords {
		r.total = 0
		for t, n := range r.counts {
			r.counts[t] = n / 2
			r.total += n / 2
			if n < 2 {
				delete(r.counts, t)
			}
		}
	}
	r.counts[team] += records
	r.total += records
	return r.counts[team] >= max(minFlood, r.total/floodShare)
}
