package rpc

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

const (
	// auditPatience is how long a request starts new attempts to write its record. A follower waits
	// only a second for the response of a former leader. An attempt in progress may take
	// auditTimeout, because abandoning a slow write would duplicate the record.
	auditPatience = 500 * time.Millisecond
	// auditTimeout bounds one attempt, because the leader may be frozen.
	auditTimeout = 5 * time.Second
	// maxAuditBacklog limits the records that wait for a leader.
	maxAuditBacklog = 1000
)

// auditRecorder adds the actions that proposed no command to the audit log. There may be no leader
// at that moment, above all if the action itself ended the leadership, so it retries: briefly
// within the request, and then in the background.
//
// It also retries after an unknown outcome, because a repeated record is better than a missing one.
type auditRecorder struct {
	node    auditNode
	peers   *members.Peers
	logger  *slog.Logger
	backlog chan task.AuditNote
	pending atomic.Int32 // the notes in backlog, and the one that run is writing
}

// auditNode is the part of the node that auditRecorder uses.
type auditNode interface {
	node.Writer
	node.Tracker
}

func newAuditRecorder(n auditNode, peers *members.Peers, logger *slog.Logger) *auditRecorder {
	return &auditRecorder{node: n, peers: peers, logger: logger, backlog: make(chan task.AuditNote, maxAuditBacklog)}
}

// record writes a note, or leaves it to run. It returns an error if the note is lost.
func (r *auditRecorder) record(ctx context.Context, note task.AuditNote) error {
	deadline := time.Now().Add(auditPatience)
	err := r.write(ctx, note)
	for needsLeader(err) && time.Now().Before(deadline) {
		time.Sleep(members.LeaderPoll)
		err = r.write(ctx, note)
	}
	if !needsLeader(err) {
		return err
	}
	r.pending.Add(1)
	select {
	case r.backlog <- note:
		return nil
	default:
		r.pending.Add(-1)
		return err
	}
}

// run writes the backlog until ctx is done, and logs the notes that remain.
func (r *auditRecorder) run(ctx context.Context) {
	for ctx.Err() == nil || len(r.backlog) > 0 {
		select {
		case note := <-r.backlog:
			r.retry(ctx, note)
			r.pending.Add(-1)
		case <-ctx.Done():
		}
	}
}

func (r *auditRecorder) retry(ctx context.Context, note task.AuditNote) {
	err := r.write(ctx, note)
	for needsLeader(err) && ctx.Err() == nil {
		time.Sleep(members.LeaderPoll)
		err = r.write(ctx, note)
	}
	if err != nil {
		r.logger.Error("an action was not recorded in the audit log", "who", note.Who, "action", note.Action, "target", note.Target, "error", err)
	}
}

// flush waits up to LeaderPatience for the backlog to be written. Operators often stop a member
// just after they have moved its leadership.
func (r *auditRecorder) flush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, members.LeaderPatience)
	defer cancel()
	for r.pending.Load() > 0 && ctx.Err() == nil {
		time.Sleep(members.LeaderPoll)
	}
}

// write makes one attempt. A follower asks the leader.
func (r *auditRecorder) write(ctx context.Context, note task.AuditNote) error {
	ctx, cancel := context.WithTimeout(ctx, auditTimeout)
	defer cancel()
	if r.node.Serving() {
		_, err := node.Propose(ctx, r.node, &task.Audited{Note: note}, true)
		return err
	}
	leader := r.node.OtherLeader()
	if leader == "" {
		return &raftfsm.NotLeaderError{}
	}
	return r.peers.RecordAction(ctx, leader, note)
}

// needsLeader reports whether a write failed because no leader was serving. A leader also stops
// serving during a restore.
func needsLeader(err error) bool {
	if err == nil {
		return false
	}
	s := fault.Status(err)
	return s.Code() == codes.Unavailable || s.Code() == codes.DeadlineExceeded || fault.Reason(s) == fault.ReasonRestored
}
