package work

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// maxWorkerTasks limits the tasks that GetWorker returns.
const maxWorkerTasks = 100

// errDrained rejects a Lease request for a draining session.
var errDrained = fault.New(codes.FailedPrecondition, "session_draining",
	"this session is being drained and gets no more tasks: finish the leased tasks, then close it")

// ListWorkers returns the open sessions that the caller may see.
func (s *Service) ListWorkers(ctx context.Context, _ *pb.ListWorkersRequest) (*pb.ListWorkersResponse, error) {
	var sessions []task.Session
	var outcomes []*pb.WorkerOutcomes
	err := s.node.Read(ctx, false, func(v *raftfsm.View) error {
		sessions = permit.From(ctx).Sessions(v)
		for i := range sessions {
			outcomes = append(outcomes, viewOutcomes(permit.From(ctx), v, sessions[i].ID))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	out := &pb.ListWorkersResponse{}
	for i := range sessions {
		out.Workers = append(out.Workers, s.viewWorker(&sessions[i]))
		out.Workers[i].Outcomes = outcomes[i]
	}
	return out, nil
}

func (s *Service) viewWorker(t *task.Session) *pb.Worker {
	info := &pb.WorkerInfo{WorkerId: t.Worker, Kinds: t.Kinds, Pool: t.Pool, Labels: message.LabelMap(t.Labels)}
	for _, q := range t.Queues {
		info.Queues = append(info.Queues, &pb.QueueWeight{Queue: q.Queue, Weight: uint32(q.Weight), MaxRunning: uint32(q.MaxRunning)})
	}
	w := &pb.Worker{SessionId: t.ID, Info: info, Running: t.Running, OpenedAt: message.Timestamp(t.OpenedAt), Draining: t.Draining, SilentSince: message.Timestamp(t.SilentSince)}
	if beat := s.node.Sessions().LastBeat(t.ID); !beat.IsZero() {
		w.HeartbeatAt = message.Timestamp(beat.UnixMicro())
	}
	if pause := s.node.Sessions().Pause(t.ID); pause.Reason != "" {
		w.PausedReason = pause.Reason
		w.PausedSince = message.Timestamp(pause.Since.UnixMicro())
	}
	return w
}

// GetWorker returns a session and its running tasks.
func (s *Service) GetWorker(ctx context.Context, req *pb.GetWorkerRequest) (*pb.GetWorkerResponse, error) {
	out := &pb.GetWorkerResponse{}
	err := s.node.Read(ctx, false, func(v *raftfsm.View) error {
		session, err := findOwnWorker(permit.From(ctx), v, req.GetWorker())
		if err != nil {
			return err
		}
		out.Worker = s.viewWorker(&session)
		out.Worker.Outcomes = viewOutcomes(permit.From(ctx), v, session.ID)
		out.HasBacklog = new(v.HasBacklog(session.ID) || v.HasUnblocked(session.ID))
		for _, l := range v.SessionLeases(session.ID) {
			if len(out.Tasks) == maxWorkerTasks {
				break
			}
			t, ok, err := v.Task(l.ID)
			if err != nil {
				return err
			}
			if ok && permit.From(ctx).Views(t.Queue) {
				out.Tasks = append(out.Tasks, message.ViewTask(&t, true))
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// DrainWorker marks a session as draining. Its stream is notified when the command is applied.
func (s *Service) DrainWorker(ctx context.Context, req *pb.DrainWorkerRequest) (*pb.DrainWorkerResponse, error) {
	session, err := s.worker(ctx, req.GetWorker())
	if err != nil {
		return nil, err
	}
	res, err := node.Propose(ctx, s.node, &task.DrainSession{Session: session.ID}, true)
	if err != nil {
		return nil, err
	}
	if res.Items[0].Code != task.OK {
		return nil, noWorker(req.GetWorker())
	}
	session.Draining = true
	return &pb.DrainWorkerResponse{Worker: s.viewWorker(&session)}, nil
}

// EvictWorker closes a session on behalf of an operator, with the same effect as CloseSession.
func (s *Service) EvictWorker(ctx context.Context, req *pb.EvictWorkerRequest) (*pb.EvictWorkerResponse, error) {
	session, err := s.worker(ctx, req.GetWorker())
	if err != nil {
		return nil, err
	}
	if err := s.close(ctx, session.ID); err != nil {
		return nil, err
	}
	return &pb.EvictWorkerResponse{Worker: s.viewWorker(&session)}, nil
}

// worker finds a session by its ID or worker_id.
func (s *Service) worker(ctx context.Context, name string) (found task.Session, err error) {
	err = s.node.Read(ctx, false, func(v *raftfsm.View) error {
		found, err = findOwnWorker(permit.From(ctx), v, name)
		return err
	})
	return found, err
}

// findOwnWorker prefers the caller's sessions, so that two teams can use the same worker_id.
func findOwnWorker(p *permit.Permit, v *raftfsm.View, name string) (task.Session, error) {
	// Workers ask about their own sessions by ID, which must not cost a copy of all others.
	if id, err := strconv.ParseUint(name, 10, 64); err == nil {
		if session, open := v.Session(id); open && p.CoversSession(&session) {
			return session, p.Session(&session)
		}
	}

	own, err := findWorker(p.Sessions(v), name)
	if err == nil {
		return own, nil
	}
	if other, missing := findWorker(v.Sessions(), name); missing == nil {
		return other, p.Session(&other)
	}
	return own, err
}

// findWorker interprets name first as a session ID, and then as a worker_id.
func findWorker(all []task.Session, name string) (task.Session, error) {
	if name == "" {
		return task.Session{}, fault.Invalid("worker is required: a session's ID, or a worker_id")
	}
	if id, err := strconv.ParseUint(name, 10, 64); err == nil {
		if i := slices.IndexFunc(all, func(s task.Session) bool { return s.ID == id }); i >= 0 {
			return all[i], nil
		}
	}
	var named []task.Session
	for _, s := range all {
		if s.Worker == name {
			named = append(named, s)
		}
	}
	switch len(named) {
	case 0:
		return task.Session{}, noWorker(name)
	case 1:
		return named[0], nil
	}
	const shown = 10
	ids := make([]string, 0, shown)
	for i := range named[:min(len(named), shown)] {
		ids = append(ids, strconv.FormatUint(named[i].ID, 10))
	}
	if len(named) > shown {
		ids = append(ids, "…")
	}
	return task.Session{}, fault.New(codes.FailedPrecondition, "ambiguous",
		"%d sessions have the worker_id %q: specify a session ID: %s", len(named), message.Clip(name), strings.Join(ids, ", "))
}

func noWorker(name string) error {
	return fault.NotFound("no worker %q: no open session has this ID or worker_id", message.Clip(name))
}
