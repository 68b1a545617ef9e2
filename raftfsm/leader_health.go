package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/internal/base/aligned"
	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store/disk"
)

const (
	// leaderHealthInterval is how often a member checks whether it is fit to lead.
	leaderHealthInterval = 250 * time.Millisecond
	// stallTimeout is how long a leader may go without committing a pending entry before it steps
	// down. The timeout doubles, up to stallLimit, each time that stepping down does not help, for
	// example because a majority is down or loading a snapshot.
	stallTimeout, stallLimit = 5 * time.Second, time.Minute
	// lagTimeout is how long a leader may take to apply a committed entry.
	lagTimeout = 5 * time.Second
	// settleTime is how long a new leader is exempt from transfers for slowness, so that leadership
	// does not circulate among members that are all slow.
	settleTime = 30 * time.Second
	// handOverPause is the delay after a failed leadership transfer. It doubles up to stallLimit.
	handOverPause = 2 * time.Second
)

// leaderHealth transfers leadership away from a leader that has no space for new tasks, has damaged
// files, a wrong clock or a slow disk, applies entries late, or cannot be called by a majority. It
// also makes a leader step down if a quorum acknowledges its heartbeats but not its entries.
//
// Leadership is transferred only to a member that reports itself as fit, or that at least has the
// free space that this member lacks. If there is no such member, the leader stays and continues to
// serve the requests that need no space.
type leaderHealth struct {
	node    *Node
	space   *disk.Room
	sending atomic.Int32  // number of members that are receiving a snapshot and so accept no entries
	wake    chan struct{} // requests an immediate check after a task was rejected for lack of space

	unfit        atomic.Pointer[string] // why another member should lead, or nil
	quorumFull   atomic.Pointer[string] // set to the reason while too few voters have space for new tasks
	transferring atomic.Bool            // leadership is being transferred to a member with free space

	handovers *prometheus.CounterVec

	// The fields below are used only by run.
	leaderSince    time.Time     // start of this member's leadership, or zero
	tryAgain       time.Time     // earliest time of the next transfer
	pause          time.Duration // delay after the next failed transfer
	committed      uint64        // last commit index seen; the field since is when the stall timer was last reset
	since          time.Time
	lastStallCheck time.Time     // time of the last call of stalled
	stallTimeout   time.Duration // current stall timeout
	firstStall     time.Duration // its value before any doubling
	reached        time.Time     // when this leader was last not known to be unreachable
	outages        peerOutages
}

func newLeaderHealth(n *Node) *leaderHealth {
	stall := n.config.Raft.scaleLimit(stallTimeout)
	d := &leaderHealth{
		node: n, wake: make(chan struct{}, 1), pause: handOverPause, stallTimeout: stall, firstStall: stall,
		handovers: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "rowlock_leadership_handovers_total",
			Help: "Leadership transfers caused by an unhealthy leader: `room` (disk space), `slow_disk`, `apply_lag`, `no_majority`, " +
				"`clock`, `unreachable`, `damage`.",
		}, []string{"reason"}),
	}
	for _, reason := range []string{reasonSpace, reasonDisk, reasonApply, reasonStall, reasonClock, reasonReach, reasonDamage} {
		d.handovers.WithLabelValues(reason) // export a zero, so that the first increment is visible
	}
	return d
}

// Values of the reason label of rowlock_leadership_handovers_total.
const (
	reasonSpace  = "room"
	reasonDisk   = "slow_disk"
	reasonApply  = "apply_lag"
	reasonStall  = "no_majority"
	reasonClock  = "clock"
	reasonReach  = "unreachable"
	reasonDamage = "damage"
)

// run checks this member's health periodically until ctx is done.
func (d *leaderHealth) run(ctx context.Context) {
	tick := aligned.NewTicker(leaderHealthInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-d.wake:
		case <-d.node.damage.marked:
		}
		d.check(time.Now())
	}
}

