package raftfsm

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/aligned"
	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/task"
)

// Every member keeps the state machine in memory, with all live tasks, and has a budget for its
// size. It must fit on every member, so the cluster's budget is the smallest budget of any member.
//
// This file has the background work for that limit: it finds the cluster's budget, and frees memory
// as the state approaches it. memory_guard.go refuses proposals that would exceed the budget, and
// defines the thresholds.

// memoryInterval is how often a member updates its clusterMemory.
const memoryInterval = 250 * time.Millisecond

// MemoryStatus is a member's report of its memory. Sizes are in bytes, and a budget of 0 is
// unlimited or unknown.
type MemoryStatus struct {
	// Used is the estimated size of the state; see task.Footprint.
	Used uint64
	// Budget is how large the state may grow on this member.
	Budget uint64
	// ClusterBudget is the smallest budget of all members, and LimitedBy the node ID of the member
	// that has it.
	ClusterBudget uint64
	LimitedBy     string
	// HeapFull reports that the heap of this member is close to its limit.
	HeapFull bool
}

// StepsTakeTurns reports whether memory is so full that only a few tasks at a time may start steps.
// A step adds to its task's journal, which takes memory. The threshold is journalPercent of the
// budget.
func (s MemoryStatus) StepsTakeTurns() bool {
	return s.ClusterBudget != 0 && s.Used >= s.ClusterBudget/100*journalPercent
}

// MarginFull reports whether memory is so full that even the follow-ups and children of running tasks
// are refused.
func (s MemoryStatus) MarginFull() bool {
	return s.ClusterBudget != 0 && s.Used >= followUpLimit(s.ClusterBudget)
}

func (n *Node) memoryStatus() MemoryStatus {
	cluster := n.memory.cluster.Load()
	isHeapFull := n.config.Memory.HeapFull
	return MemoryStatus{
		Used:          n.replica.footprint.Load(),
		Budget:        n.config.memoryBudget(),
		ClusterBudget: cluster.budget,
		LimitedBy:     cluster.limitedBy,
		HeapFull:      isHeapFull != nil && isHeapFull(),
	}
}

// memoryMonitor keeps the memoryGuard informed about the other members, and evicts records of
// finished work when memory is short.
type memoryMonitor struct {
	node *Node
	full bool // whether memory was last logged as full
}

// run does the monitor's work every memoryInterval, until ctx is done.
func (m *memoryMonitor) run(ctx context.Context) {
	tick := aligned.NewTicker(memoryInterval)
	defer tick.Stop()
	for {
		m.node.memory.cluster.Store(m.survey())
		m.evict(ctx)
		m.logChange()

		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// survey finds the smallest budget of all members, from the reports that they last sent. A member
// that is down still counts, because it must be able to load the state when it returns.
func (m *memoryMonitor) survey() *clusterMemory {
	node := m.node
	known := m.lastSurvey()
	next := &clusterMemory{surveyed: true}
	next.include(node.identity.NodeID, node.memoryStatus())

	for _, server := range node.servers() {
		id := identity.NodeOf(server.ID)
		if id == node.identity.NodeID {
			continue
		}

		peer := node.peerMonitor.status(server.ID)
		switch {
		case peer.Condition != nil:
			// The member's last report. Its budget still counts while the member is unreachable,
			// but its report of a full heap does not.
			status := peer.Condition.Memory
			status.HeapFull = status.HeapFull && peer.err == nil
			next.include(id, status)
		case id == known.limitedBy:
			// There is no report, but the last survey has the member's budget.
			next.include(id, MemoryStatus{Budget: known.budget})
		case errors.Is(peer.err, errNotPolled) && node.peerMonitor.discoverer.Load() != nil:
			// The member has yet to be asked, so this survey is only as complete as the last.
			next.surveyed = known.surveyed
		}
	}
	return next
}

// lastSurvey returns the result on which the next survey builds. Followers learn it from the
// leader, so that it survives an election.
func (m *memoryMonitor) lastSurvey() clusterMemory {
	node := m.node
	own := *node.memory.cluster.Load()
	_, leaderID := node.raft.LeaderWithID()
	if node.raft.State() == raft.Leader {
		return own
	}

	leader := node.peerMonitor.status(leaderID)
	if leader.err != nil || leader.Condition == nil {
		return own
	}
	return clusterMemory{
		budget:    leader.Condition.Memory.ClusterBudget,
		limitedBy: leader.Condition.Memory.LimitedBy,
		surveyed:  true,
	}
}

// include adds one member's report to a survey.
func (c *clusterMemory) include(nodeID string, status MemoryStatus) {
	smallest := c.unlimited() || status.Budget < c.budget
	if status.Budget != 0 && smallest {
		c.budget = status.Budget
		c.limitedBy = nodeID
	}
	if status.HeapFull {
		c.heapFull = nodeID
	}
}

// evict proposes the eviction of records of finished work while memory is short, so that those
// records do not block new tasks. It returns after at most memoryInterval.
func (m *memoryMonitor) evict(ctx context.Context) {
	node := m.node
	cluster := node.memory.cluster.Load()
	if cluster.unlimited() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, memoryInterval)
	defer cancel()

	threshold := cluster.percent(evictPercent)
	for node.leadership.serving() && node.replica.footprint.Load() >= threshold {
		command := &task.EvictFinished{
			KeepBytes:       cluster.percent(keepPercent),
			MaxRequestBytes: cluster.percent(requestsPercent),
		}
		now := node.leadership.clock.Now()
		var canEvict bool
		node.replica.read(func(state task.View) { canEvict = state.CanEvict(command, now) })
		if !canEvict {
			return
		}

		if _, err := node.Propose(ctx, command); err != nil {
			return // retried after the next interval
		}
	}
}

// logChange logs when memory becomes full, and when it has clearly recovered.
func (m *memoryMonitor) logChange() {
	node := m.node
	refusal := node.memory.refusal()
	switch {
	case refusal != nil && !m.full:
		var queue string
		node.replica.read(func(state task.View) { queue, _ = state.LargestQueue() })
		node.config.Logger.Warn("memory is full; new tasks are refused",
			"largest_queue", queue, "error", refusal)
		m.full = true

	case refusal == nil && m.full && m.clearlyRecovered():
		node.config.Logger.Info("memory is available again; new tasks are accepted")
		m.full = false
	}
}

// clearlyRecovered reports whether the state is well below the budget, at less than briefPercent of
// it. Without this margin, a state that stays near the budget would be logged as full and as
// available in turn.
func (m *memoryMonitor) clearlyRecovered() bool {
	used := m.node.replica.footprint.Load()
	return used < m.node.memory.cluster.Load().percent(briefPercent)
}
