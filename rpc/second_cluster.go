package rpc

import (
	"strings"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// secondClusterGuard is the part of raftfsm.Node that detects an accidental second cluster.
type secondClusterGuard interface{ MayBeSecondCluster() bool }

var _ secondClusterGuard = (*raftfsm.Node)(nil)

// errSecondCluster makes clients try another member.
var errSecondCluster = fault.Unavailable("second_cluster",
	"this server is alone in a new or restored cluster, but members of another cluster keep dialing it: see 'rowlock cluster status'")

func (s *Server) mayBeSecondCluster() bool {
	guard, ok := s.cfg.Node.(secondClusterGuard)
	return ok && guard.MayBeSecondCluster()
}

// checkCluster refuses a request to a server that may be a second cluster, unless an operator needs
// the method to examine the server, to save what it has accepted, or to restore a backup. It must
// precede authentication: a second cluster knows none of the clients' tokens, and a client that is
// denied does not try another member.
func (s *Server) checkCluster(method string) error {
	if !s.mayBeSecondCluster() || strings.HasPrefix(method, "/grpc.") { // health and reflection
		return nil
	}
	switch method {
	case pb.ClusterService_GetStatus_FullMethodName, pb.ClusterService_ListMembers_FullMethodName, pb.AccessService_WhoAmI_FullMethodName,
		pb.BackupService_SaveBackup_FullMethodName, pb.RestoreService_RestoreCluster_FullMethodName:
		return nil
	}
	return errSecondCluster
}

// checkedStream ends a stream at its next message once checkCluster fails. A worker that connected
// before the first dials would otherwise never return to its cluster.
type checkedStream struct {
	grpc.ServerStream
	method string
	check  func(method string) error
}

func (s checkedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	return s.check(s.method)
}
