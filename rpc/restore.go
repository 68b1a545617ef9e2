package rpc

import (
	"crypto/sha256"
	"strconv"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// restoreNode is the part of the node that the restore service uses.
type restoreNode interface {
	node.Inspector
	node.Restorer
}

// restoreService implements rowlock.v1.RestoreService.
type restoreService struct {
	pb.UnimplementedRestoreServiceServer
	node restoreNode
}

// RestoreCluster replaces the cluster's state with a backup.
func (s *restoreService) RestoreCluster(stream grpc.ClientStreamingServer[pb.RestoreClusterRequest, pb.RestoreClusterResponse]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	h := first.GetHeader()
	sum, hash, err := s.check(h)
	if err != nil {
		return err
	}
	path, err := s.node.ReceiveImage(sum, h.GetSize(), message.NewReader(nil, func() ([]byte, error) {
		m, err := stream.Recv()
		if err == nil && m.GetHeader() != nil {
			err = fault.Invalid("header is only allowed in the first message")
		}
		return m.GetData(), err
	}))
	if err != nil {
		return err
	}
	done, err := s.node.Restore(stream.Context(), raftfsm.OnlineRestore{Path: path, Hash: hash, Why: h.GetWhy(), DryRun: h.GetDryRun()})
	if err != nil {
		return err
	}
	return stream.SendAndClose(&pb.RestoreClusterResponse{
		ClusterId: done.ClusterID, Timeline: hex16(done.Timeline.ID), Index: done.Was.Index, StateTime: message.Timestamp(done.StateTime),
		StateHash: hex16(done.Hash), LiveTasks: done.LiveTasks, Queues: uint32(done.Queues), FeatureLevel: done.Level,
		TokensRestored: done.Adopted,
	})
}

// check validates a restore header, and returns its checksum and optional state hash.
func (s *restoreService) check(h *pb.RestoreHeader) (sum [sha256.Size]byte, hash *uint64, err error) {
	const maxWhy = 1 << 10
	own := s.node.Status().ClusterID
	switch {
	case h == nil:
		return sum, nil, fault.Invalid("header is required in the first message")
	case h.GetSize() == 0:
		return sum, nil, fault.Invalid("header.size is required: the size of the state file in bytes")
	case len(h.GetSha256()) != sha256.Size:
		return sum, nil, fault.Invalid("header.sha256 has %d bytes, want %d", len(h.GetSha256()), sha256.Size)
	case len(h.GetWhy()) > maxWhy:
		return sum, nil, fault.OverLimit("header.why", len(h.GetWhy()), "bytes", maxWhy, "use a shorter reason")
	case h.GetClusterId() != "" && h.GetClusterId() != own:
		return sum, nil, fault.Invalid("header.cluster_id is %s, and this is cluster %s", h.GetClusterId(), own)
	}
	if text := h.GetStateHash(); text != "" {
		v, err := strconv.ParseUint(text, 16, 64)
		if err != nil || len(text) != 16 {
			return sum, nil, fault.Invalid("header.state_hash %q: want 16 hexadecimal digits", text)
		}
		hash = &v
	}
	copy(sum[:], h.GetSha256())
	return sum, hash, nil
}
