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

// A worker sends the output of its running tasks in chunks, to any member. That member stores the
// chunks itself: they are not replicated, so writing them costs no log entry.
//
// Each chunk names its task, its queue and the token of its lease, a number that increases with
// each new lease. The member checks them against its own state, so that a worker can write only to
// tasks that it has leased. A lease that passes is cached as a writer, which also limits the rate
// of its output.

// Member is the part of the node that the output service uses.
type Member interface {
	node.Reader
	node.Follower
	node.Roster
	node.OutputKeeper
}

const (
	// maxChunks limits the chunks of a request, and maxData limits the bytes of a chunk.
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
	// ReadOutput sends a request to the member at an address.
	ReadOutput(
		ctx context.Context, address string, req *pb.ReadOutputRequest,
	) (*pb.ReadOutputResponse, error)
}

// Service implements rowlock.v1.OutputService.
type Service struct {
	pb.UnimplementedOutputServiceServer
	node    Member
	members Members
	now     func() time.Time
	teams   func() *task.Teams

	mu      sync.Mutex         // guards writers
	writers map[uint64]*writer // by lease token
}

// New returns a member's output service.
func New(n Member, m Members, now func() time.Time) *Service {
	return &Service{
		node:    n,
		members: m,
		now:     now,
		teams:   func() *task.Teams { return nil },
		writers: map[uint64]*writer{},
	}
}

// ShareBy sets the source of the teams between which the stored output is shared. It must precede
// the first request.
func (s *Service) ShareBy(teams func() *task.Teams) { s.teams = teams }

// writer is a lease that writes to this member. Its fields do not change once it is in the cache.
type writer struct {
	id      task.ID
	queue   string
	team    task.Team
	checked time.Time     // when the lease was last verified
	limiter *rate.Limiter // limits the bytes that it writes
}

// fresh reports whether the writer can be used without verifying its lease again.
func (w *writer) fresh(now time.Time) bool { return now.Sub(w.checked).Abs() < writerCacheTTL }

// errUnknownLease means that the lease is not in this member's state, which may be behind the
// leader's.
var errUnknownLease = fault.New(codes.FailedPrecondition, "stale_token",
	"the task had no lease with this token")

// WriteOutput stores chunks on this member. It is not forwarded to the leader.
func (s *Service) WriteOutput(
	ctx context.Context, req *pb.WriteOutputRequest,
) (*pb.WriteOutputResponse, error) {
	chunks := req.GetChunks()
	if len(chunks) > maxChunks {
		return nil, fault.OverLimit("chunks", len(chunks), "chunks", maxChunks, fault.SplitRequest)
	}
	ids, err := checkAll(permit.From(ctx), chunks)
	if err != nil {
		return nil, err
	}

	response := &pb.WriteOutputResponse{}
	caughtUp := s.node.Serving() // a serving leader has applied every lease
	for i, chunk := range chunks {
		w, err := s.writer(ctx, ids[i], chunk)

		// A follower may not have applied the lease yet. It catches up at most once per request.
		if errors.Is(err, errUnknownLease) && !caughtUp {
			if err := s.members.CatchUp(ctx, s.node); err != nil {
				return nil, err
			}
			caughtUp = true
			w, err = s.writer(ctx, ids[i], chunk)
		}

		// A refused chunk does not fail the others, which may belong to other leases.
		if _, refused := errors.AsType[*fault.Error](err); refused {
			refusal := &pb.Refusal{Token: chunk.GetToken(), Status: fault.Part(err)}
			response.Refused = append(response.Refused, refusal)
			continue
		}
		if err != nil {
			return nil, err
		}

		if err := s.storeChunk(ids[i], w, chunk); err != nil {
			return nil, err
		}
	}
	return response, nil
}

// checkAll validates and authorizes all chunks before any is stored. Service.writer later verifies
// that each task is in its chunk's queue.
func checkAll(p *permit.Permit, chunks []*pb.OutputChunk) ([]task.ID, error) {
	ids := make([]task.ID, len(chunks))
	queues := make([]string, len(chunks))
	for i, chunk := range chunks {
		id, err := check(chunk)
		if err != nil {
			return nil, err
		}
		ids[i] = id
		queues[i] = chunk.GetQueue()
	}
	return ids, p.Queue(queues...)
}

