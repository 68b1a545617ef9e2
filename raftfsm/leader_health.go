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

// Raft replaces a leader only if its heartbeats stop. A leader can keep sending heartbeats and
// still be unable to serve well. This file makes such a leader give up leadership.
//
// Every member diagnoses itself, and reports the result to the others (Condition.Unfit). The leader
// also acts on what it finds, in this order:
//
//  1. It is stalled: entries wait without being committed. It steps down, without a successor.
//  2. A majority cannot connect to it (reachability.go). It transfers leadership to a voter that is
//     connected.
//  3. It is unfit: it lacks space, has damaged files, a wrong clock or a slow disk, or applies
//     entries late. It transfers leadership to a voter that is fit.
//
// The transfer itself is in leadership_transfer.go.

const (
	// leaderHealthInterval is how often a member checks whether it is fit to lead.
	leaderHealthInterval = 250 * time.Millisecond
	// stallTimeout is how long a leader may go without committing a pending entry before it steps
	// down. The timeout doubles, up to stallLimit, each time that stepping down does not help, for
	// example because a majority is down or loading a snapshot.
	stallTimeout = 5 * time.Second
	stallLimit   = time.Minute
	// longestCheckGap is the longest time between two checks that does not count as a pause of this
	// process.
	longestCheckGap = 4 * leaderHealthInterval
	// lagTimeout is how long a leader may take to apply a committed entry.
	lagTimeout = 5 * time.Second
	// settleTime is how long a new leader is exempt from transfers for slowness, so that leadership
	// does not circulate among members that are all slow.
	settleTime = 30 * time.Second
	// handOverPause is the delay after a failed leadership transfer. It doubles up to stallLimit.
	handOverPause = 2 * time.Second
)

// leaderHealth checks whether this member is fit to lead, and gives up leadership if it is not.
//
// Leadership is transferred only to a member that reports itself as fit, or that at least has the
// free space that this member lacks. If there is no such member, the leader stays and continues to
// serve the requests that need no space.
type leaderHealth struct {
	node      *Node
	space     *disk.Room
	handovers *prometheus.CounterVec

	// Inputs from other goroutines.
	sending atomic.Int32  // number of snapshots being sent; their recipients accept no entries
	wake    chan struct{} // requests a check now, after a task was rejected for lack of space

	// Results for other goroutines.
	unfit        atomic.Pointer[string] // why another member should lead, or nil
	quorumFull   atomic.Pointer[string] // why too few voters have space for new tasks, or nil
	transferring atomic.Bool            // leadership is being transferred to a member with space

	// All fields below are used only by run.
	leaderSince time.Time     // start of this member's leadership, or zero
	tryAgain    time.Time     // earliest time of the next transfer
	pause       time.Duration // delay after the next failed transfer
	reached     time.Time     // the last check that did not find this leader unreachable
	outages     peerOutages

	// The stall timer; see stalled.
	committed      uint64        // last commit index seen
	stallSince     time.Time     // when the timer was last reset, or zero if it is not running
	lastStallCheck time.Time     // time of the last call of stalled
	stallTimeout   time.Duration // current stall timeout
	firstStall     time.Duration // its value before any doubling
}

func newLeaderHealth(n *Node) *leaderHealth {
	handovers := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "rowlock_leadership_handovers_total",
		Help: "Leadership transfers caused by an unhealthy leader: `room` (disk space), " +
			"`slow_disk`, `apply_lag`, `no_majority`, `clock`, `unreachable`, `damage`.",
	}, []string{"reason"})
	reasons := []string{
		reasonSpace, reasonDisk, reasonApply, reasonStall, reasonClock, reasonReach, reasonDamage,
	}
	for _, reason := range reasons {
		handovers.WithLabelValues(reason) // export a zero, so that the first increment is visible
	}

	stall := n.config.Raft.scaleLimit(stallTimeout)
	return &leaderHealth{
		node:         n,
		handovers:    handovers,
		wake:         make(chan struct{}, 1),
		pause:        handOverPause,
		stallTimeout: stall,
		firstStall:   stall,
	}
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
func (h *leaderHealth) run(ctx context.Context) {
	tick := aligned.NewTicker(leaderHealthInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-h.wake:
		case <-h.node.damage.marked:
		}
		h.check(time.Now())
	}
}

// check evaluates this member's health once and, on the leader, acts on the result.
func (h *leaderHealth) check(now time.Time) {
	node := h.node
	if err := node.store.CheckPresent(); err != nil {
		node.damage.suspect(err)
	}
	reason, why := h.diagnose(now)
	h.unfit.Store(nilIfEmpty(why))

	if node.raft.State() != raft.Leader {
		h.resetLeaderState()
		return
	}
	if h.leaderSince.IsZero() {
		h.leaderSince = now
		h.reached = now
	}
	h.outages = h.outages.update(node, now)

	if !h.stallSince.IsZero() && node.transport.advancedAfter(h.stallSince) {
		h.stallSince = now // a follower that the quorum needs may be catching up
	}
	if h.stalled(now, node.raft.CommitIndex(), node.raft.LastIndex()) {
		h.stepDown()
		return
	}

	if node.leadership.serving() {
		node.reapDeadVoter()
		h.maybeHandOver(now, reason, why)
	}
}

