package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/raftfsm/identity"
)

// A leadership transfer makes a chosen voter the leader, without waiting for an election timeout.
// handOver follows section 3.10 of the Raft dissertation:
//
//  1. It waits, while writes continue, until a candidate shows that it keeps up with the log.
//  2. It pauses writes until that candidate has the last entry.
//  3. It asks the candidate to start an election, which ends this member's term.
//
// raft's own leadership transfer is not used. It rejects all proposals while it waits for the
// target, without a deadline, and a second attempt can leave it rejecting them forever (raft#696).

const (
	// inFlightTimeout is how long a leadership transfer waits for the entries in flight.
	inFlightTimeout = time.Second
	// transferRest is the ratio of the time for which writes run undisturbed after a failed
	// transfer to the time for which they were paused.
	transferRest = 2
)

// Transfer transfers leadership to the voter with the given ID, or to any healthy voter if id is
// empty. It returns ErrRefused, without having delayed any write, if that voter is unreachable or
// lags.
func (n *Node) Transfer(ctx context.Context, id string) error {
	configuration, err := n.leaderConfiguration()
	if err != nil {
		return err
	}
	candidates := n.otherVoters(configuration.Servers)
	if len(candidates) == 0 {
		return fmt.Errorf("%w: there is no other voter to become leader", ErrRefused)
	}

	if id != "" {
		target, err := findMember(configuration, id)
		switch {
		case err != nil:
			return err
		case n.isSelf(target.ID):
			return nil
		case target.Suffrage != raft.Voter:
			return fmt.Errorf("%w: %s is a standby; only voters can be the leader",
				ErrRefused, target.ID)
		}
		candidates = []raft.Server{target}
	}

	if err := n.awaitHealthy(ctx, candidates); err != nil {
		return n.transferError(err)
	}
	err = n.handOver(ctx, n.preferred(candidates))
	return n.transferError(err)
}

// transferError translates the reason why a transfer failed.
func (n *Node) transferError(err error) error {
	switch {
	case err == nil:
		return nil
	case lostLeadership(err):
		return n.leaderError()
	}
	return fmt.Errorf("%w: cannot transfer leadership: %w", ErrRefused, err)
}

// stepDown transfers leadership to the best voter that has the whole log, if this member is the
// leader and there is such a voter. It returns within a few seconds.
func (n *Node) stepDown() {
	candidates := n.otherVoters(n.servers())
	if n.raft.State() != raft.Leader || len(candidates) == 0 {
		return
	}
	err := n.handOver(context.Background(), n.preferred(candidates))
	if err != nil && !lostLeadership(err) {
		n.config.Logger.Warn("leadership transfer failed", "error", err)
	}
}

// otherVoters returns the voters among servers, except this member.
func (n *Node) otherVoters(servers []raft.Server) []raft.Server {
	return slices.DeleteFunc(votersOf(servers), func(s raft.Server) bool { return n.isSelf(s.ID) })
}

// preferred returns the candidates that are healthy and fit to lead. Failing that, it returns the
// healthy ones, and failing that all.
func (n *Node) preferred(candidates []raft.Server) []raft.Server {
	var healthy, fit []raft.Server
	for _, candidate := range candidates {
		if problem := n.healthOf(candidate.ID); problem != nil {
			continue
		}
		healthy = append(healthy, candidate)

		condition := n.peerMonitor.status(candidate.ID).Condition
		if condition == nil || condition.Unfit == "" {
			fit = append(fit, candidate)
		}
	}

	switch {
	case len(fit) > 0:
		return fit
	case len(healthy) > 0:
		return healthy
	}
	return candidates
}

