package client

import (
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// forwardedStream is a stream that a follower serves.
type forwardedStream struct {
	grpc.ClientStream
	leader string
}

func (s forwardedStream) Header() (metadata.MD, error) {
	return metadata.Pairs(leaderHeader, s.leader), nil
}

// A worker's stream leaves a follower even if a different call moves the client to the leader.
func TestStreamFollowsConcurrentMove(t *testing.T) {
	for _, reached := range []bool{true, false} {
		follower, leader := &endpoint{addr: "follower:1"}, &endpoint{addr: "leader:1"}
		p := &pool{switching: leaderSwitch{ended: make(chan struct{})}}
		p.current.Store(follower)
		time.AfterFunc(10*time.Millisecond, func() {
			if reached {
				p.current.Store(leader)
			}
			close(p.switching.ended)
		})
		s := &stream{ClientStream: forwardedStream{leader: leader.addr}, pool: p, endpoint: follower, wait: follower.liveness.newCall(t.Context())}
		s.move()
		if moved := s.wait.ctx.Err() != nil; moved != reached {
			t.Errorf("the leader was reached: %v, but the stream moved: %v", reached, moved)
		}
	}
}