// resetLeaderState forgets what applies only while this member leads.
func (h *leaderHealth) resetLeaderState() {
	h.leaderSince = time.Time{}
	h.stallSince = time.Time{}
	h.outages = nil
	h.node.log.forceStepDown.Store(false)
	h.quorumFull.Store(nil)
	h.transferring.Store(false)
}

// maybeHandOver transfers leadership if this leader is unreachable or unfit, and another voter can
// take over. It also updates quorumFull and transferring. reason and why come from diagnose.
func (h *leaderHealth) maybeHandOver(now time.Time, reason, why string) {
	voters := votersOf(h.node.servers())
	reach := h.node.reachability(voters)
	quorumFull := h.checkQuorumSpace(voters)
	h.quorumFull.Store(nilIfEmpty(quorumFull))
	mayTry := !now.Before(h.tryAgain)

	if to := h.reachableSuccessor(voters, reach, now); to != nil && mayTry {
		h.handOver(*to, reasonReach, "a majority of the voters cannot connect to this member")
		return
	}

	unreachable := func(voter raft.Server) bool { return reach.unreachable(voter.ID) }
	candidates := slices.DeleteFunc(voters, unreachable)
	to := h.successor(candidates, reason)

	urgent := reason == reasonSpace || reason == reasonClock || reason == reasonDamage
	settled := now.Sub(h.leaderSince) >= settleTime
	wanted := reason != "" && (urgent || settled)
	transfer := wanted && mayTry && to != nil && quorumFull == ""
	h.transferring.Store(transfer && reason == reasonSpace)
	if transfer {
		h.handOver(*to, reason, why)
	}
}

// diagnose returns why this member should not lead, as a metric label and as a message. Both are
// empty if it is fit. If there are several reasons, the urgent ones come first.
func (h *leaderHealth) diagnose(now time.Time) (reason, why string) {
	node := h.node
	if degraded := node.checkpoints.degraded(); degraded != "" {
		return reasonSpace, degraded
	}
	if node.log.full.Load() {
		return reasonSpace, "cannot write the raft log: the disk is full"
	}
	if err := h.space.Low(); err != nil {
		return reasonSpace, err.Error()
	}
	if damage := node.damage.current.Load(); damage != nil {
		return reasonDamage, damage.summary()
	}
	if clock := node.clockMonitor.status(); clock != nil && clock.Wrong {
		return reasonClock, clock.Problem
	}

	if took, slow := node.log.speed.slow(now); slow {
		took = took.Round(time.Millisecond)
		return reasonDisk, fmt.Sprintf("each write to the log takes %s or more", took)
	}
	behind, _ := node.peerMonitor.ownLag(node.progress(), now)
	late := behind > node.config.Raft.scaleLimit(lagTimeout)
	if late && node.raft.State() == raft.Leader && node.progress() < node.raft.CommitIndex() {
		return reasonApply, fmt.Sprintf("it applies entries %.0f s late", behind.Seconds())
	}
	return "", ""
}

// checkQuorumSpace returns a message that names the voters with full disks if fewer than a majority
// have space for new tasks, and "" otherwise. Without such a majority, new tasks must be rejected:
// they would use up the followers' remaining space, and the outcomes of running tasks could no
// longer be committed.
func (h *leaderHealth) checkQuorumSpace(voters []raft.Server) string {
	var full []string
	withSpace := 0
	for _, voter := range voters {
		condition, silent := h.conditionOf(voter.ID)
		switch {
		case condition != nil && condition.Full:
			full = append(full, identity.NodeOf(voter.ID))
		case silent <= freshFor:
			withSpace++
		}
	}

	if len(full) == 0 || withSpace > len(voters)/2 {
		return ""
	}
	return fmt.Sprintf(
		"%d of %d voters have space for new tasks, which is not a majority; %s: the disk is nearly full",
		withSpace, len(voters), strings.Join(full, ", "))
}

// conditionOf returns a voter's last reported condition, and how long the voter has been
// unresponsive.
func (h *leaderHealth) conditionOf(id raft.ServerID) (*Condition, time.Duration) {
	if h.node.isSelf(id) {
		full := h.node.checkpoints.backlogged() || h.space.Short() != nil
		return &Condition{Full: full}, 0
	}
	status := h.node.peerMonitor.status(id)
	return status.Condition, status.silent()
}

// successor returns the voter with the longest log among those that are fit to take over, or nil if
// there is none.
func (h *leaderHealth) successor(voters []raft.Server, reason string) *raft.Server {
	node := h.node
	lastIndex := node.raft.LastIndex()
	outOfSpace := reason == reasonSpace && h.space.Short() != nil

	var best *raft.Server
	var bestIndex uint64
	for _, voter := range voters {
		status := node.peerMonitor.status(voter.ID)
		if node.isSelf(voter.ID) || !status.healthy(node.config.Raft.HeartbeatTimeout, lastIndex) {
			continue
		}
		if !fitToSucceed(status.Condition, outOfSpace) {
			continue
		}
		if best == nil || status.LastIndex > bestIndex {
			best = &voter
			bestIndex = status.LastIndex
		}
	}
	return best
}

