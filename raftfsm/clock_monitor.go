package raftfsm

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/aligned"
	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/raftfsm/clock"
)

// One member's wall clock can be wrong, so no member relies on its own clock alone. Three times are
// involved:
//
//   - The wall clock is this member's own clock.
//   - The agreed time is the time on which the clocks of a majority of the voters agree. Package
//     clock derives it from readings of those clocks.
//   - The cluster's time is what the leader puts in log entries. It can lead the agreed time.
//
// This file takes the readings, and reports a clock that differs from the others.

const (
	// ClockAlarm is how far the cluster's time may be ahead of the agreed time before that is
	// reported. A smaller lead disappears within minutes.
	ClockAlarm = time.Minute
	// clockPollInterval is how often the voters' clocks are read. A reading counts for three such
	// intervals.
	clockPollInterval = time.Second
	// unknownTimePollInterval replaces clockPollInterval until the agreed time is known.
	unknownTimePollInterval = peerPollInterval / 5
	// agreementTimeout is how long a new leader waits for the clocks of a majority. It then
	// continues from the state time, which is the time that the applied log entries have reached.
	agreementTimeout = 2 * peerTimeout
)

// Now returns the time on which the voters' clocks agree. Use it instead of the wall clock wherever
// the time has a lasting effect.
func (n *Node) Now() time.Time { return n.clockMonitor.agreement.Now() }

// clockMonitor reads the voters' clocks. Every member does so, because any voter must know the time
// as soon as it is elected, and all members expire tokens and output.
type clockMonitor struct {
	node      *Node
	agreement *clock.Agreement
	polling   sync.Map // IDs of the voters with a request in progress
}

// run polls the voters until ctx is done, and logs each change of the verdict, which is the result
// of comparing the voters' clocks with this member's clock.
func (c *clockMonitor) run(ctx context.Context) {
	var polls sync.WaitGroup
	defer polls.Wait()

	logged := clock.Right
	var pause time.Duration
	for sleep.For(ctx, pause) == nil {
		voters := c.update()
		c.node.voterPolls.keep(voters)
		for _, voter := range voters {
			c.startPoll(ctx, &polls, voter)
		}

		pause = aligned.Next(clockPollInterval)
		if !c.agreement.Known() {
			pause = unknownTimePollInterval
		}

		verdict, offset := c.agreement.Judge()
		if verdict != logged && verdict != clock.Unknown {
			logged = verdict
			c.logVerdict(verdict, offset)
		}
	}
}

// startPoll polls a voter in the background, unless its previous poll is still in progress. It
// passes the response on to voterPolls.
func (c *clockMonitor) startPoll(ctx context.Context, polls *sync.WaitGroup, voter raft.Server) {
	if _, busy := c.polling.LoadOrStore(voter.ID, true); busy {
		return
	}
	polls.Go(func() {
		defer c.polling.Delete(voter.ID)
		response := c.poll(ctx, voter)
		_, leader := c.node.raft.LeaderWithID()
		hasLeader := leader != ""
		c.node.voterPolls.record(voter.ID, response, hasLeader)
	})
}

func (c *clockMonitor) logVerdict(verdict clock.Verdict, offset time.Duration) {
	logger := c.node.config.Logger
	if verdict == clock.Right {
		logger.Info("the clock of this member is no longer in doubt")
		return
	}
	logger.Warn("check the clock of this member", "because", clockProblem(verdict, offset))
}

// update revises the agreed time, and returns the other voters.
func (c *clockMonitor) update() (others []raft.Server) {
	var ids []string
	for _, voter := range votersOf(c.node.servers()) {
		ids = append(ids, string(voter.ID))
		if voter.ID != c.node.peerMonitor.self {
			others = append(others, voter)
		}
	}
	c.agreement.Update(ids)
	return others
}

