package server

import (
	"time"

	"github.com/rowlock/rowlock/raftfsm"
)

// RaftProfile returns the timeouts for a value of --raft-profile, and reports whether the value is
// valid.
func RaftProfile(name string) (raftfsm.RaftConfig, bool) {
	const ms = time.Millisecond
	switch name {
	case "default":
		return raftfsm.RaftConfig{}, true
	case "fast":
		return raftfsm.RaftConfig{HeartbeatTimeout: 300 * ms, ElectionTimeout: 300 * ms, LeaderLeaseTimeout: 200 * ms}, true
	case "slow": // five times the default timeouts
		return raftfsm.RaftConfig{
			HeartbeatTimeout: 3750 * ms, ElectionTimeout: 3750 * ms, LeaderLeaseTimeout: 2500 * ms, HungDisk: time.Minute,
		}, true
	}
	return raftfsm.RaftConfig{}, false
}
