package raftfsm

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/aligned"
	"github.com/rowlock/rowlock/raftfsm/clock"
)

const (
	// ClockAlarm is how far the cluster's time may be ahead of the agreed time before that is
	// reported. A smaller lead disappears within minutes.
	ClockAlarm = time.Minute
	// clockPollInterval is how often the voters' clocks are read. A reading counts for three such
	// intervals.
	clockPollInterval = time.Second
	// agreementTimeout is how long a new leader waits for the clocks of a majority. It then
	// continues from the state time.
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

// run polls the voters until ctx is done, and logs each change of the verdict on this member's clock.
func (c *clockMonitor) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	logged := clock.Right
	for pause := time.Duration(0); sleep(ctx, pause); {
		voters := c.update()
		c.node.voterPolls.keep(voters)
		for _, v := range voters {
			if _, busy := c.polling.LoadOrStore(v.ID, true); !busy {
				wg.Go(func() {
					defer c.polling.Delete(v.ID)
					response := c.poll(ctx, v)
					_, leader := c.node.raft.LeaderWithID()
					c.node.voterPolls.record(v.ID, response, leader != "")
				})
			}
		}
		pause = aligned.Next(clockPollInterval)
		if !c.agreement.Known() {
			pause = peerPollInterval / 5
		}
		if verdict, offset := c.agreement.Judge(); verdict != logged && verdict != clock.Unknown {
			logged = verdict
			if verdict == clock.Right {
				c.node.config.Logger.Info("the clock of this member is no longer in doubt")
			} else {
				c.node.config.Logger.Warn("check the clock of this member", "because", clockProblem(verdict, offset))
			}
		}
	}
}

// update revises the agreed time, and returns the other voters.
func (c *clockMonitor) update() (others []raft.Server) {
	var ids []string
	for _, v := range votersOf(c.node.servers()) {
		ids = append(ids, string(v.ID))
		if v.ID != c.node.peerMonitor.self {
			others = append(others, v)
		}
	}
	c.agreement.Update(ids)
	return others
}

// poll reads a voter's clock, and returns its response, or nil if there is none.
func (c *clockMonitor) poll(ctx context.Context, voter raft.Server) (valid *Description) {
	d := c.node.peerMonitor.discoverer.Load()
	if d == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	c.agreement.Measure(string(voter.ID), func() (time.Time, bool) {
		response, err := (*d).Describe(ctx, string(voter.Address))
		if err == nil && response.ServerID == string(voter.ID) {
			valid = &response
		}
		return response.WallTime, valid != nil
	})
	c.update()
	return valid
}

// refresh reads a majority's clocks if this member's clock is ahead of the agreed time, as it is
// just after the machines wake up. The leader calls it before it stamps an entry.
func (c *clockMonitor) refresh() {
	for range 2 { // the second reading confirms a jump
		if !c.agreement.Ahead() || !c.pollMajority() {
			return
		}
	}
}

// pollMajority polls the other voters until they form a majority with this one. It returns false if
// too few respond.
func (c *clockMonitor) pollMajority() bool {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var wg sync.WaitGroup
	var responses atomic.Int64
	others := c.update()
	for _, v := range others {
		wg.Go(func() {
			if c.poll(ctx, v) != nil && 2*int(responses.Add(1)) >= len(others) {
				cancel()
			}
		})
	}
	wg.Wait()
	return ctx.Err() != nil
}

// await waits briefly until the agreed time is known. It returns at once unless this member has
// just started.
func (c *clockMonitor) await(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, agreementTimeout)
	defer cancel()
	c.update()
	for !c.agreement.Known() && c.node.peerMonitor.discoverer.Load() != nil && c.node.raft.State() == raft.Leader && sleep(ctx, readyPoll) {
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

// status returns nil if the verdict is clock.Unknown.
func (c *clockMonitor) status() *ClockStatus {
	verdict, offset := c.agreement.Judge()
	if verdict == clock.Unknown {
		return nil
	}
	s := &ClockStatus{Offset: offset, Problem: clockProblem(verdict, offset), Wrong: verdict == clock.Wrong}
	if l := c.node.leadership; l.serving() && verdict != clock.Disputed {
		s.Lead = max(l.clock.Offset(), 0)
	}
	return s
}

// problems lists what an operator must correct. s may be nil.
func (s *ClockStatus) problems() (list []string) {
	if s != nil && s.Problem != "" {
		list = append(list, s.Problem)
	}
	if s != nil && s.Lead > ClockAlarm {
		list = append(list, fmt.Sprintf("the cluster's time is %s ahead of the clocks", s.Lead.Round(time.Second)))
	}
	return list
}

func clockProblem(v clock.Verdict, offset time.Duration) string {
	size := offset.Abs().Round(time.Second)
	side := "ahead of"
	if offset < 0 {
		side = "behind"
	}
	switch v {
	case clock.Wrong:
		return fmt.Sprintf("its clock is %s %s the majority's", size, side)
	case clock.Disputed:
		if offset.Abs() <= clock.Tolerance {
			return "no majority of the voters' clocks agree; its own clock matches the time in use"
		}
		return fmt.Sprintf("no majority of the voters' clocks agree, and its clock is %s %s the time in use", size, side)
	}
	return ""
}
