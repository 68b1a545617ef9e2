package output

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// Member is the part of the node that the output service uses.
type Member interface {
	node.Reader
	node.Follower
	node.Roster
	node.OutputKeeper
}

const (
	maxChunks = 1000
	maxData   = 128 << 10
	// A lease may write burst bytes at once, and sustained bytes per second after that. The SDK's
	// workers stay well below these limits.
	burst     = 4 << 20
	sustained = 64 << 10
	// lateWriteWindow is how long a lease may still write after the task was leased again, because
	// its last output can arrive after its outcome.
	lateWriteWindow = time.Minute
	// writerCacheTTL is how long a verified lease is cached, and maxWriters limits the size of the
	// cache.
	writerCacheTTL = time.Minute
	maxWriters     = 20_000
)

// Members sends requests to the other members.
type Members interface {
	// CatchUp waits until the follower n has applied all writes that were acknowledged before the
	// call.
	CatchUp(ctx context.Context, n node.Follower) error
	ReadOutput(ctx context.Context, address string, req *pb.ReadOutputRequest) (*pb.ReadOutputResponse, error)
}

// Service implements rowlock.v1.OutputService.
type Service struct {
	pb.UnimplementedOutputServiceServer
	node    Member
	members Members
	now     func() time.Time
	teams   func() *task.Teams

	mu      sync.Mutex // guards writers
	writers map[uint64]*writer
}

// New returns a member's output service.
func New(n Member, m Members, now func() time.Time) *Service {
	return &Service{node: n, members: m, now: now, teams: func() *task.Teams { return nil }, writers: map[uint64]*writer{}}
}

// ShareBy sets the source of the teams between which the stored output is shared. It must precede
// the first request.
func (s *Service) ShareBy(teams func() *task.Teams) { s.teams = teams }

// writer is a lease that writes to this member.
type writer struct {
	id      task.ID
	queue   string
	team    task.Team
	checked time.Time
	limiter *rate.Limiter // limits the bytes that it writes
}

// errUnknownLease means that the lease is not in this member's state, which may be behind the
// leader's.
var errUnknownLease = fault.New(codes.FailedPrecondition, "stale_token", "the task had no lease with this token")

