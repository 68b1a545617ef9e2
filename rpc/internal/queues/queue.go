package queues

import (
	"context"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/rpc/internal/page"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// Service implements rowlock.v1.QueueService.
type Service struct {
	pb.UnimplementedQueueServiceServer
	node node.Lessor
	now  func() time.Time
}

// New returns the service. It judges the health of queues at the time that now returns.
func New(n node.Lessor, now func() time.Time) *Service {
	return &Service{node: n, now: now}
}

// ListQueues returns a page of the queues that the caller may see, sorted by name.
func (s *Service) ListQueues(ctx context.Context, req *pb.ListQueuesRequest) (*pb.ListQueuesResponse, error) {
	out := &pb.ListQueuesResponse{Lag: node.Lag(s.node, req)}
	var err error
	workers := diagnosis.NewWorkers(s.node.Sessions())
	var exam *diagnosis.Examiner
	out.NextCursor, err = page.Filtered[task.Queue]{
		Kind: page.Queues, Stale: req.GetStale(),
		Fetch: func(v *raftfsm.View, after page.Cursor, limit int) []task.Queue {
			exam = diagnosis.NewExaminer(v, workers, s.now(), permit.From(ctx).Reads)
			return v.Queues(after.Name, limit)
		},
		Advance: func(at *page.Cursor, item *task.Queue) { at.Name = item.Name },
		Visible: func(_ *raftfsm.View, item *task.Queue) (bool, error) { return permit.From(ctx).Covers(item.Name), nil },
		Add: func(item *task.Queue) bool {
			q := viewQueue(item, workers.Serving(exam.View.Memory, item.Name), exam.View.FeatureLevel())
			q.Health = exam.QueueHealth(item)
			q.OpenBreakers = viewOpenBreakers(exam.View, item)
			out.Queues = append(out.Queues, q)
			return true
		},
	}.Read(ctx, s.node, req)
	if err != nil {
		return nil, err
	}
	return out, nil
}

// GetQueue returns a queue's settings, counts and health.
func (s *Service) GetQueue(ctx context.Context, req *pb.GetQueueRequest) (*pb.GetQueueResponse, error) {
	lag := node.Lag(s.node, req)
	q, err := s.read(ctx, req.GetName(), req.GetStale())
	if err != nil {
		return nil, err
	}
	return &pb.GetQueueResponse{Queue: q, Lag: lag}, nil
}

func (s *Service) read(ctx context.Context, name string, stale bool) (out *pb.Queue, err error) {
	if err := message.CheckQueue("", "name", name); err != nil {
		return nil, err
	}
	if err := permit.From(ctx).Queue(name); err != nil {
		return nil, err
	}
	err = s.node.Read(ctx, stale, func(v *raftfsm.View) error {
		q, ok := v.Queue(name)
		if !ok {
			return fault.NotFound("no queue %q", name)
		}
		workers := diagnosis.NewWorkersOf(s.node.Sessions(), name)
		out = viewQueue(&q, workers.Serving(v.Memory, name), v.FeatureLevel())
		if n := v.JournalBytes(name); n > 0 {
			out.JournalBytes = &n
		}
		out.HistoryLimitBytes = new(v.HistoryLimit(&q.Settings))
		out.OpenBreakers = viewOpenBreakers(v, &q)
		out.Health = diagnosis.NewExaminer(v, workers, s.now(), permit.From(ctx).Reads).QueueHealth(&q)
		return nil
	})
	return out, err
}

// queueChange is a request that changes a queue.
type queueChange interface {
	GetName() string
	GetRequestId() string
}

func checkQueueChange(req queueChange) error {
	if err := message.CheckQueue("", "name", req.GetName()); err != nil {
		return err
	}
	return message.CheckRequestID(req.GetRequestId())
}

// SetQueue changes the settings that the request names, and creates the queue if necessary.
func (s *Service) SetQueue(ctx context.Context, req *pb.SetQueueRequest) (*pb.SetQueueResponse, error) {
	if err := checkQueueChange(req); err != nil {
		return nil, err
	}
	cmd, err := setCommand(req)
	if err != nil {
		return nil, err
	}
	cmd.Team = access.From(ctx).TeamIn(req.GetName())
	if req.GetDryRun() {
		return s.preview(ctx, cmd)
	}

	if _, err := node.Propose(ctx, s.node, node.Once(req.GetRequestId(), cmd), false); err != nil {
		return nil, err
	}
	q, err := s.read(ctx, req.GetName(), false)
	if err != nil {
		return nil, err
	}
	return &pb.SetQueueResponse{Queue: q}, nil
}

// setCommand validates a request and converts it to a command.
func setCommand(req *pb.SetQueueRequest) (cmd *task.SetQueue, err error) {
	cmd = &task.SetQueue{Queue: req.GetName()}
	if cmd.Settings, err = queueSettings(req.GetSettings()); err != nil {
		return nil, err
	}
	if err := setQuotas(cmd, req.GetSettings()); err != nil {
		return nil, err
	}
	if cmd.Fields, err = settingsFields(req, &cmd.Settings); err != nil {
		return nil, err
	}
	if cmd.Settings.Declared, err = message.Declaration(req.GetDeclared()); err != nil {
		return nil, err
	}
	if req.GetDeclared() != nil {
		cmd.Fields |= task.FieldDeclared
	}
	cmd.If, err = message.ETag(req.GetEtag())
	return cmd, err
}

// preview responds to a dry run. It proposes nothing, so it checks the permissions itself.
func (s *Service) preview(ctx context.Context, cmd *task.SetQueue) (*pb.SetQueueResponse, error) {
	if err := permit.From(ctx).Commands(ctx, cmd); err != nil {
		return nil, err
	}
	var queue task.Queue
	err := s.node.Read(ctx, false /* stale */, func(v *raftfsm.View) error {
		queue, _ = v.Queue(cmd.Queue)
		return nil
	})
	if err != nil {
		return nil, err
	}
	if cmd.Overwrites(queue.Settings) {
		return nil, cmd.If.Refusal()
	}

	cmd.CopyTo(&queue.Settings)
	return &pb.SetQueueResponse{Queue: &pb.Queue{
		Name:     cmd.Queue,
		Settings: ViewSettings(&queue.Settings),
		Declared: message.ViewDeclaration(queue.Settings.Declared),
	}}, nil
}

// PauseQueue stops the dispatch of a queue. It still accepts tasks.
func (s *Service) PauseQueue(ctx context.Context, req *pb.PauseQueueRequest) (*pb.PauseQueueResponse, error) {
	return &pb.PauseQueueResponse{}, s.setMode(ctx, req.GetName(), req.GetRequestId(), task.QueuePaused)
}

// ResumeQueue undoes PauseQueue and DrainQueue.
func (s *Service) ResumeQueue(ctx context.Context, req *pb.ResumeQueueRequest) (*pb.ResumeQueueResponse, error) {
	if _, err := s.read(ctx, req.GetName(), false); err != nil { // unlike pausing, resuming does not create the queue
		return nil, err
	}
	return &pb.ResumeQueueResponse{}, s.setMode(ctx, req.GetName(), req.GetRequestId(), task.QueueOpen)
}

// DrainQueue makes a queue refuse new tasks, while the existing ones run.
func (s *Service) DrainQueue(ctx context.Context, req *pb.DrainQueueRequest) (*pb.DrainQueueResponse, error) {
	return &pb.DrainQueueResponse{}, s.setMode(ctx, req.GetName(), req.GetRequestId(), task.QueueDraining)
}

func (s *Service) setMode(ctx context.Context, name, requestID string, mode task.QueueMode) error {
	if err := message.CheckQueue("", "name", name); err != nil {
		return err
	}
	if err := message.CheckRequestID(requestID); err != nil {
		return err
	}
	_, err := node.Propose(ctx, s.node, node.Once(requestID, &task.SetQueueMode{Queue: name, Mode: mode}), false)
	return err
}

// DeleteQueue deletes a queue, and warns about the schedules that would create it again.
func (s *Service) DeleteQueue(ctx context.Context, req *pb.DeleteQueueRequest) (*pb.DeleteQueueResponse, error) {
	if err := checkQueueChange(req); err != nil {
		return nil, err
	}
	condition, err := message.ETag(req.GetEtag())
	if err != nil {
		return nil, err
	}
	if permit.From(ctx).Covers(req.GetName()) {
		s.awaitPurge(ctx, req.GetName())
	}
	cmd := &task.DeleteQueue{Queue: req.GetName(), If: condition}
	if _, err := node.Propose(ctx, s.node, node.Once(req.GetRequestId(), cmd), false); err != nil {
		return nil, err
	}
	return &pb.DeleteQueueResponse{Warning: s.deleteWarning(ctx, req.GetName())}, nil
}

const maxPurgeWait, purgePoll = 5 * time.Second, 10 * time.Millisecond

// awaitPurge waits, for at most maxPurgeWait, until a queue has no purge in progress.
func (s *Service) awaitPurge(ctx context.Context, queue string) {
	for start := time.Now(); ctx.Err() == nil && time.Since(start) < maxPurgeWait; time.Sleep(purgePoll) {
		var purging bool
		s.node.Inspect(func(state task.View) { purging = state.IsPurging(queue) })
		if !purging {
			return
		}
	}
}

// PurgeQueue deletes the tasks that are waiting in a queue.
func (s *Service) PurgeQueue(ctx context.Context, req *pb.PurgeQueueRequest) (*pb.PurgeQueueResponse, error) {
	if err := checkQueueChange(req); err != nil {
		return nil, err
	}
	res, err := node.Propose(ctx, s.node, node.Once(req.GetRequestId(), &task.PurgeQueue{Queue: req.GetName()}), false)
	if err != nil {
		return nil, err
	}
	if len(res.Items) != 1 {
		return nil, fault.ErrMixedUp
	}
	return &pb.PurgeQueueResponse{Tasks: res.Items[0].Other}, nil
}

func viewQueue(q *task.Queue, workers, level uint32) *pb.Queue {
	var held *uint64
	if q.Holds > 0 {
		held = new(q.Held)
	}
	return &pb.Queue{
		Name: q.Name, Paused: q.Mode == task.QueuePaused, Draining: q.Mode == task.QueueDraining,
		Pending: q.Live[task.Pending], Scheduled: q.Live[task.Scheduled], Blocked: q.Live[task.Blocked],
		Running: q.Live[task.Running], DeadLetter: q.Live[task.DeadLetter],
		CompletedTotal: q.Completed, CancelledTotal: q.Cancelled, FailedAttemptsTotal: q.Failures,
		EnqueuedTotal: q.Enqueued, OldestPendingAt: message.Timestamp(q.OldestAt), Settings: ViewSettings(&q.Settings),
		HistoryTasks: q.History.Next - q.History.First, HistoryBytes: q.History.Bytes, Workers: workers,
		LiveBytes: q.Bytes, Held: held,
		Etag: message.ViewETag(q.Settings.ETag(), level), Declared: message.ViewDeclaration(q.Settings.Declared),
	}
}