// check validates a chunk, and returns the ID of its task.
func check(chunk *pb.OutputChunk) (task.ID, error) {
	id, err := message.TaskID("chunks.task_id", chunk.GetTaskId())
	if err != nil {
		return 0, err
	}
	if chunk.GetToken() == 0 || chunk.GetSequence() == 0 || chunk.GetAttempt() == 0 {
		return 0, fault.Invalid(
			"chunks.token, chunks.attempt and chunks.sequence are required: use the lease's token and attempt, and number the chunks from 1")
	}
	if size := len(chunk.GetData()); size > maxData {
		return 0, fault.OverLimit("chunks.data", size, "bytes", maxData, "split the chunk")
	}
	return id, message.CheckQueue("chunks.", "queue", chunk.GetQueue())
}

// writer returns the writer for a chunk's lease, if the task has or recently had that lease.
func (s *Service) writer(ctx context.Context, id task.ID, chunk *pb.OutputChunk) (*writer, error) {
	now := s.now()
	s.mu.Lock()
	cached := s.writers[chunk.GetToken()]
	s.mu.Unlock()
	verifiedBefore := cached != nil && cached.id == id && cached.queue == chunk.GetQueue()
	if verifiedBefore && cached.fresh(now) {
		return cached, nil
	}

	var current task.Task
	err := s.node.Read(ctx, true /* stale */, func(v *raftfsm.View) (err error) {
		current, _, err = v.Task(id)
		return err
	})
	if err != nil {
		return nil, err
	}
	if !mayWrite(chunk, &current, verifiedBefore, now) {
		return nil, errUnknownLease
	}

	// Replace the entry instead of updating it, because other goroutines may be reading it.
	verified := &writer{
		id:      id,
		queue:   chunk.GetQueue(),
		team:    s.teams().Of(chunk.GetQueue()),
		checked: now,
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if verifiedBefore {
		verified.limiter = cached.limiter
	} else {
		verified.limiter = rate.NewLimiter(sustained, burst)
		s.evictWriters(now)
	}
	s.writers[chunk.GetToken()] = verified
	return verified, nil
}

// mayWrite reports whether a chunk's lease may write to a task. t is the zero Task if it does not
// exist, and verifiedBefore says that this member has already accepted the lease.
func mayWrite(chunk *pb.OutputChunk, t *task.Task, verifiedBefore bool, now time.Time) bool {
	if exists := t.ID != 0; !exists {
		return false
	}
	// The caller was authorized for the chunk's queue, so the task must be in that queue, or have
	// been moved from there to a dead-letter queue.
	if chunk.GetQueue() != t.Queue && chunk.GetQueue() != t.OriginQueue {
		return false
	}
	if chunk.GetAttempt() > uint32(t.Attempt)+1 {
		return false
	}

	// The task has only the token of its latest lease. Tokens increase, so a smaller one may be
	// that of an earlier lease, whose output is late.
	if chunk.GetToken() < t.Token {
		sinceLatestLease := now.Sub(time.UnixMicro(t.StartedAt))
		return verifiedBefore || sinceLatestLease < lateWriteWindow
	}
	return chunk.GetToken() == t.Token
}

// evictWriters frees space in the cache for another writer. The caller must hold mu.
func (s *Service) evictWriters(now time.Time) {
	if len(s.writers) < maxWriters {
		return
	}

	for token, w := range s.writers {
		if !w.fresh(now) {
			delete(s.writers, token)
		}
	}

	// If all writers are fresh, evict arbitrary ones.
	for token := range s.writers {
		if len(s.writers) < maxWriters {
			return
		}
		delete(s.writers, token)
	}
}

// storeChunk stores a chunk. If the lease exceeds its rate limit, only the number of dropped bytes
// is stored.
func (s *Service) storeChunk(id task.ID, w *writer, chunk *pb.OutputChunk) error {
	kept := &pb.OutputChunk{
		At:           chunk.GetAt(),
		DroppedBytes: chunk.GetDroppedBytes(),
		Data:         chunk.GetData(),
	}
	size := len(chunk.GetData())
	allowed := w.limiter.AllowN(s.now(), size)
	if !allowed {
		kept.DroppedBytes = kept.GetDroppedBytes() + uint64(size)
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
		Task:     uint64(id),
		Token:    chunk.GetToken(),
		Attempt:  chunk.GetAttempt(),
		Sequence: chunk.GetSequence(),
		Data:     data,
		Team:     string(w.team),
	})
	switch {
	case errors.Is(err, raftfsm.ErrNoOutput):
		return fault.New(codes.FailedPrecondition, "no_output", "%v", err)
	case errors.Is(err, raftfsm.ErrNoSpace):
		// A full disk refuses new tasks with a retry delay. Output is refused without one, because
		// retrying is pointless.
		return fault.New(codes.FailedPrecondition, "no_output",
			"this member is not storing task output: its disk is nearly full")
	}
	return err
}
