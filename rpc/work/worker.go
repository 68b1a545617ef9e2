package work

import (
	"context"
	"iter"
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

// This file has the methods that list, inspect, drain and evict workers. In the API, a worker is an
// open session (session.go). A request names one by its session ID, or by its worker_id: a name
// that the worker chose, which need not be unique.

// maxWorkerTasks limits the tasks that GetWorker returns.
const maxWorkerTasks = 100

// errDrained rejects a Lease request for a draining session.
var errDrained = fault.New(codes.FailedPrecondition, "session_draining",
	"this session is being drained and gets no more tasks: finish the leased tasks, then close it")

// ListWorkers returns the matching sessions that the caller may see.
func (s *Service) ListWorkers(
	ctx context.Context, req *pb.ListWorkersRequest,
) (*pb.ListWorkersResponse, error) {
	if err := message.CheckLength("", "search", req.GetSearch(), maxSearch); err != nil {
		return nil, err
	}

	granted := permit.From(ctx)
	var sessions []task.Session
	var lost iter.Seq[task.LostSession]
	var outcomes []*pb.WorkerOutcomes
	err := s.node.Read(ctx, false /* stale */, func(v *raftfsm.View) error {
		sessions = granted.LabeledSessions(v, req.GetLabelValuePrefix())
		sessions = slices.DeleteFunc(sessions, func(session task.Session) bool {
			return !matchesSearch(&session, req.GetSearch())
		})
		if req.GetLostLimit() > 0 {
			lost = v.LostSessions()
		}
		for i := range sessions {
			outcomes = append(outcomes, viewOutcomes(granted, v, sessions[i].ID))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	response := &pb.ListWorkersResponse{}
	for i := range sessions {
		worker := s.viewWorker(&sessions[i])
		worker.Outcomes = outcomes[i]
		response.Workers = append(response.Workers, worker)
	}
	if lost != nil {
		latest, total := listLost(granted, lost, req)
		response.Lost = latest
		response.LostTotal = &total
	}
	return response, nil
}

// viewWorker converts a session to its API message, and adds its last heartbeat and any pause.
func (s *Service) viewWorker(session *task.Session) *pb.Worker {
	worker := &pb.Worker{
		SessionId:   session.ID,
		Info:        viewWorkerInfo(session),
		Running:     session.Running,
		OpenedAt:    message.Timestamp(session.OpenedAt),
		Draining:    session.Draining,
		SilentSince: message.Timestamp(session.SilentSince),
	}
	if beat := s.node.Sessions().LastBeat(session.ID); !beat.IsZero() {
		worker.HeartbeatAt = message.Timestamp(beat.UnixMicro())
	}
	if pause := s.node.Sessions().Pause(session.ID); pause.Reason != "" {
		worker.PausedReason = pause.Reason
		worker.PausedSince = message.Timestamp(pause.Since.UnixMicro())
	}
	return worker
}

// viewWorkerInfo returns the description with which a worker opened its session.
func viewWorkerInfo(session *task.Session) *pb.WorkerInfo {
	info := &pb.WorkerInfo{
		WorkerId: session.Worker,
		Kinds:    session.Kinds,
		Pool:     session.Pool,
		Labels:   message.LabelMap(session.Labels),
	}
	for _, queue := range session.Queues {
		info.Queues = append(info.Queues, &pb.QueueWeight{
			Queue:      queue.Queue,
			Weight:     uint32(queue.Weight),
			MaxRunning: uint32(queue.MaxRunning),
		})
	}
	return info
}

// GetWorker returns a session and its running tasks.
func (s *Service) GetWorker(
	ctx context.Context, req *pb.GetWorkerRequest,
) (*pb.GetWorkerResponse, error) {
	granted := permit.From(ctx)
	response := &pb.GetWorkerResponse{}
	err := s.node.Read(ctx, false /* stale */, func(v *raftfsm.View) error {
		session, err := findOwnWorker(granted, v, req.GetWorker())
		if req.GetIncludeLost() && err != nil && fault.Status(err).Code() == codes.NotFound {
			if response.Worker = findLost(granted, v.LostSessions(), req.GetWorker()); response.Worker != nil {
				return nil
			}
		}
		if err != nil {
			return err
		}
		response.Worker = s.viewWorker(&session)
		response.Worker.Outcomes = viewOutcomes(granted, v, session.ID)
		response.HasBacklog = new(v.HasBacklog(session.ID) || v.HasUnblocked(session.ID))
		response.Tasks, err = viewLeasedTasks(granted, v, session.ID)
		return err
	})
	if err != nil {
		return nil, err
	}
	return response, nil
}

// viewLeasedTasks returns the tasks of a session that the caller may see, at most maxWorkerTasks.
func viewLeasedTasks(p *permit.Permit, v *raftfsm.View, session uint64) ([]*pb.Task, error) {
	var tasks []*pb.Task
	for _, lease := range v.SessionLeases(session) {
		if len(tasks) == maxWorkerTasks {
			break
		}
		leased, ok, err := v.Task(lease.ID)
		if err != nil {
			return nil, err
		}
		if ok && p.Views(leased.Queue) {
			tasks = append(tasks, message.ViewTask(&leased, true /* omitPayload */))
		}
	}
	return tasks, nil
}

// DrainWorker marks a session as draining: it keeps its leases, but gets no more tasks. Its stream
// is notified when the command is applied.
func (s *Service) DrainWorker(
	ctx context.Context, req *pb.DrainWorkerRequest,
) (*pb.DrainWorkerResponse, error) {
	session, err := s.worker(ctx, req.GetWorker())
	if err != nil {
		return nil, err
	}

	drain := &task.DrainSession{Session: session.ID}
	result, err := node.Propose(ctx, s.node, drain, true /* urgent */)
	if err != nil {
		return nil, err
	}
	if result.Items[0].Code != task.OK {
		return nil, noWorker(req.GetWorker())
	}

	session.Draining = true // this copy was read before the command was applied
	return &pb.DrainWorkerResponse{Worker: s.viewWorker(&session)}, nil
}

// EvictWorker closes a session on behalf of an operator, with the same effect as CloseSession.
func (s *Service) EvictWorker(
	ctx context.Context, req *pb.EvictWorkerRequest,
) (*pb.EvictWorkerResponse, error) {
	session, err := s.worker(ctx, req.GetWorker())
	if err != nil {
		return nil, err
	}
	result, err := node.Propose(ctx, s.node, &task.CloseSession{Session: session.ID}, true /* urgent */)
	if err != nil {
		return nil, err
	}

	response := &pb.EvictWorkerResponse{Worker: s.viewWorker(&session)}
	for _, dead := range result.Items {
		response.DeadLetterIds = append(response.DeadLetterIds, dead.ID.String())
	}
	return response, nil
}

// worker finds a session by its ID or worker_id.
func (s *Service) worker(ctx context.Context, name string) (found task.Session, err error) {
	err = s.node.Read(ctx, false /* stale */, func(v *raftfsm.View) error {
		found, err = findOwnWorker(permit.From(ctx), v, name)
		return err
	})
	return found, err
}

// findOwnWorker is findWorker with authorization. It prefers the caller's sessions, so that two
// teams can use the same worker_id.
func findOwnWorker(p *permit.Permit, v *raftfsm.View, name string) (task.Session, error) {
	// Workers ask about their own sessions by ID, and such a lookup must not copy all sessions.
	if id, err := strconv.ParseUint(name, 10, 64); err == nil {
		if session, open := v.Session(id); open && p.CoversSession(&session) {
			return session, p.Session(&session)
		}
	}

	own, err := findWorker(p.Sessions(v), name)
	if err == nil {
		return own, nil
	}

	// If the name belongs to a session that the caller cannot list, the permit (the caller's
	// rights) decides whether the caller may use that session.
	if other, otherErr := findWorker(v.Sessions(), name); otherErr == nil {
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
	for _, session := range all {
		if session.Worker == name {
			named = append(named, session)
		}
	}
	switch len(named) {
	case 0:
		return task.Session{}, noWorker(name)
	case 1:
		return named[0], nil
	}
	return task.Session{}, ambiguousWorker(name, named)
}

// ambiguousWorker returns the error for a worker_id that several sessions have. It lists the first
// of their IDs.
func ambiguousWorker(name string, sessions []task.Session) error {
	const maxShown = 10
	ids := make([]string, 0, maxShown)
	for i := range min(len(sessions), maxShown) {
		ids = append(ids, strconv.FormatUint(sessions[i].ID, 10))
	}
	if len(sessions) > maxShown {
		ids = append(ids, "…")
	}
	return fault.New(codes.FailedPrecondition, "ambiguous",
		"%d sessions have the worker_id %q: specify a session ID: %s",
		len(sessions), message.Clip(name), strings.Join(ids, ", "))
}

func noWorker(name string) error {
	return fault.NotFound("no worker %q: no open session has this ID or worker_id",
		message.Clip(name))
}
