package rpc

import (
	"testing"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/node"
)

type nodeAt struct {
	node.Node
	raft string
}

func (n nodeAt) Status() raftfsm.Status { return raftfsm.Status{Address: n.raft} }

// TestAdvertise checks that a member never advertises a wildcard address.
func TestAdvertise(t *testing.T) {
	for _, c := range []struct{ listening, raft, host, want string }{
		{"[::]:7300", "127.0.0.1:7301", "", "127.0.0.1:7300"},
		{"0.0.0.0:7300", "[fd00::1]:7301", "", "[fd00::1]:7300"},
		{"[::]:7300", "n1:7301", "n1", "n1:7300"},
		{"10.0.0.2:7300", "10.0.1.2:7301", "", "10.0.0.2:7300"},
	} {
		s := &Server{cfg: Config{Node: nodeAt{raft: c.raft}, AdvertiseHost: c.host}}
		if got := s.advertisedAddr(c.listening); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