// check evaluates this member's health once and, on the leader, acts on the result.
func (d *leaderHealth) check(now time.Time) {
	if err := d.node.store.CheckPresent(); err != nil {
		d.node.damage.suspect(err)
	}
	reason, why := d.diagnose(now)
	d.unfit.Store(nilIfEmpty(why))
	if d.node.raft.State() != raft.Leader {
		d.leaderSince = time.Time{}
		d.since = time.Time{}
		d.outages = nil
		d.node.log.forceStepDown.Store(false)
		d.quorumFull.Store(nil)
		d.transferring.Store(false)
		return
	}
	if d.leaderSince.IsZero() {
		d.leaderSince = now
		d.reached = now
	}
	d.outages = d.outages.update(d.node, now)
	if !d.since.IsZero() && d.node.transport.advancedAfter(d.since) { // a follower that the quorum needs may be catching up
		d.since = now
	}
	if d.stalled(now, d.node.raft.CommitIndex(), d.node.raft.LastIndex()) {
		d.stepDown()
		return
	}
	if !d.node.leadership.serving() {
		return
	}
	d.node.reapDeadVoter()
	voters := votersOf(d.node.servers())
	reach := d.node.reachability(voters)
	quorumFull := d.checkQuorumSpace(voters)
	d.quorumFull.Store(nilIfEmpty(quorumFull))
	if to := d.reachableSuccessor(voters, reach, now); to != nil && !now.Before(d.tryAgain) {
		d.handOver(*to, reasonReach, "a majority of the voters cannot connect to this member")
		return
	}
	to := d.successor(slices.DeleteFunc(voters, func(v raft.Server) bool { return reach.unreachable(v.ID) }), reason)
	transfer := reason != "" && to != nil && quorumFull == "" && !now.Before(d.tryAgain)
	urgent := reason == reasonSpace || reason == reasonClock || reason == reasonDamage
	if !urgent && now.Sub(d.leaderSince) < settleTime {
		transfer = false
	}
	d.transferring.Store(transfer && reason == reasonSpace)
	if transfer {
		d.handOver(*to, reason, why)
	}
}

// diagnose returns why this member should not lead, as a metric label and as a message. Both are
// empty if it is fit.
func (d *leaderHealth) diagnose(now time.Time) (reason, why string) {
	n := d.node
	switch {
	case n.checkpoints.degraded() != "":
		return reasonSpace, n.checkpoints.degraded()
	case n.log.full.Load():
		return reasonSpace, "cannot write the raft log: the disk is full"
	}
	if err := d.space.Low(); err != nil {
		return reasonSpace, err.Error()
	}
	if damage := n.damage.current.Load(); damage != nil {
		return reasonDamage, damage.summary()
	}
	if c := n.clockMonitor.status(); c != nil && c.Wrong {
		return reasonClock, c.Problem
	}
	if took, slow := n.log.speed.slow(now); slow {
		return reasonDisk, fmt.Sprintf("each write to the log takes %s or more", took.Round(time.Millisecond))
	}
	if behind, _ := n.peerMonitor.ownLag(n.progress(), now); behind > n.config.Raft.scaleLimit(lagTimeout) &&
		n.raft.State() == raft.Leader && n.progress() < n.raft.CommitIndex() {
		return reasonApply, fmt.Sprintf("it applies entries %.0f s late", behind.Seconds())
	}
	return "", ""
}

// checkQuorumSpace returns a message that names the full voters if fewer than a majority have space
// for new tasks, and "" otherwise. Without such a majority, new tasks must be rejected: they would
// use up the followers' remaining space, and outcomes could no longer be committed.
func (d *leaderHealth) checkQuorumSpace(voters []raft.Server) string {
	var full []string
	withSpace := 0
	for _, v := range voters {
		c, silent := d.conditionOf(v.ID)
		switch {
		case c != nil && c.Full:
			full = append(full, identity.NodeOf(v.ID))
		case silent <= freshFor:
			withSpace++
		}
	}
	if len(full) == 0 || withSpace > len(voters)/2 {
		return ""
	}
	return fmt.Sprintf("%d of %d voters have space for new tasks, which is not a majority; %s: the disk is nearly full",
		withSpace, len(voters), strings.Join(full, ", "))
}

// conditionOf returns a voter's last reported condition, and how long the voter has been
// unresponsive.
func (d *leaderHealth) conditionOf(id raft.ServerID) (*Condition, time.Duration) {
	if id == identity.ServerID(d.node.identity) {
		return &Condition{Full: d.node.checkpoints.backlogged() || d.space.Short() != nil}, 0
	}
	status := d.node.peerMonitor.status(id)
	return status.Condition, status.silent()
}

