package members

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/rpc/output"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// Dialer is the part of the node that connects to other members.
type Dialer interface {
	DialPeer(ctx context.Context, address string) (net.Conn, error)
}

// Member is the part of the node that serves requests from other members.
type Member interface {
	node.Writer
	node.Roster
	node.Copier
	node.Restorer
	node.OutputKeeper
	SetStandby(standby bool) error
}

const (
	// Window is the flow control window of a stream and of a connection: large enough that a batch of 4 MiB or a burst
	// of leases isn't held up by a round trip.
	Window = 4 << 20
	// Buffer is what is read and written by one system call.
	Buffer = 128 << 10
)

// Peers are gRPC connections to the other members, by Raft address. The node dials them, and checks whom it meets.
type Peers struct {
	dial func(ctx context.Context, address string) (net.Conn, error)
	lane int // long calls of a connection

	mu    sync.Mutex // guards conns
	conns map[string]*Lanes
}

var _ raftfsm.Discoverer = (*Peers)(nil)

// NewPeers makes connections to the members that the node knows; so many long calls share one.
func NewPeers(n Dialer, lane int) *Peers {
	return &Peers{dial: n.DialPeer, lane: lane, conns: map[string]*Lanes{}}
}

// Conn returns the connections to an address, which are made when they are first used.
func (p *Peers) Conn(address string) (*Lanes, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns == nil {
		return nil, fault.ErrStopping
	}
	if c := p.conns[address]; c != nil {
		return c, nil
	}
	c, err := NewLanes(p.lane, 0, func() (*grpc.ClientConn, error) { return p.connect(address) })
	if err != nil {
		return nil, err
	}
	p.conns[address] = c
	return c, nil
}

func (p *Peers) connect(address string) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+address,
		grpc.WithContextDialer(p.dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           grpcbackoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: 3 * time.Second,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.WithStaticStreamWindowSize(Window), grpc.WithStaticConnWindowSize(2*Window),
		grpc.WithReadBufferSize(Buffer), grpc.WithWriteBufferSize(Buffer),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(16*message.MaxMessage), grpc.MaxCallSendMsgSize(message.MaxMessage)),
		grpc.WithDisableServiceConfig(),
	)
}

// Describe asks a member how it does.
func (p *Peers) Describe(ctx context.Context, address string) (raftfsm.Description, error) {
	c, err := p.Conn(address)
	if err != nil {
		return raftfsm.Description{}, err
	}
	d, err := pb.NewPeerServiceClient(c).Describe(ctx, &pb.DescribeRequest{})
	if err != nil {
		return raftfsm.Description{}, plainly(err)
	}
	var sums []raftfsm.Checksum
	for _, c := range d.GetChecksums() {
		sums = append(sums, raftfsm.Checksum{Index: c.GetIndex(), Hash: c.GetHash()})
	}
	return raftfsm.Description{
		NodeID: d.GetSelf().GetId(), ServerID: d.GetSelf().GetServerId(), ClusterID: d.GetClusterId(), Address: d.GetSelf().GetAddress(),
		API: d.GetApiAddress(), Version: d.GetVersion(), FeatureLevel: d.GetFeatureLevel(),
		LastIndex: d.GetLastIndex(), LastTerm: d.GetLastTerm(), AppliedIndex: d.GetAppliedIndex(),
		LastContact: time.Duration(d.GetLastContactSeconds() * float64(time.Second)), Held: d.GetHeld(),
		Checksums: sums, Condition: readCondition(d.GetCondition()),
	}, nil
}

// plainly says in few words why a member didn't answer: gRPC's words end with those of the system.
func plainly(err error) error {
	s := status.Convert(err)
	if s.Code() == codes.DeadlineExceeded {
		return errors.New("it does not respond")
	}
	parts := strings.Split(strings.Trim(s.Message(), `"`), ": ")
	return errors.New("it is unreachable: " + strings.Trim(parts[len(parts)-1], `"`))
}

// SetStandby has a member ask to stay a standby, or no longer.
func (p *Peers) SetStandby(ctx context.Context, address string, standby bool) error {
	c, err := p.Conn(address)
	if err != nil {
		return err
	}
	_, err = pb.NewPeerServiceClient(c).SetStandby(ctx, &pb.SetStandbyRequest{Standby: standby})
	return err
}

// Judge has a member, which leads, compare the members' states now.
func (p *Peers) Judge(ctx context.Context, address string) error {
	c, err := p.Conn(address)
	if err != nil {
		return err
	}
	if _, err = pb.NewPeerServiceClient(c).Judge(ctx, &pb.JudgeRequest{}); err != nil {
		return plainly(err)
	}
	return nil
}

