package rpc

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/internal/base/inprocess"
	"github.com/rowlock/rowlock/internal/base/zoneinfo"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// clusterNode is the part of the node that the cluster service uses.
type clusterNode interface {
	node.State
	node.Archivist
	node.Roster
	node.Membership
	node.Timekeeper
}

// clusterService implements rowlock.v1.ClusterService.
type clusterService struct {
	pb.UnimplementedClusterServiceServer
	node      clusterNode
	peers     *members.Peers
	version   string
	api       string // this member's advertised API address
	http      string // its advertised HTTP address
	now       func() time.Time
	agreedNow func() time.Time    // the clock of the backups' times
	backups   func() BackupStatus // may be nil
}

// GetStatus returns this member's view of the cluster. It does not need a leader.
func (s *clusterService) GetStatus(ctx context.Context, req *pb.GetStatusRequest) (*pb.GetStatusResponse, error) {
	st := s.node.Status()
	out := &pb.GetStatusResponse{
		ClusterId: st.ClusterID, NodeId: st.NodeID, Role: st.State, LeaderAddress: st.LeaderAddress,
		Term: st.Term, CommitIndex: st.CommitIndex, AppliedIndex: st.AppliedIndex, CheckpointIndex: st.DurableIndex,
		Version: s.version, FeatureLevel: st.FeatureLevel, SupportedLevel: st.SupportedLevel, LogBytes: st.LogBytes, StateBytes: st.StateBytes, Degraded: st.Degraded,
		HttpAddress: s.http, WallTime: message.TimestampOf(s.now()), TimeZoneData: zoneinfo.Version(),
		StateTime: message.Timestamp(st.StateTime), Founded: st.LastIndex > 0,
		Self: &pb.Member{Id: st.NodeID, ServerId: st.ServerID, Address: st.Address}, Condition: members.ViewCondition(&st.Condition),
	}
	if st.MaxFeatureLevel != 0 {
		out.MaxFeatureLevel = &st.MaxFeatureLevel
	}
	for _, problem := range st.Problems {
		out.Problems = append(out.Problems, &pb.MemberProblem{Code: problem.Code, Message: problem.Message})
	}
	for _, m := range st.Members {
		if m.Leader {
			out.LeaderId = m.NodeID
		}
		member := viewMember(m)
		out.Members = append(out.Members, member)
		if m.ServerID == st.ServerID {
			out.Self = member
		}
	}
	if req.GetProbe() && out.GetLeaderId() == "" {
		s.probe(ctx, &st, out.GetMembers())
	}
	s.node.Inspect(func(state task.View) {
		out.LiveTasks = state.LiveTasks()
		out.Timeline = viewTimeline(state.Timeline())
		if why, suspended := state.Suspended(); suspended {
			out.SuspendedSince = message.Timestamp(why.Since)
			out.SuspendedWhy = why.Why
		}
	})
	out.Archive = archiveStatus(s.node)
	return out, nil
}

// probe calls the other members, and sets the problem of those that do not respond. views are the
// messages of st.Members.
func (s *clusterService) probe(ctx context.Context, st *raftfsm.Status, views []*pb.Member) {
	list := make([]raftfsm.MemberState, len(st.Members))
	for i, m := range st.Members {
		list[i].Member = m
	}
	s.peers.Confirm(ctx, list, st.ServerID)
	for i := range list {
		if list[i].Problem != "" {
			views[i].Problem = &list[i].Problem
		}
		if list[i].Replaced {
			views[i].Replaced = new(true)
		}
	}
}

func viewMember(m raftfsm.Member) *pb.Member {
	role := "standby"
	if m.Voter {
		role = "voter"
	}
	return &pb.Member{Id: m.NodeID, Address: m.Address, Role: role, Leader: m.Leader, ServerId: m.ServerID}
}

// ListMembers returns the state of every member, sorted by node ID.
func (s *clusterService) ListMembers(ctx context.Context, _ *pb.ListMembersRequest) (*pb.ListMembersResponse, error) {
	list, err := s.node.ProbedMembers(ctx)
	if err != nil {
		return nil, err
	}
	own := s.node.Describe().ServerID
	s.peers.Confirm(ctx, list, own)
	out := &pb.ListMembersResponse{}
	for i := range list {
		m := &list[i]
		if m.Member.ServerID == own {
			m.API = s.api
			m.Version = s.version
		}
		out.Members = append(out.Members, &pb.MemberState{
			Member:    viewMember(m.Member),
			Reachable: m.Problem == "", Problem: m.Problem, Healthy: m.Healthy, ApiAddress: m.API, Version: m.Version,
			FeatureLevel: m.FeatureLevel, LastIndex: m.LastIndex, AppliedIndex: m.AppliedIndex,
			LastContactSeconds: m.LastContact.Round(time.Millisecond).Seconds(), Held: m.Held,
			Condition: members.ViewCondition(m.Condition), SilentSeconds: m.Silent.Round(time.Millisecond).Seconds(),
		})
	}
	slices.SortStableFunc(out.Members, func(a, b *pb.MemberState) int {
		return strings.Compare(a.GetMember().GetId(), b.GetMember().GetId())
	})
	return out, nil
}

