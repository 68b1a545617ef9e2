package repair

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/internal/base/sleep"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// stopTimeout is how long a stopped member may still be reported as reachable. The leader polls the
// members twice a second.
const stopTimeout = 3 * time.Second

// RefusedError is the reason why a member must not leave its cluster to be rebuilt.
type RefusedError string

func (e RefusedError) Error() string { return string(e) }

// Leave removes a stopped member from its cluster, unless it has already been removed. It returns a
// RefusedError if a member of that name is running, or if no other voter is reachable, because the
// member could not then be rebuilt.
func Leave(ctx context.Context, api pb.ClusterServiceClient, nodeID string) error {
	if err := checkCanLeave(ctx, api, nodeID); err != nil {
		return err
	}
	_, err := api.RemoveMember(ctx, &pb.RemoveMemberRequest{Id: nodeID})
	if status.Code(err) == codes.NotFound {
		return nil
	}
	return err
}

func checkCanLeave(ctx context.Context, api pb.ClusterServiceClient, nodeID string) error {
	members, err := waitUntilStopped(ctx, api, nodeID)
	if err != nil {
		return err
	}
	hasDonor := slices.ContainsFunc(members, func(m *pb.MemberState) bool {
		return m.GetMember().GetRole() == "voter" && m.GetReachable()
	})
	if !hasDonor {
		return RefusedError(fmt.Sprintf(
			"no other voter is reachable to provide the state for %s: restore a backup", nodeID))
	}
	return nil
}

// waitUntilStopped waits until the given member is unreachable or no longer a member, and returns
// all members. It fails if the member is still reachable after stopTimeout.
func waitUntilStopped(
	ctx context.Context, api pb.ClusterServiceClient, nodeID string,
) ([]*pb.MemberState, error) {
	for start := time.Now(); ; {
		resp, err := api.ListMembers(ctx, &pb.ListMembersRequest{})
		if err != nil {
			return nil, err
		}
		reachable := slices.ContainsFunc(resp.GetMembers(), func(m *pb.MemberState) bool {
			return m.GetMember().GetId() == nodeID && m.GetReachable()
		})

		switch {
		case !reachable:
			return resp.GetMembers(), nil
		case time.Since(start) > stopTimeout:
			return nil, RefusedError(fmt.Sprintf(
				"member %s is running: stop it first, or check that this is its data directory", nodeID))
		case sleep.For(ctx, stopTimeout/10) != nil:
			return nil, ctx.Err()
		}
	}
}
