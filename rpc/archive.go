package rpc

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// archiveNode is the part of the node that the archive service uses.
type archiveNode interface {
	node.State
	node.Archivist
	Applied() uint64
}

const (
	// defaultLogBytes and maxLogBytes limit the data in a ReadLog response. A single entry may
	// exceed them.
	defaultLogBytes = 2 << 20
	maxLogBytes     = 3 << 20
)

// archiveService implements rowlock.v1.ArchiveService.
type archiveService struct {
	pb.UnimplementedArchiveServiceServer
	node    archiveNode
	version string
}

// ReadLog returns entries of the log.
func (s *archiveService) ReadLog(ctx context.Context, req *pb.ReadLogRequest) (*pb.ReadLogResponse, error) {
	bytes := req.GetMaxBytes()
	if bytes < 0 || bytes > maxLogBytes {
		return nil, fault.Invalid("max_bytes: %d: want 1 to %d, or 0 for the default", bytes, maxLogBytes)
	}
	if bytes == 0 {
		bytes = defaultLogBytes
	}
	// A linearizable read ensures that all acknowledged entries have been applied.
	if err := s.node.Read(ctx, false, func(*raftfsm.View) error { return nil }); err != nil {
		return nil, err
	}
	out := &pb.ReadLogResponse{AppliedIndex: s.node.Applied(), Version: s.version}
	if err := s.checkContinuity(req, out.GetAppliedIndex()); err != nil {
		return nil, err
	}
	_, err := s.node.ReadLog(req.GetAfterIndex(), int(bytes), func(e raftfsm.LogEntry) error {
		out.Entries = append(out.Entries, &pb.LogEntry{Index: e.Index, Term: e.Term, Type: uint32(e.Type), Data: e.Data})
		return nil
	})
	if errors.Is(err, raftfsm.ErrLogGap) {
		return nil, logGapError(req.GetAfterIndex(), err)
	}
	if err != nil {
		return nil, err
	}
	// Read the timeline after the log, so that a restore during the read is detected.
	st := s.node.Status()
	out.ClusterId = st.ClusterID
	out.NodeId = st.NodeID
	out.FeatureLevel = st.FeatureLevel
	out.StateTime = message.Timestamp(st.StateTime)
	s.node.Inspect(func(state task.View) { out.Timeline = raftfsm.TimelineName(state) })
	switch {
	case req.GetClusterId() != "" && req.GetClusterId() != out.GetClusterId():
		return nil, fault.New(codes.FailedPrecondition, "other_cluster", "this is cluster %s, not %s", out.GetClusterId(), req.GetClusterId())
	case req.GetTimeline() != "" && req.GetTimeline() != out.GetTimeline():
		return nil, fault.New(codes.FailedPrecondition, "other_timeline",
			"the cluster was restored and is on timeline %s, not %s: create a full backup of the new timeline first",
			out.GetTimeline(), req.GetTimeline())
	}
	return out, nil
}

// checkContinuity verifies that the caller's last entry belongs to this cluster's log.
func (s *archiveService) checkContinuity(req *pb.ReadLogRequest, applied uint64) error {
	after := req.GetAfterIndex()
	if after > applied {
		return fault.New(codes.FailedPrecondition, "other_history",
			"after_index: %d: the cluster is only at entry %d, so the archive belongs to a different history", after, applied)
	}
	if after == 0 || req.GetAfterTerm() == 0 {
		return nil
	}
	term, err := s.node.LogTerm(after)
	if errors.Is(err, raftfsm.ErrLogGap) { // the entry may be compacted, as long as the next one exists
		return nil
	}
	if err == nil && term != req.GetAfterTerm() {
		err = fault.New(codes.FailedPrecondition, "other_history",
			"after_term: entry %d has term %d, not %d, so the archive belongs to a different history", after, term, req.GetAfterTerm())
	}
	return err
}

func logGapError(after uint64, err error) error {
	return fault.New(codes.FailedPrecondition, "log_gap",
		"%v: the log after entry %d has been compacted: create a full backup first, with 'rowlock backup save'", err, after)
}

// NoteArchived records how far the log has been archived, so that members keep the later entries.
func (s *archiveService) NoteArchived(ctx context.Context, req *pb.NoteArchivedRequest) (*pb.NoteArchivedResponse, error) {
	if i := req.GetIndex(); i == 0 || i > s.node.Applied() {
		return nil, fault.Invalid("index: %d: want 1 to %d, the last applied entry", i, s.node.Applied())
	}
	_, err := node.Propose(ctx, s.node, &task.NoteArchived{Index: req.GetIndex()}, false)
	if err != nil && !errors.Is(err, task.Invalid) { // Invalid means that another archiver is already further ahead
		return nil, err
	}
	return &pb.NoteArchivedResponse{}, nil
}

// archiveStatus returns the status of the log archive, or nil if none is configured.
func archiveStatus(n node.Archivist) *pb.ArchiveStatus {
	a, ok := n.Archive()
	if !ok {
		return nil
	}
	out := &pb.ArchiveStatus{Destination: a.To, Active: a.Active, Index: a.Index, LagSeconds: a.Lag.Seconds(), Problem: a.Problem}
	if a.At != 0 {
		out.Time = message.Timestamp(a.At)
	}
	if !a.Success.IsZero() {
		out.LastSuccess = message.Timestamp(a.Success.UnixMicro())
	}
	return out
}