// successor returns the voter with the longest log among those that are fit to take over, or nil if
// there is none.
func (d *leaderHealth) successor(voters []raft.Server, reason string) *raft.Server {
	var best *raft.Server
	var length uint64
	last := d.node.raft.LastIndex()
	short := reason == reasonSpace && d.space.Short() != nil
	for _, v := range voters {
		status := d.node.peerMonitor.status(v.ID)
		if v.ID == identity.ServerID(d.node.identity) || !status.healthy(d.node.config.Raft.HeartbeatTimeout, last) {
			continue
		}
		// A leader that is out of space also accepts an unfit successor that has space, because a
		// slow leader is better than a full one.
		if c := status.Condition; c != nil && (c.Full || c.Behind > lagTimeout/2 || (c.Unfit != "" && !short)) {
			continue
		}
		if best == nil || status.LastIndex > length {
			best = &v
			length = status.LastIndex
		}
	}
	return best
}

// reachableSuccessor returns the connected voter with the longest log if this leader has been
// unreachable for too long, and otherwise nil. That voter need not be healthy or fit. A member that
// cannot call its leader does not know that it is up to date, and any leader is better than one
// that receives no requests.
func (d *leaderHealth) reachableSuccessor(voters []raft.Server, reach reachability, now time.Time) (best *raft.Server) {
	n := d.node
	if !reach.unreachable(n.peerMonitor.self) {
		d.reached = now
	}
	if now.Sub(d.reached) <= n.config.Raft.scaleLimit(unreachableTimeout) {
		return nil
	}
	var length uint64
	for _, v := range n.otherVoters(voters) {
		if last := n.peerMonitor.status(v.ID).LastIndex; reach.connected(v.ID) && (best == nil || last > length) {
			best = &v
			length = last
		}
	}
	return best
}

// handOver transfers leadership to the given voter, and backs off if the transfer fails.
func (d *leaderHealth) handOver(to raft.Server, reason, why string) {
	log := d.node.config.Logger
	start := time.Now()
	err := d.node.handOver(context.Background(), []raft.Server{to})
	switch {
	case err == nil:
		d.handovers.WithLabelValues(reason).Inc()
		d.pause = handOverPause
		log.Warn("transferred leadership", "to", to.ID, "because", why, "after", time.Since(start))
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrRaftShutdown):
	default:
		log.Warn("leadership transfer failed; retrying", "to", to.ID, "because", why, "in", d.pause, "error", err)
		d.transferring.Store(false)
		d.tryAgain = time.Now().Add(d.pause)
		d.pause = min(2*d.pause, stallLimit)
	}
}

// stalled reports whether entries have been waiting too long without any being committed.
//
// The timer is reset while a snapshot is being sent. The snapshot's recipient accepts no entries,
// possibly for a long time, and an election would only leave workers without a leader. Time during
// which this process was paused does not count either.
func (d *leaderHealth) stalled(now time.Time, commit, last uint64) bool {
	if gap := now.Sub(d.lastStallCheck); gap > 4*leaderHealthInterval && !d.since.IsZero() {
		d.since = d.since.Add(gap)
	}
	d.lastStallCheck = now
	if commit != d.committed || d.since.IsZero() || commit >= last || d.sending.Load() > 0 {
		if commit > d.committed && !d.since.IsZero() {
			d.stallTimeout = d.firstStall
		}
		d.committed = commit
		d.since = now
		return false
	}
	return now.Sub(d.since) > d.stallTimeout
}

// stepDown gives up leadership without a successor, to force an election. The election opens new
// connections to all members and favors the longest log. raft has no method for this, but it steps
// down when an append fails, so stepDown makes the next append fail.
func (d *leaderHealth) stepDown() {
	d.node.config.Logger.Error("stepping down: a quorum acknowledges heartbeats but does not accept entries",
		"committed", d.committed, "last", d.node.raft.LastIndex(), "for", d.stallTimeout)
	d.handovers.WithLabelValues(reasonStall).Inc()
	d.since = time.Time{}
	d.stallTimeout = min(2*d.stallTimeout, stallLimit)
	d.node.log.forceStepDown.Store(true)
	d.node.raft.Barrier(time.Second) // triggers the append that fails
}

// admissionError returns the error with which to reject new tasks, or nil to accept them. err is
// the result of this member's own space check. Even if err is nil, tasks are rejected while too few
// voters have space.
func (d *leaderHealth) admissionError(err error) error {
	switch {
	case err != nil:
		select {
		case d.wake <- struct{}{}:
		default:
		}
		if d.transferring.Load() { // the client will retry on the next leader
			return &NotLeaderError{}
		}
		return err
	case d.quorumFull.Load() != nil:
		return fmt.Errorf("%w: %s", ErrNoSpace, *d.quorumFull.Load())
	}
	return nil
}

func nilIfEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