// WriteOutput stores chunks on this member. It is not forwarded to the leader.
func (s *Service) WriteOutput(ctx context.Context, req *pb.WriteOutputRequest) (*pb.WriteOutputResponse, error) {
	if n := len(req.GetChunks()); n > maxChunks {
		return nil, fault.OverLimit("chunks", n, "chunks", maxChunks, fault.SplitRequest)
	}
	ids, err := checkAll(permit.From(ctx), req.GetChunks())
	if err != nil {
		return nil, err
	}
	out := &pb.WriteOutputResponse{}
	caughtUp := s.node.Serving()
	for i, c := range req.GetChunks() {
		id := ids[i]
		w, err := s.writer(ctx, id, c)
		if errors.Is(err, errUnknownLease) && !caughtUp {
			if err := s.members.CatchUp(ctx, s.node); err != nil {
				return nil, err
			}
			caughtUp = true
			w, err = s.writer(ctx, id, c)
		}
		var refusal *fault.Error
		switch {
		case errors.As(err, &refusal):
			out.Refused = append(out.Refused, &pb.Refusal{Token: c.GetToken(), Status: fault.Part(err)})
			continue
		case err != nil:
			return nil, err
		}
		if err := s.storeChunk(id, w, c); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// checkAll validates and authorizes all chunks before any is stored. Service.writer later verifies
// that each task is in its chunk's queue.
func checkAll(p *permit.Permit, chunks []*pb.OutputChunk) (ids []task.ID, err error) {
	ids = make([]task.ID, len(chunks))
	queues := make([]string, len(chunks))
	for i, c := range chunks {
		if ids[i], err = check(c); err != nil {
			return nil, err
		}
		queues[i] = c.GetQueue()
	}
	return ids, p.Queue(queues...)
}

func check(c *pb.OutputChunk) (task.ID, error) {
	id, err := message.TaskID("chunks.task_id", c.GetTaskId())
	switch {
	case err != nil:
		return 0, err
	case c.GetToken() == 0 || c.GetSequence() == 0 || c.GetAttempt() == 0:
		return 0, fault.Invalid(
			"chunks.token, chunks.attempt and chunks.sequence are required: use the lease's token and attempt, and number the chunks from 1")
	case len(c.GetData()) > maxData:
		return 0, fault.OverLimit("chunks.data", len(c.GetData()), "bytes", maxData, "split the chunk")
	}
	return id, message.CheckQueue("chunks.", "queue", c.GetQueue())
}

// writer returns the writer for a chunk's lease, if the task has or recently had that lease.
func (s *Service) writer(ctx context.Context, id task.ID, c *pb.OutputChunk) (*writer, error) {
	now := s.now()
	s.mu.Lock()
	w := s.writers[c.GetToken()]
	s.mu.Unlock()
	of := w != nil && w.id == id && w.queue == c.GetQueue()
	if of && now.Sub(w.checked).Abs() < writerCacheTTL {
		return w, nil
	}
	var t task.Task
	err := s.node.Read(ctx, true, func(v *raftfsm.View) (err error) {
		t, _, err = v.Task(id)
		return err
	})
	replaced := c.GetToken() < t.Token && (of || now.Sub(time.UnixMicro(t.StartedAt)) < lateWriteWindow)
	switch {
	case err != nil:
		return nil, err
	case t.ID == 0, c.GetQueue() != t.Queue && c.GetQueue() != t.OriginQueue, c.GetToken() != t.Token && !replaced, c.GetAttempt() > uint32(t.Attempt)+1:
		return nil, errUnknownLease
	}
	team := s.teams().Of(c.GetQueue())
	s.mu.Lock()
	defer s.mu.Unlock()
	if !of {
		w = &writer{limiter: rate.NewLimiter(sustained, burst)}
		s.evictWriters(now)
	}
	// Replace the entry instead of updating it, because other goroutines may be reading it.
	s.writers[c.GetToken()] = &writer{id: id, queue: c.GetQueue(), team: team, checked: now, limiter: w.limiter}
	return s.writers[c.GetToken()], nil
}

// evictWriters frees space in the cache for another writer. The caller must hold mu.
func (s *Service) evictWriters(now time.Time) {
	if len(s.writers) < maxWriters {
		return
	}
	for token, w := range s.writers {
		if now.Sub(w.checked).Abs() >= writerCacheTTL {
			delete(s.writers, token)
		}
	}
	for token := range s.writers {
		if len(s.writers) < maxWriters {
			return
		}
		delete(s.writers, token)
	}
}

// storeChunk stores a chunk. If the lease exceeds its rate limit, only the number of dropped bytes
// is stored.
func (s *Service) storeChunk(id task.ID, w *writer, c *pb.OutputChunk) error {
	kept := &pb.OutputChunk{At: c.GetAt(), DroppedBytes: c.GetDroppedBytes(), Data: c.GetData()}
	if !w.limiter.AllowN(s.now(), len(c.GetData())) {
		kept.DroppedBytes = kept.GetDroppedBytes() + uint64(len(c.GetData()))
		kept.Data = nil
	}
	if len(kept.GetData()) == 0 && kept.GetDroppedBytes() == 0 {
		return nil
	}
	data, err := proto.Marshal(kept)
	if err != nil {
		return err
	}
	err = s.node.WriteOutput(&raftfsm.OutputRecord{
		Task: uint64(id), Token: c.GetToken(), Attempt: c.GetAttempt(), Sequence: c.GetSequence(), Data: data, Team: string(w.team),
	})
	switch {
	case errors.Is(err, raftfsm.ErrNoOutput):
		return fault.New(codes.FailedPrecondition, "no_output", "%v", err)
	case errors.Is(err, raftfsm.ErrNoSpace): // reported without a retry delay, unlike for new tasks, because retrying is pointless
		return fault.New(codes.FailedPrecondition, "no_output", "this member is not storing task output: its disk is nearly full")
	}
	return err
}