// fitToSucceed reports whether a healthy voter's condition, which may be nil, lets it take over.
//
// A leader that is out of space also accepts an unfit successor that has space, because a slow
// leader is better than a full one.
func fitToSucceed(condition *Condition, leaderOutOfSpace bool) bool {
	if condition == nil {
		return true
	}
	if condition.Full || condition.Behind > lagTimeout/2 {
		return false
	}
	return condition.Unfit == "" || leaderOutOfSpace
}

// reachableSuccessor returns the connected voter with the longest log if this leader has been
// unreachable for too long, and otherwise nil. That voter need not be healthy or fit. A member that
// cannot call its leader does not know that it is up to date, and any leader is better than one
// that receives no requests.
func (h *leaderHealth) reachableSuccessor(
	voters []raft.Server, reach reachability, now time.Time,
) *raft.Server {
	node := h.node
	if !reach.unreachable(node.peerMonitor.self) {
		h.reached = now
	}
	if now.Sub(h.reached) <= node.config.Raft.scaleLimit(unreachableTimeout) {
		return nil
	}

	var best *raft.Server
	var bestIndex uint64
	for _, voter := range node.otherVoters(voters) {
		if !reach.connected(voter.ID) {
			continue
		}
		lastIndex := node.peerMonitor.status(voter.ID).LastIndex
		if best == nil || lastIndex > bestIndex {
			best = &voter
			bestIndex = lastIndex
		}
	}
	return best
}

// handOver transfers leadership to the given voter, and backs off if the transfer fails.
func (h *leaderHealth) handOver(to raft.Server, reason, why string) {
	logger := h.node.config.Logger
	start := time.Now()
	err := h.node.handOver(context.Background(), []raft.Server{to})

	switch {
	case err == nil:
		h.handovers.WithLabelValues(reason).Inc()
		h.pause = handOverPause
		logger.Warn("transferred leadership",
			"to", to.ID, "because", why, "after", time.Since(start))
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrRaftShutdown):
		// This member no longer leads, so there is nothing to retry.
	default:
		logger.Warn("leadership transfer failed; retrying",
			"to", to.ID, "because", why, "in", h.pause, "error", err)
		h.transferring.Store(false)
		h.tryAgain = time.Now().Add(h.pause)
		h.pause = min(2*h.pause, stallLimit)
	}
}

// stalled reports whether entries have been waiting too long without any being committed.
//
// The timer is reset while a snapshot is being sent. The snapshot's recipient accepts no entries,
// possibly for a long time, and an election would only leave workers without a leader. Time during
// which this process was paused does not count either.
func (h *leaderHealth) stalled(now time.Time, commitIndex, lastIndex uint64) bool {
	if gap := now.Sub(h.lastStallCheck); gap > longestCheckGap && !h.stallSince.IsZero() {
		h.stallSince = h.stallSince.Add(gap)
	}
	h.lastStallCheck = now

	timerRuns := !h.stallSince.IsZero()
	stuck := commitIndex == h.committed && commitIndex < lastIndex
	sendingSnapshot := h.sending.Load() > 0
	if timerRuns && stuck && !sendingSnapshot {
		return now.Sub(h.stallSince) > h.stallTimeout
	}

	if timerRuns && commitIndex > h.committed {
		h.stallTimeout = h.firstStall // entries are committed again
	}
	h.committed = commitIndex
	h.stallSince = now
	return false
}

// stepDown gives up leadership without a successor, to force an election. The election opens new
// connections to all members and favors the longest log. raft has no method for this, but it steps
// down when an append fails, so stepDown makes the next append fail.
func (h *leaderHealth) stepDown() {
	h.node.config.Logger.Error(
		"stepping down: a quorum acknowledges heartbeats but does not accept entries",
		"committed", h.committed, "last", h.node.raft.LastIndex(), "for", h.stallTimeout)
	h.handovers.WithLabelValues(reasonStall).Inc()
	h.stallSince = time.Time{}
	h.stallTimeout = min(2*h.stallTimeout, stallLimit)

	h.node.log.forceStepDown.Store(true)
	h.node.raft.Barrier(time.Second) // triggers the append that fails
}

// admissionError returns the error with which to reject new tasks, or nil to accept them. ownErr is
// the result of this member's own space check. Even if it is nil, tasks are rejected while too few
// voters have space.
func (h *leaderHealth) admissionError(ownErr error) error {
	if ownErr != nil {
		notify(h.wake)
		if h.transferring.Load() {
			return &NotLeaderError{} // the client will retry on the next leader
		}
		return ownErr
	}
	if why := h.quorumFull.Load(); why != nil {
		return fmt.Errorf("%w: %s", ErrNoSpace, *why)
	}
	return nil
}

func nilIfEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
