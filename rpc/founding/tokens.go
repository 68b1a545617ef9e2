package founding

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/members"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Each server has its own authentication settings, so one member without them opens the whole cluster. The joining server checks itself,
// because only it knows whether its operator allows that. The check therefore also works with a leader of an older version.

// checkLeader returns nil if the server may ask the member behind contact to register it.
func (f *Former) checkLeader(ctx context.Context, serverID string, contact grpc.ClientConnInterface, peers *members.Peers) error {
	if f.OnTokensRequired == nil {
		return nil
	}
	cluster, err := pb.NewClusterServiceClient(contact).GetStatus(ctx, &pb.GetStatusRequest{})
	switch {
	case err != nil:
		return err
	case hasMember(cluster, serverID):
		return nil
	case cluster.GetLeaderAddress() == "":
		return errors.New("no leader is known yet")
	}
	leader, err := peers.Conn(cluster.GetLeaderAddress())
	if err != nil {
		return err
	}
	required, err := requiresTokens(ctx, leader)
	if required {
		return f.OnTokensRequired()
	}
	return err
}

// checkFounders is checkLeader for a founder, which receives data without asking to be registered. It asks all members that it has found,
// because they may need its vote to elect a leader. If one does not respond, it returns the reason for waiting.
func (f *Former) checkFounders(ctx context.Context, serverID string, found []probeResult) (wait string, err error) {
	if f.OnTokensRequired == nil {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	for _, server := range found {
		if !hasMember(server.status, serverID) {
			continue
		}
		required := false
		err := f.callAt(ctx, server.addr, func(conn *grpc.ClientConn) (err error) {
			required, err = requiresTokens(ctx, conn)
			return err
		})
		if required {
			return "", f.OnTokensRequired()
		}
		if err != nil {
			wait = "cannot read the security settings of " + server.addr + ": " + status.Convert(err).Message()
		}
	}
	return wait, nil
}

func hasMember(cluster *pb.GetStatusResponse, serverID string) bool {
	return slices.ContainsFunc(cluster.GetMembers(), func(m *pb.Member) bool { return m.GetServerId() == serverID })
}

// requiresTokens reports whether a server refuses requests without a token.
func requiresTokens(ctx context.Context, server grpc.ClientConnInterface) (bool, error) {
	security, err := pb.NewMaintenanceServiceClient(server).GetSecurity(ctx, &pb.GetSecurityRequest{})
	if status.Code(err) == codes.Unimplemented { // version 0.1.0
		return false, nil
	}
	return security.GetRequiresToken() && !security.GetAcceptsAnonymous(), err
}