// JoinCluster adds a server to the cluster. It is audited only if it may have changed the
// membership, because members repeat the request at every start, and a refused server does so twice
// a second.
func (s *clusterService) JoinCluster(ctx context.Context, req *pb.JoinClusterRequest) (*pb.JoinClusterResponse, error) {
	joiner := req.GetMember()
	known := slices.ContainsFunc(s.node.Status().Members, func(m raftfsm.Member) bool {
		return m.ServerID == joiner.GetServerId() && m.Address == joiner.GetAddress()
	})
	err := s.join(ctx, req)
	refused := err != nil && !errors.Is(err, raftfsm.ErrUnknownOutcome)
	if known || refused {
		node.SkipAudit(ctx)
	}
	if err != nil {
		return nil, err
	}
	return &pb.JoinClusterResponse{Member: joiner}, nil
}

func (s *clusterService) join(ctx context.Context, req *pb.JoinClusterRequest) error {
	m := req.GetMember()
	switch own := s.node.Status().ClusterID; {
	case m.GetServerId() == "" || m.GetAddress() == "":
		return fault.Invalid("member.server_id and member.address are required")
	case req.GetClusterId() != own:
		return fault.New(codes.FailedPrecondition, "other_cluster", "this is cluster %s, not %s", own, req.GetClusterId())
	case s.node.Status().Address == inprocess.Addr:
		return fault.Invalid("an embedded server cannot have other members: start its directory with 'rowlock server' first")
	}
	return s.node.Join(ctx, m.GetServerId(), m.GetAddress(), req.GetFeatureLevel())
}

// RemoveMember removes a member from the cluster.
func (s *clusterService) RemoveMember(ctx context.Context, req *pb.RemoveMemberRequest) (*pb.RemoveMemberResponse, error) {
	return &pb.RemoveMemberResponse{}, s.change(req, func() error { return s.node.Remove(ctx, req.GetId()) })
}

// PromoteMember makes a standby a voter.
func (s *clusterService) PromoteMember(ctx context.Context, req *pb.PromoteMemberRequest) (*pb.PromoteMemberResponse, error) {
	return &pb.PromoteMemberResponse{}, s.change(req, func() error { return s.node.Promote(ctx, req.GetId()) })
}

// DemoteMember makes a voter a standby.
func (s *clusterService) DemoteMember(ctx context.Context, req *pb.DemoteMemberRequest) (*pb.DemoteMemberResponse, error) {
	return &pb.DemoteMemberResponse{}, s.change(req, func() error { return s.node.Demote(ctx, req.GetId()) })
}

// TransferLeadership makes another voter the leader.
func (s *clusterService) TransferLeadership(ctx context.Context, req *pb.TransferLeadershipRequest) (*pb.TransferLeadershipResponse, error) {
	if err := s.refuseWrongClock(req.GetId()); err != nil {
		return nil, err
	}
	if err := s.node.Transfer(ctx, req.GetId()); err != nil {
		return nil, err
	}
	return &pb.TransferLeadershipResponse{LeaderId: s.newLeader(ctx)}, nil
}

// newLeader waits briefly for this member to learn the new leader, and returns its node ID. It
// returns "" on timeout.
func (s *clusterService) newLeader(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, members.LeaderPatience)
	defer cancel()
	ticker := time.NewTicker(members.LeaderPoll)
	defer ticker.Stop()
	for {
		for _, m := range s.node.Status().Members {
			if m.Leader {
				return m.NodeID
			}
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return ""
		}
	}
}

// change checks that the request names a member, and then calls fn.
func (s *clusterService) change(req interface{ GetId() string }, fn func() error) error {
	if req.GetId() == "" {
		return fault.Invalid("id is required: the node ID of a member")
	}
	return fn()
}

// ResumeCluster resumes a suspended cluster.
func (s *clusterService) ResumeCluster(ctx context.Context, _ *pb.ResumeClusterRequest) (*pb.ResumeClusterResponse, error) {
	r, err := node.Propose(ctx, s.node, &task.ResumeCluster{}, true)
	if err != nil {
		return nil, err
	}
	return &pb.ResumeClusterResponse{Resumed: r.Items[0].Other == 1}, nil
}

func viewTimeline(t task.Timeline) *pb.Timeline {
	v := &pb.Timeline{Id: hex16(t.ID)}
	if t.ID != 0 {
		v.Parent = hex16(t.Parent)
		v.Index = t.Index
		v.Time = message.Timestamp(t.Time)
	}
	return v
}
