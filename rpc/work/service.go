package work

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/slots"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Service implements rowlock.v1.WorkerService. It owns the dispatcher, which leases tasks to workers.
type Service struct {
	pb.UnimplementedWorkerServiceServer
	node     node.Lessor
	nodeID   string
	now      func() time.Time
	dispatch *dispatcher
	metrics  *sessionMetrics
	turns    turns

	receivers sync.WaitGroup // the streams' receiving goroutines

	waiting *slots.Pool // the unary requests that are waiting for tasks

	steps runningSteps

	replays replayCache
	retries atomic.Int32 // see Stats.Retries

	mu       sync.Mutex           // guards unlisted
	unlisted map[uint64]*unlisted // by session, for sessions that use unary requests
}

// New returns a member's worker service. At most waiting unary requests can wait for tasks at a
// time. memory is the budget in bytes for payloads that are being sent.
func New(n node.Lessor, waiting int, memory int64, now func() time.Time, log *slog.Logger) *Service {
	s := &Service{
		node: n, nodeID: n.Status().NodeID, now: now, waiting: slots.New(waiting),
		metrics: newSessionMetrics(), turns: newTurns(memory), unlisted: map[uint64]*unlisted{},
	}
	s.dispatch = newDispatcher(n, log, newDispatchMetrics(), s.forget)
	n.Sessions().SetDispatcher(s.dispatch)
	return s
}

// Dispatcher returns the dispatcher, which the node calls while this member is the leader.
func (s *Service) Dispatcher() raftfsm.Dispatcher { return s.dispatch }

// Run dispatches tasks until ctx is done.
func (s *Service) Run(ctx context.Context) { s.dispatch.run(ctx) }

// Stop ends all streams and waiting requests, and permanently stops dispatching.
func (s *Service) Stop() { s.dispatch.stop() }

// Wait returns when the goroutines of all streams have ended. The gRPC server must have been stopped.
func (s *Service) Wait() { s.receivers.Wait() }

// Stats is a snapshot of the dispatcher's state.
type Stats struct {
	Leads  bool // whether this member dispatches tasks
	Takers int  // streams and waiting unary requests that are being served
	Full   int  // streams whose outbox is full because the worker is not reading

	Retries     int // exchanges that wait for an earlier request with the same ID
	ReplayBytes int // size of the responses that are cached for retried exchanges
}

// Stats returns the dispatcher's current state.
func (s *Service) Stats() Stats {
	out := s.dispatch.stats()
	out.Retries = int(s.retries.Load())
	out.ReplayBytes = s.replays.size()
	return out
}