// ReadIndex asks a member, which leads, which entry has all that was acknowledged.
func (p *Peers) ReadIndex(ctx context.Context, address string) (uint64, error) {
	c, err := p.Conn(address)
	if err != nil {
		return 0, err
	}
	answer, err := pb.NewPeerServiceClient(c).ReadIndex(ctx, &pb.ReadIndexRequest{})
	if err != nil {
		return 0, plainly(err)
	}
	return answer.GetIndex(), nil
}

// Close ends all connections.
func (p *Peers) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	var errs []error
	for _, c := range p.conns {
		errs = append(errs, c.Close())
	}
	p.conns = nil
	return errors.Join(errs...)
}

// imagePart is how many bytes of a state file travel in one message.
const imagePart = 256 << 10

// SendImage has a member keep a prepared state file.
func (p *Peers) SendImage(ctx context.Context, address string, a raftfsm.ImageAnnouncement, image io.Reader) error {
	c, err := p.Conn(address)
	if err != nil {
		return err
	}
	stream, err := pb.NewPeerServiceClient(c).SendImage(ctx)
	if err != nil {
		return plainly(err)
	}
	m := &pb.SendImageRequest{Term: a.Term, After: a.After, Sha256: a.SHA256[:], Size: a.Size}
	buf := make([]byte, imagePart)
	for {
		n, err := io.ReadFull(image, buf)
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return err
		}
		m.Data = buf[:n]
		if n == 0 || stream.Send(m) != nil { // what is wrong comes with the answer
			break
		}
		m = &pb.SendImageRequest{}
	}
	_, err = stream.CloseAndRecv()
	if s := status.Convert(err); err != nil && fault.Reason(s) != "" {
		return errors.New(s.Message()) // what the member itself says
	}
	if err != nil {
		return plainly(err)
	}
	return nil
}

// Service implements rowlock.v1.PeerService: what the members ask each other.
type Service struct {
	pb.UnimplementedPeerServiceServer
	node    Member
	version string
	api     string // where clients reach this member
}

// NewService makes the service of a member that clients reach at an API address.
func NewService(n Member, version, api string) *Service {
	return &Service{node: n, version: version, api: api}
}

// Describe tells how this member does.
func (s *Service) Describe(context.Context, *pb.DescribeRequest) (*pb.DescribeResponse, error) {
	d := s.node.Describe()
	sums := make([]*pb.Checksum, 0, len(d.Checksums))
	for _, c := range d.Checksums {
		sums = append(sums, &pb.Checksum{Index: c.Index, Hash: c.Hash})
	}
	return &pb.DescribeResponse{
		Self: selfOf(d), ClusterId: d.ClusterID, Version: s.version, FeatureLevel: d.FeatureLevel, ApiAddress: s.api,
		LastIndex: d.LastIndex, LastTerm: d.LastTerm, AppliedIndex: d.AppliedIndex, LastContactSeconds: d.LastContact.Seconds(), Held: d.Held,
		Checksums: sums, Condition: ViewCondition(d.Condition),
	}, nil
}

// ViewCondition shows how a member does; nil stays nil.
func ViewCondition(c *raftfsm.Condition) *pb.Condition {
	if c == nil {
		return nil
	}
	return &pb.Condition{
		Degraded: c.Degraded, Unfit: c.Unfit, Full: c.Full, Follows: c.Follows, BehindSeconds: c.Behind.Seconds(),
		DiskFreeBytes: c.DiskFree, DiskSizeBytes: c.DiskSize, DiskReserveBytes: c.DiskReserve,
		Memory: &pb.MemoryStatus{
			UsedBytes: c.Memory.Used, BudgetBytes: c.Memory.Budget, ClusterBudgetBytes: c.Memory.ClusterBudget,
			LimitedBy: c.Memory.LimitedBy, HeapFull: c.Memory.HeapFull,
		},
	}
}

// readCondition is the reverse of ViewCondition.
func readCondition(c *pb.Condition) *raftfsm.Condition {
	if c == nil {
		return nil
	}
	m := c.GetMemory()
	return &raftfsm.Condition{
		Degraded: c.GetDegraded(), Unfit: c.GetUnfit(), Full: c.GetFull(), Follows: c.GetFollows(),
		Behind:   time.Duration(c.GetBehindSeconds() * float64(time.Second)),
		DiskFree: c.GetDiskFreeBytes(), DiskSize: c.GetDiskSizeBytes(), DiskReserve: c.GetDiskReserveBytes(),
		Memory: raftfsm.MemoryStatus{
			Used: m.GetUsedBytes(), Budget: m.GetBudgetBytes(), ClusterBudget: m.GetClusterBudgetBytes(),
			LimitedBy: m.GetLimitedBy(), HeapFull: m.GetHeapFull(),
		},
	}
}