// handOver transfers leadership to the first of the candidates that proves to have the whole log.
// Writes continue until one has. Transfers run one at a time, and a failed one delays the next, so
// that repeated attempts cannot keep writes paused.
func (n *Node) handOver(ctx context.Context, candidates []raft.Server) error {
	term := n.raft.CurrentTerm()
	upToDate, err := n.awaitReplicated(ctx, candidates, 1 /* enough */)
	if err != nil {
		return err
	}

	// n.transferring is a semaphore that admits one transfer.
	turnCtx, cancel := context.WithTimeout(ctx, preconditionTimeout)
	defer cancel()
	select {
	case n.transferring <- struct{}{}:
	case <-turnCtx.Done():
		return errors.New(
			"another transfer is in progress or has just failed; retry in a few seconds")
	}
	release := func() { <-n.transferring }

	began := time.Now()
	if err := n.yieldTo(upToDate[0], term); err != nil {
		paused := time.Since(began)
		time.AfterFunc(transferRest*paused, release)
		return err
	}
	release()
	return nil
}

// yieldTo makes a voter campaign once it has the last entry, and waits until that ends this
// member's term. It takes at most inFlightTimeout and two election timeouts.
//
// Callers of Submit do not get ErrUnknownOutcome, because yieldTo first waits for the entries in
// flight, and queues new proposals. If the transfer fails, the queued proposals are replicated. If
// it succeeds, they are rejected without having reached any log, so callers can safely retry them
// on the new leader.
func (n *Node) yieldTo(to raft.Server, term uint64) error {
	deposed := func() bool { return !n.leads(term) }
	if deposed() {
		return raft.ErrNotLeader
	}
	n.proposer.pause(inFlightTimeout)
	defer n.proposer.resume()

	// The voter may use half of the time to catch up. The rest is for its election.
	ctx, cancel := context.WithTimeout(context.Background(), 2*n.config.Raft.ElectionTimeout)
	defer cancel()
	catchUpCtx, cancelCatchUp := context.WithTimeout(ctx, n.config.Raft.ElectionTimeout)
	defer cancelCatchUp()

	caughtUp := pollUntil(catchUpCtx, func() bool {
		_, index, _ := n.transport.lastAccepted(to.ID)
		return index >= n.raft.LastIndex() || deposed()
	})
	if deposed() {
		return raft.ErrNotLeader
	}
	if !caughtUp {
		return fmt.Errorf("%s did not store the last entries in time", identity.NodeOf(to.ID))
	}

	n.transport.spawn(func() { n.transport.urge(ctx, to) })
	if !pollUntil(ctx, deposed) {
		return fmt.Errorf("%s did not start an election in time", identity.NodeOf(to.ID))
	}
	return nil
}

// leads reports whether this member is the leader of the given term.
func (n *Node) leads(term uint64) bool {
	return n.raft.State() == raft.Leader && n.raft.CurrentTerm() == term
}

// urge asks a voter to start an election, unless ctx is done before the voter has been identified.
// The caller watches for the election instead of a response.
func (t *transport) urge(ctx context.Context, voter raft.Server) {
	header := t.header()
	if err := t.verifyIdentity(voter.ID, voter.Address, header); err != nil {
		return
	}
	if ctx.Err() != nil {
		return
	}

	request := &raft.TimeoutNowRequest{RPCHeader: header}
	_ = t.NetworkTransport.TimeoutNow(voter.ID, voter.Address, request, &raft.TimeoutNowResponse{})
}

// pause stops the proposer, which batches commands into log entries, from completing further
// entries until resume is called. pause returns when no entry is in flight, that is, being
// replicated, or the timeout expires.
func (p *proposer) pause(timeout time.Duration) {
	p.mu.Lock()
	p.pauses++
	p.mu.Unlock()

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	pollUntil(ctx, p.drained)
}

// drained reports whether no entry is in flight.
func (p *proposer) drained() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.slots == 0
}

// resume undoes one call of pause.
func (p *proposer) resume() {
	p.mu.Lock()
	p.pauses--
	p.mu.Unlock()
	p.signal()
}

// pollUntil checks a condition every millisecond, and reports whether it held before ctx was done.
func pollUntil(ctx context.Context, holds func() bool) bool {
	for !holds() {
		if sleep.For(ctx, time.Millisecond) != nil {
			return holds()
		}
	}
	return true
}