// poll reads a voter's clock, and returns its response. It returns nil if there is no response, or
// if another server responds at the voter's address.
func (c *clockMonitor) poll(ctx context.Context, voter raft.Server) *Description {
	discoverer := c.node.peerMonitor.discoverer.Load()
	if discoverer == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()

	var valid *Description
	c.agreement.Measure(string(voter.ID), func() (time.Time, bool) {
		response, err := (*discoverer).Describe(ctx, string(voter.Address))
		if err == nil && response.ServerID == string(voter.ID) {
			valid = &response
		}
		return response.WallTime, valid != nil
	})
	c.update()
	return valid
}

// refresh reads a majority's clocks if this member's clock is ahead of the agreed time, as it is
// just after the machines wake up. The leader calls it before it puts a time in an entry.
func (c *clockMonitor) refresh() {
	for range 2 { // a second reading confirms a sudden change of the clocks
		if !c.agreement.Ahead() {
			return
		}
		if responded := c.pollMajority(); !responded {
			return
		}
	}
}

// pollMajority polls the other voters until they form a majority with this one. It returns false if
// too few respond.
func (c *clockMonitor) pollMajority() bool {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	others := c.update()
	needed := int64(len(others)+1) / 2 // this member completes the majority
	var responses atomic.Int64
	var polls sync.WaitGroup
	for _, voter := range others {
		polls.Go(func() {
			if response := c.poll(ctx, voter); response == nil {
				return
			}
			if count := responses.Add(1); count >= needed {
				cancel() // ends the remaining polls
			}
		})
	}
	polls.Wait()
	return ctx.Err() != nil // only a majority cancels ctx
}

// await waits briefly until the agreed time is known. It returns at once unless this member has
// just started.
func (c *clockMonitor) await(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, agreementTimeout)
	defer cancel()

	c.update()
	for !c.agreement.Known() {
		canPoll := c.node.peerMonitor.discoverer.Load() != nil
		if !canPoll || c.node.raft.State() != raft.Leader {
			return
		}
		if sleep.For(ctx, readyPoll) != nil {
			return
		}
	}
}

// ClockStatus compares a member's wall clock with the time on which the voters agree.
type ClockStatus struct {
	// Offset is how far the wall clock is ahead of the agreed time.
	Offset time.Duration
	// Problem describes a clock that is wrong or in doubt. It is empty if the clock agrees with a
	// majority.
	Problem string
	// Wrong reports that a majority contradicts the clock. The member then avoids leadership.
	Wrong bool
	// Lead is how far the cluster's time is ahead of the agreed time. Only the leader reports it,
	// and only if a majority agrees.
	Lead time.Duration
}

// status describes this member's clock. It returns nil if the verdict is clock.Unknown.
func (c *clockMonitor) status() *ClockStatus {
	verdict, offset := c.agreement.Judge()
	if verdict == clock.Unknown {
		return nil
	}

	status := &ClockStatus{
		Offset:  offset,
		Problem: clockProblem(verdict, offset),
		Wrong:   verdict == clock.Wrong,
	}
	leadership := c.node.leadership
	if leadership.serving() && verdict != clock.Disputed {
		status.Lead = max(leadership.clock.Offset(), 0)
	}
	return status
}

// problems lists what an operator must correct. s may be nil.
func (s *ClockStatus) problems() (list []string) {
	if s == nil {
		return nil
	}
	if s.Problem != "" {
		list = append(list, s.Problem)
	}
	if s.Lead > ClockAlarm {
		lead := s.Lead.Round(time.Second)
		list = append(list, fmt.Sprintf("the cluster's time is %s ahead of the clocks", lead))
	}
	return list
}

// clockProblem returns ClockStatus.Problem for a clock that is offset ahead of the agreed time.
func clockProblem(verdict clock.Verdict, offset time.Duration) string {
	size := offset.Abs().Round(time.Second)
	side := "ahead of"
	if offset < 0 {
		side = "behind"
	}

	switch verdict {
	case clock.Wrong:
		return fmt.Sprintf("its clock is %s %s the majority's", size, side)
	case clock.Disputed:
		if offset.Abs() <= clock.Tolerance {
			return "no majority of the voters' clocks agree; its own clock matches the time in use"
		}
		return fmt.Sprintf(
			"no majority of the voters' clocks agree, and its clock is %s %s the time in use",
			size, side)
	}
	return ""
}
