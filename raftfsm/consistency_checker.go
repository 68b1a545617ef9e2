package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/task"
)

const (
	// collectTimeout is how long a voter may take to report its hashes.
	collectTimeout = 2 * time.Second
	// Voters get 1/settleDivisor of the interval, but at most maxSettle, to apply a Checksum entry
	// before their hashes are collected.
	settleDivisor = 4
	maxSettle     = time.Second
)

// consistencyChecker compares the voters' states while this member leads. At each interval, it
// proposes an entry after which every member hashes its state. It then collects the voters' hashes,
// and publishes the majority's hash, called the verdict, in the next such entry.
//
// Invariants:
//   - The hash of a strict majority of all voters is authoritative. A member with a different hash
//     stops. If that member is the leader, it stops before publishing the verdict.
//   - Without such a majority, no member stops. The mismatch is logged and counted.
type consistencyChecker struct {
	level     func() uint32 // the cluster's feature level
	interval  time.Duration
	fetch     func(ctx context.Context, address string) ([]Checksum, error)
	self      raft.ServerID
	servers   func() []raft.Server
	position  func() uint64 // returns the index of the last applied entry
	submit    func(cs []task.Command, urgent bool, done func([]task.Result, error))
	own       *checksums
	fatal     *fatal
	logger    *slog.Logger
	metrics   *metrics
	triggered chan struct{} // holds a pending request for an immediate check
}

// trigger requests an immediate check of the current state. A request made during a check causes
// another check.
func (j *consistencyChecker) trigger() {
	select {
	case j.triggered <- struct{}{}:
	default:
	}
}

// run performs checks until ctx is done. In an idle cluster, it stops proposing entries once the
// last verdict is published.
func (j *consistencyChecker) run(ctx context.Context) {
	tick := time.NewTicker(j.interval)
	defer tick.Stop()
	var verdict task.Checksum
	unpublished := false // the latest verdict has not been published yet
	var changedAt uint64 // index of the first hash that covers the last change
	for {
		triggered := false
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-j.triggered:
			triggered = true
		}
		changed := triggered || j.position() > j.own.last()
		if (!changed && !unpublished) || (!triggered && len(j.voters()) < 2) || j.level() < task.LevelChecksum {
			continue
		}
		if !j.propose(ctx, verdict) {
			continue
		}
		if changed {
			changedAt = j.own.last()
		}
		published := verdict
		select {
		case <-ctx.Done():
			return
		case <-time.After(min(j.interval/settleDivisor, maxSettle)):
		}
		verdict = j.compare(ctx)
		if j.fatal.get() != nil {
			return
		}
		unpublished = changed || (published.Agreed < changedAt && verdict.Agreed >= changedAt)
		if triggered && verdict.Agreed != 0 && j.propose(ctx, verdict) {
			unpublished = false
		}
	}
}

// propose publishes the last verdict in an entry that also makes the members hash their states. It
// returns false if the proposal fails, for example because of overload or lost leadership.
func (j *consistencyChecker) propose(ctx context.Context, verdict task.Checksum) bool {
	done := make(chan error, 1)
	j.submit([]task.Command{&verdict}, true, func(_ []task.Result, err error) { done <- err })
	select {
	case <-ctx.Done():
		return false
	case err := <-done:
		return err == nil
	}
}

// compare collects the voters' hashes and returns the verdict. It returns the zero value if no
// majority agrees, or if this member has itself diverged.
func (j *consistencyChecker) compare(ctx context.Context) (verdict task.Checksum) {
	voters := j.voters()
	reports := j.collect(ctx, voters)
	r := tallyHashes(reports)
	if r.index == 0 {
		return verdict
	}
	if !r.agreed {
		j.metrics.mismatches.Inc()
		j.logger.Error("the members' states differ and there is no majority; all members keep running",
			"index", r.index, "states", r.states)
		return verdict
	}
	if err := j.own.check(Checksum{Index: r.index, Hash: r.hash}); err != nil {
		j.fatal.fail("compare the members' states", err)
		return verdict
	}
	if r.states > 1 {
		j.metrics.mismatches.Inc()
		for i, report := range reports {
			if hash, ok := hashAt(report, r.index); ok && hash != r.hash {
				j.logger.Error("a member's state differs from the majority's; it will exit", "member", voters[i].ID, "index", r.index)
			}
		}
	}
	return task.Checksum{Agreed: r.index, Hash: r.hash}
}