// Judge compares the members' states now, if this member leads.
func (s *Service) Judge(context.Context, *pb.JudgeRequest) (*pb.JudgeResponse, error) {
	return &pb.JudgeResponse{}, s.node.Judge()
}

// ReadIndex tells which entry has all that was acknowledged, if this member leads.
func (s *Service) ReadIndex(ctx context.Context, _ *pb.ReadIndexRequest) (*pb.ReadIndexResponse, error) {
	index, err := s.node.ReadIndex(ctx)
	return &pb.ReadIndexResponse{Index: index}, err
}

// RecordAction has a member, which leads, put a note into the audit.
func (p *Peers) RecordAction(ctx context.Context, address string, n task.AuditNote) error {
	c, err := p.Conn(address)
	if err != nil {
		return err
	}
	_, err = pb.NewPeerServiceClient(c).RecordAction(ctx, &pb.RecordActionRequest{
		Who: n.Who, From: n.From, Action: n.Action, Target: n.Target, Reason: n.Reason, Outcome: n.Outcome,
	})
	return err
}

// RecordAction puts a note of what another member did into the audit, if this member leads.
func (s *Service) RecordAction(ctx context.Context, r *pb.RecordActionRequest) (*pb.RecordActionResponse, error) {
	_, err := node.Propose(ctx, s.node, &task.Audited{Note: task.AuditNote{
		Who: r.GetWho(), From: r.GetFrom(), Action: r.GetAction(), Target: r.GetTarget(), Reason: r.GetReason(), Outcome: r.GetOutcome(),
	}}, true)
	return &pb.RecordActionResponse{}, err
}

// ReadOutput asks a member for what it has of a task's output.
func (p *Peers) ReadOutput(ctx context.Context, address string, req *pb.ReadOutputRequest) (*pb.ReadOutputResponse, error) {
	c, err := p.Conn(address)
	if err != nil {
		return nil, err
	}
	return pb.NewPeerServiceClient(c).ReadOutput(ctx, req)
}

// ReadOutput tells what this member has of a task's output.
func (s *Service) ReadOutput(_ context.Context, req *pb.ReadOutputRequest) (*pb.ReadOutputResponse, error) {
	return output.Local(s.node, req)
}

// ReadActivity requests the parts of a member's activity history that are more complete than the caller's.
func (p *Peers) ReadActivity(ctx context.Context, address string, req *pb.ReadActivityRequest) (*pb.ReadActivityResponse, error) {
	c, err := p.Conn(address)
	if err != nil {
		return nil, err
	}
	return pb.NewPeerServiceClient(c).ReadActivity(ctx, req)
}

// CatchUp returns when a member that doesn't lead has all that was acknowledged before the call.
func (p *Peers) CatchUp(ctx context.Context, n node.Follower) error {
	index, err := p.ReadIndex(ctx, n.OtherLeader())
	if err != nil {
		return fault.Unavailable("not_leader", "cannot get the read index from the leader: %v", err)
	}
	return n.AwaitPassed(ctx, index)
}

func selfOf(d raftfsm.Description) *pb.Member {
	return &pb.Member{Id: d.NodeID, ServerId: d.ServerID, Address: d.Address}
}

// SetStandby has this member ask to stay a standby, or no longer.
func (s *Service) SetStandby(_ context.Context, req *pb.SetStandbyRequest) (*pb.SetStandbyResponse, error) {
	return &pb.SetStandbyResponse{}, s.node.SetStandby(req.GetStandby())
}

// SendImage keeps a state file that all members are about to restore.
func (s *Service) SendImage(stream grpc.ClientStreamingServer[pb.SendImageRequest, pb.SendImageResponse]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	if len(first.GetSha256()) != sha256.Size {
		return fault.Invalid("sha256 has %d bytes, want %d", len(first.GetSha256()), sha256.Size)
	}
	from := message.NewReader(first.GetData(), func() ([]byte, error) {
		m, err := stream.Recv()
		return m.GetData(), err
	})
	a := raftfsm.ImageAnnouncement{
		Term: first.GetTerm(), After: first.GetAfter(), SHA256: [sha256.Size]byte(first.GetSha256()), Size: first.GetSize(),
	}
	if err := s.node.TakeImage(stream.Context(), a, from); err != nil {
		return err
	}
	return stream.SendAndClose(&pb.SendImageResponse{})
}
