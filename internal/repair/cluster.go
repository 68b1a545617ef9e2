package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/status"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store"
)

// cluster is what the members that --join names report about their cluster.
type cluster struct {
	id        string
	leader    string   // Raft address; empty if no member knows a leader
	addresses []string // Raft addresses of the other members
	serverIDs []string // of all members, with repetitions
}

// findCluster probes the members that --join names. They must all belong to one cluster, which must
// have the given ID unless that is empty.
func (r *Repairer) findCluster(ctx context.Context, id string) (cluster, error) {
	found := cluster{id: id}
	for _, member := range r.Probe(ctx) {
		found.id = cmp.Or(found.id, member.GetClusterId())
		if member.GetClusterId() != found.id {
			return found, fmt.Errorf("--join names %s of cluster %s, not of cluster %s",
				member.GetNodeId(), member.GetClusterId(), found.id)
		}

		found.leader = cmp.Or(found.leader, member.GetLeaderAddress())
		for _, m := range append(member.GetMembers(), member.GetSelf()) {
			found.serverIDs = append(found.serverIDs, m.GetServerId())
			if m.GetId() != r.NodeID && !slices.Contains(found.addresses, m.GetAddress()) {
				found.addresses = append(found.addresses, m.GetAddress())
			}
		}
	}
	if len(found.addresses) == 0 {
		return found, errors.New("no other member responds at the addresses in --join")
	}
	return found, nil
}

// checkOwnCluster returns nil if the member's files show that it belongs to the cluster. Otherwise a
// mistake in --join would make it discard its data and take the place of a stranger. hasID reports
// whether the member's identity names the cluster.
func (r *Repairer) checkOwnCluster(c cluster, hasID bool) error {
	stored, err := store.StoredPosition(r.Dir)
	if err == nil && len(stored.Configuration) > 0 {
		isMember := func(s raft.Server) bool { return slices.Contains(c.serverIDs, string(s.ID)) }
		if slices.ContainsFunc(raft.DecodeConfiguration(stored.Configuration).Servers, isMember) {
			return nil
		}
		return errors.New("--join names a cluster that has none of the members in this member's state")
	}

	if interrupted, _ := store.SettingAside(r.Dir); hasID || interrupted {
		return nil
	}
	return errors.New("no intact file shows that --join names this member's own cluster")
}

// askCluster calls ask with a client of the cluster's leader and this member's node ID.
func (r *Repairer) askCluster(
	ctx context.Context, c cluster, ask func(context.Context, pb.ClusterServiceClient, string) error,
) error {
	if c.leader == "" {
		return errors.New("this member must leave and rejoin, but the cluster has no leader")
	}
	peers := r.connect(c.id)
	defer func() { _ = peers.Close() }()
	conn, err := peers.Conn(c.leader)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := ask(ctx, pb.NewClusterServiceClient(conn), r.NodeID); err != nil {
		return errors.New(status.Convert(err).Message())
	}
	return nil
}