func (j *consistencyChecker) voters() []raft.Server { return votersOf(j.servers()) }

// collect fetches the hashes of all voters concurrently. The report of an unresponsive voter is
// empty.
func (j *consistencyChecker) collect(ctx context.Context, voters []raft.Server) [][]Checksum {
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	reports := make([][]Checksum, len(voters))
	var wg sync.WaitGroup
	for i, v := range voters {
		if v.ID == j.self {
			reports[i] = j.own.list()
			continue
		}
		wg.Go(func() {
			report, err := j.fetch(ctx, string(v.Address))
			if err != nil {
				j.logger.Debug("a voter does not report its hashes", "member", v.ID, "error", err)
				return
			}
			reports[i] = report
		})
	}
	wg.Wait()
	return reports
}

// hashVerdict is the result of comparing the voters' hashes.
type hashVerdict struct {
	index  uint64 // newest index that a strict majority of voters reports, or 0
	states int    // number of distinct hashes at that index
	agreed bool   // whether a strict majority of all voters has the same hash
	hash   uint64 // the majority's hash, if agreed
}

// tallyHashes computes the verdict from reports, which has one element per voter.
func tallyHashes(reports [][]Checksum) hashVerdict {
	majority := len(reports)/2 + 1
	for _, index := range indexes(reports) {
		votes := map[uint64]int{}
		reporters := 0
		for _, report := range reports {
			if hash, ok := hashAt(report, index); ok {
				votes[hash]++
				reporters++
			}
		}
		if reporters < majority {
			continue
		}
		r := hashVerdict{index: index, states: len(votes)}
		for hash, n := range votes {
			if n >= majority {
				r.agreed = true
				r.hash = hash
			}
		}
		return r
	}
	return hashVerdict{}
}

// indexes returns the distinct indexes in the reports, newest first.
func indexes(reports [][]Checksum) []uint64 {
	var out []uint64
	for _, report := range reports {
		for _, c := range report {
			out = append(out, c.Index)
		}
	}
	slices.Sort(out)
	slices.Reverse(out)
	return slices.Compact(out)
}

// verdictRetry is how long AwaitVerdict waits before it requests another check, in case the leader
// or the voters have changed.
const verdictRetry = 4 * time.Second

// Judge makes the leader compare the members' state hashes as soon as possible and publish the
// verdict. It does not wait for the result. It returns a *NotLeaderError if this member is not the
// leader.
func (n *Node) Judge() error {
	if !n.leadership.serving() {
		return n.leaderError()
	}
	n.leadership.consistencyChecker.trigger()
	return nil
}

// AwaitVerdict waits for a verdict at or after the backup's entry that matches this member's state,
// and returns it. Such a verdict confirms that the backup leads to the same state as the majority
// has. AwaitVerdict repeatedly asks the leader for a check. If this member is the only voter, it
// returns the backup's own hash.
//
// It returns the context's error if no verdict arrives in time, for example because no majority of
// voters responds. It returns ErrDiverged if this member's state differs from the majority's. The
// backup must then be discarded.
func (n *Node) AwaitVerdict(ctx context.Context, b *Backup) (Checksum, error) {
	if voters := votersOf(n.servers()); len(voters) == 1 && voters[0].ID == identity.ServerID(n.identity) {
		return Checksum{Index: b.Index, Hash: b.Hash}, nil
	}
	for {
		problem := n.requestConsistencyCheck(ctx)
		wait, cancel := context.WithTimeout(ctx, verdictRetry)
		c, err := n.replica.checksums.awaitAgreed(wait, b.Index)
		cancel()
		switch {
		case err == nil:
			return c, nil
		case errors.Is(n.fatal.get(), ErrDiverged):
			return Checksum{}, n.fatal.get()
		case n.stopping.Load() || n.fatal.get() != nil:
			return Checksum{}, ErrStopped
		case ctx.Err() != nil && problem != nil:
			return Checksum{}, fmt.Errorf("%w: cannot query the leader: %w", ctx.Err(), problem)
		case ctx.Err() != nil:
			return Checksum{}, ctx.Err()
		}
	}
}

// requestConsistencyCheck calls Judge on the leader, which may be this member.
func (n *Node) requestConsistencyCheck(ctx context.Context) error {
	if n.leadership.serving() {
		return n.Judge()
	}
	address, _ := n.raft.LeaderWithID()
	if address == "" {
		return &NotLeaderError{}
	}
	return n.peerMonitor.requestHashCheck(ctx, string(address))
}
