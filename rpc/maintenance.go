package rpc

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maintenanceNode is the part of the node that the maintenance service uses.
type maintenanceNode interface {
	node.Inspector
	node.Keeper
}

// maintenanceService implements rowlock.v1.MaintenanceService, for this member.
type maintenanceService struct {
	pb.UnimplementedMaintenanceServiceServer
	node  maintenanceNode
	guard *access.Guard
	cfg   *Config
}

// checkMember rejects a request that is addressed to another member.
func (s *maintenanceService) checkMember(member string) error {
	st := s.node.Status()
	if member == "" || member == st.NodeID || member == st.ServerID {
		return nil
	}
	return fault.New(codes.FailedPrecondition, "other_member", "this is member %s, not %s: send the request to that member's API address",
		st.NodeID, member)
}

// VacuumMember returns the free pages of this member's files to the file system.
func (s *maintenanceService) VacuumMember(req *pb.VacuumMemberRequest, stream pb.MaintenanceService_VacuumMemberServer) error {
	if err := s.checkMember(req.GetMember()); err != nil {
		return err
	}
	if req.GetBytesPerSecond() < 0 {
		return fault.Invalid("bytes_per_second: %d: want 0, for the default, or more", req.GetBytesPerSecond())
	}
	files := req.GetFiles()
	if len(files) == 0 {
		files = []string{raftfsm.StateFile, raftfsm.LogFile}
	}
	for i, f := range files {
		if (f != raftfsm.StateFile && f != raftfsm.LogFile) || slices.Contains(files[:i], f) {
			return fault.Invalid("files[%d]: %q: want %s or %s, each at most once", i, f, raftfsm.StateFile, raftfsm.LogFile)
		}
	}
	for _, f := range files {
		if err := s.vacuum(stream.Context(), f, req, stream.Send); err != nil {
			return err
		}
	}
	return nil
}

// vacuum vacuums one file. It stops if the client disconnects.
func (s *maintenanceService) vacuum(ctx context.Context, file string, req *pb.VacuumMemberRequest, send func(*pb.VacuumMemberResponse) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r, err := s.node.Vacuum(ctx, file, raftfsm.VacuumOptions{
		BytesPerSecond: req.GetBytesPerSecond(),
		Erase:          req.GetErase(),
		Progress: func(p raftfsm.VacuumProgress) {
			if err := send(&pb.VacuumMemberResponse{File: file, CopiedBytes: p.Copied, TotalBytes: p.Total}); err != nil {
				cancel(err)
			}
		},
	})
	if err != nil {
		return err
	}
	return send(&pb.VacuumMemberResponse{
		File: file, Done: true, BeforeBytes: r.Before, AfterBytes: r.After, HeldSeconds: r.Held.Seconds(), Member: s.node.Status().NodeID,
		Erased: req.GetErase(),
	})
}

// CheckMember verifies a copy of this member's state.
func (s *maintenanceService) CheckMember(req *pb.CheckMemberRequest, stream pb.MaintenanceService_CheckMemberServer) error {
	if err := s.checkMember(req.GetMember()); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	r, err := s.node.Check(ctx, func(phase string) {
		if err := stream.Send(&pb.CheckMemberResponse{Phase: phase}); err != nil {
			cancel(err)
		}
	})
	if err != nil {
		return err
	}
	for i := range r.Findings {
		if err := stream.Send(&pb.CheckMemberResponse{Finding: viewFinding(&r.Findings[i])}); err != nil {
			return err
		}
	}
	summary := &pb.CheckSummary{
		Member: r.NodeID, Index: r.Position.Index, Hash: hex16(r.Hash), LiveTasks: r.LiveTasks, Records: r.Records, LogEntries: r.LogEntries,
		Findings: uint64(r.Total),
	}
	for _, h := range r.Hashes {
		summary.Hashes = append(summary.Hashes, &pb.StateHash{Index: h.Index, Hash: hex16(h.Hash)})
	}
	return stream.Send(&pb.CheckMemberResponse{Summary: summary})
}

// hex16 formats a state hash or timeline ID as 16 hexadecimal digits.
func hex16(n uint64) string { return fmt.Sprintf("%016x", n) }

func viewFinding(f *raftfsm.Finding) *pb.CheckFinding {
	out := &pb.CheckFinding{File: f.File, Part: f.Part, Text: f.Text, Grave: f.Grave}
	for _, id := range f.Tasks {
		out.TaskIds = append(out.TaskIds, id.String())
	}
	return out
}
