package work

import (
	"context"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// openSession validates a worker's description and converts it to an OpenSession command.
func openSession(ctx context.Context, info *pb.WorkerInfo) (*task.OpenSession, error) {
	if err := message.CheckLength("worker.", "worker_id", info.GetWorkerId(), message.MaxName); err != nil {
		return nil, err
	}
	if err := message.CheckLength("worker.", "pool", info.GetPool(), message.MaxName); err != nil {
		return nil, err
	}
	switch {
	case info.GetWorkerId() == "":
		return nil, fault.Invalid("worker.worker_id is required: a human-readable name")
	case len(info.GetQueues()) == 0:
		return nil, fault.Invalid("worker.queues is required: at least one queue to serve")
	case len(info.GetQueues()) > message.MaxSessionQueues:
		return nil, fault.OverLimit("worker.queues", len(info.GetQueues()), "queues", message.MaxSessionQueues,
			"use a pattern such as tenant-*")
	case len(info.GetKinds()) > message.MaxSessionKinds:
		return nil, fault.OverLimit("worker.kinds", len(info.GetKinds()), "kinds", message.MaxSessionKinds,
			"split the worker, or omit the list to accept every kind")
	}
	out := &task.OpenSession{Worker: info.GetWorkerId(), Pool: info.GetPool(), Kinds: info.GetKinds()}
	seen := make(map[string]bool, len(info.GetQueues()))
	for _, q := range info.GetQueues() {
		if err := message.CheckServed("worker.queues.", "queue", q.GetQueue()); err != nil {
			return nil, err
		}
		if seen[q.GetQueue()] {
			return nil, fault.Invalid("worker.queues names %q twice", q.GetQueue())
		}
		seen[q.GetQueue()] = true
		if q.GetWeight() > message.MaxQueueWeight {
			return nil, fault.Invalid("worker.queues.weight must be 1 to %d, not %d", message.MaxQueueWeight, q.GetWeight())
		}
		if q.GetMaxRunning() > message.MaxHeld {
			return nil, fault.Invalid("worker.queues.max_running must be 1 to %d, or 0 for no limit, not %d",
				message.MaxHeld, q.GetMaxRunning())
		}
		out.Queues = append(out.Queues, task.QueueWeight{
			Queue: q.GetQueue(), Weight: uint16(max(q.GetWeight(), 1)), MaxRunning: uint16(q.GetMaxRunning()),
		})
	}
	for _, k := range info.GetKinds() {
		if err := message.CheckLength("worker.", "kinds", k, message.MaxKind); err != nil {
			return nil, err
		}
	}
	out.Team = access.From(ctx).TeamIn(out.Queues[0].Queue)
	var err error
	out.Labels, err = message.Labels("worker.labels", info.GetLabels())
	return out, err
}

// checkKindsLevel refuses a session with more kinds than the cluster's feature level allows. A
// proposal would fail too, but workers retry that error. They should do so only while the level is
// unknown: before this member leads, and before a new cluster has raised it.
func (s *Service) checkKindsLevel(kinds []string) error {
	if !s.dispatch.isLeader() {
		return nil
	}
	level := s.featureLevel()
	need := task.LevelOf(&task.OpenSession{Kinds: kinds})
	if level >= need || level == task.BaseLevel {
		return nil
	}
	return fault.Invalid("worker.kinds has %d kinds, which requires feature level %d, but the cluster is at level %d: "+
		"upgrade all servers, or split the worker", len(kinds), need, level)
}

// OpenSession opens a session for a worker that uses unary requests.
func (s *Service) OpenSession(ctx context.Context, req *pb.OpenSessionRequest) (*pb.OpenSessionResponse, error) {
	if err := message.CheckRequestID(req.GetRequestId()); err != nil {
		return nil, err
	}
	open, err := openSession(ctx, req.GetWorker())
	if err != nil {
		return nil, err
	}
	if err := s.checkKindsLevel(open.Kinds); err != nil {
		return nil, err
	}
	ttl := req.GetTtlSeconds()
	if ttl != 0 && !(ttl >= 1 && ttl <= message.MaxSessionTTL) { // NaN is refused too
		return nil, fault.Invalid("ttl_seconds must be 1 to %d, or 0 for the server's setting", message.MaxSessionTTL)
	}
	open.TTL = task.Duration(ttl * 1e6)
	res, err := node.Propose(ctx, s.node, node.Once(req.GetRequestId(), open), true)
	if err != nil {
		return nil, err
	}
	if len(res.Items) != 1 {
		return nil, fault.ErrMixedUp
	}
	s.RenewAs(ctx, uint64(res.Items[0].ID))
	return &pb.OpenSessionResponse{
		SessionId: uint64(res.Items[0].ID), TtlSeconds: s.node.Sessions().TTLOf(&task.Session{TTL: open.TTL}).Seconds(),
	}, nil
}

// CloseSession ends a session and returns its leased tasks to their queues.
func (s *Service) CloseSession(ctx context.Context, req *pb.CloseSessionRequest) (*pb.CloseSessionResponse, error) {
	if err := checkSession(req.GetSessionId()); err != nil {
		return nil, err
	}
	return &pb.CloseSessionResponse{}, s.close(ctx, req.GetSessionId())
}

func checkSession(id uint64) error {
	if id == 0 {
		return fault.Invalid("session_id is required")
	}
	return nil
}

// session returns an open session that the caller may use, and is about to renew.
func (s *Service) session(ctx context.Context, id uint64) (session task.Session, err error) {
	known := false
	s.node.Machine(func(m *task.Machine) { session, known = m.Session(id) })
	switch {
	case !s.dispatch.isLeader():
		return session, node.NotLeader(s.node)
	case !known:
		return session, task.UnknownSession
	}
	if err := permit.From(ctx).Session(&session); err != nil {
		return session, err
	}
	return session, s.node.Sessions().SetRenewer(ctx, id)
}

func (s *Service) close(ctx context.Context, session uint64) error {
	_, err := node.Propose(ctx, s.node, &task.CloseSession{Session: session}, true)
	return err
}

// Heartbeat renews a session, and compares the worker's list of leases with the state machine's.
func (s *Service) Heartbeat(ctx context.Context, req *pb.HeartbeatRequest) (*pb.HeartbeatResponse, error) {
	if err := checkSession(req.GetSessionId()); err != nil {
		return nil, err
	}
	held, err := parseHeldLeases(req.GetHeld())
	if err != nil {
		return nil, err
	}
	reports := make(map[uint64]task.ProgressItem, len(req.GetProgress()))
	for _, p := range req.GetProgress() {
		item, err := progressItem(p)
		if err != nil {
			return nil, err
		}
		reports[item.Token] = item
	}
	steps, err := parseSteps(req.GetRunningSteps(), s.now())
	if err != nil {
		return nil, err
	}
	session, err := s.session(ctx, req.GetSessionId())
	if err != nil {
		return nil, err
	}
	if err := s.node.Sessions().Renew(req.GetSessionId()); err != nil {
		return nil, s.renewalError(err)
	}
	foreign, err := s.reconcile(req.GetSessionId(), held, s.unlistedOf(req.GetSessionId()))
	if err != nil {
		return nil, err
	}
	if err := s.node.Sessions().SaveStarts(ctx, req.GetSessionId()); err != nil {
		return nil, err
	}
	s.replays.prune(req.GetSessionId(), s.endedResponses)
	s.recordSteps(req.GetSessionId(), steps)
	if len(reports) > 0 {
		s.recordProgress(req.GetSessionId(), reports)
	}
	out := &pb.HeartbeatResponse{TtlSeconds: s.node.Sessions().TTLOf(&session).Seconds()}
	s.node.Machine(func(m *task.Machine) { out.Draining = m.SessionDrains(req.GetSessionId()) })
	stopping, cancelling := s.leasesToStop(req.GetSessionId())
	for _, l := range stopping {
		out.Stopping = append(out.Stopping, stopRequest(l))
	}
	for _, l := range cancelling {
		out.Cancelling = append(out.Cancelling, cancelNotice(l))
	}
	out.Revoked = s.revocations(ctx, req.GetSessionId(), foreign)
	return out, nil
}

// recordProgress proposes progress reports for the tasks that the session holds. It does not wait
// for the result or retry, because a late report is useless.
func (s *Service) recordProgress(session uint64, reports map[uint64]task.ProgressItem) {
	items := make([]task.ProgressItem, 0, len(reports))
	s.node.Machine(func(m *task.Machine) {
		for _, item := range reports {
			if holder, _, ok := m.LeaseOf(item.ID); ok && holder == session {
				items = append(items, item)
			}
		}
	})
	if len(items) == 0 {
		return
	}
	s.node.Submit([]task.Command{&task.Progress{Items: items}}, false, func([]task.Result, error) {})
}

// unlistedOf returns the tracker of missing leases for a session that uses unary requests, creating
// it if necessary.
func (s *Service) unlistedOf(session uint64) *unlisted {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.unlisted[session]
	if u == nil {
		u = &unlisted{}
		s.unlisted[session] = u
	}
	return u
}

// forget drops the local state of the given sessions, or of all sessions if sessions is nil.
func (s *Service) forget(sessions []uint64) {
	s.replays.forget(sessions)
	s.steps.forget(sessions)
	s.mu.Lock()
	defer s.mu.Unlock()
	if sessions == nil {
		clear(s.unlisted)
	}
	for _, id := range sessions {
		delete(s.unlisted, id)
	}
}
