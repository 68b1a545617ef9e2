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
func (s MemoryStatus) StepsTakeTurns() bool {
	return s.ClusterBudget != 0 && s.Used >= s.ClusterBudget/100*journalPercent
}

func (n *Node) memoryStatus() MemoryStatus {
	c := n.memory.cluster.Load()
	heapFull := n.config.Memory.HeapFull
	return MemoryStatus{
		Used: n.replica.footprint.Load(), Budget: n.config.memoryBudget(), ClusterBudget: c.budget, LimitedBy: c.limitedBy,
		HeapFull: heapFull != nil && heapFull(),
	}
}

// memoryMonitor keeps the memoryGuard informed about the other members, and evicts records of
// finished work when memory is short.
type memoryMonitor struct {
	node *Node
	full bool // whether memory was last logged as full
}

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

// survey finds the smallest budget of all members. A member that is down still counts, because it
// must be able to load the state when it returns. Followers learn the result from the leader, so
// that the result survives an election.
func (m *memoryMonitor) survey() *clusterMemory {
	n := m.node
	known := *n.memory.cluster.Load()
	own := n.memoryStatus()
	if _, leader := n.raft.LeaderWithID(); n.raft.State() != raft.Leader {
		if peer := n.peerMonitor.status(leader); peer.err == nil && peer.Condition != nil {
			known = clusterMemory{budget: peer.Condition.Memory.ClusterBudget, limitedBy: peer.Condition.Memory.LimitedBy, surveyed: true}
		}
	}
	next := &clusterMemory{surveyed: true}
	next.include(n.identity.NodeID, own)
	for _, s := range n.servers() {
		id := identity.NodeOf(s.ID)
		peer := n.peerMonitor.status(s.ID)
		if id == n.identity.NodeID {
			continue
		}
		switch {
		case peer.Condition != nil:
			status := peer.Condition.Memory
			status.HeapFull = status.HeapFull && peer.err == nil
			next.include(id, status)
		case id == known.limitedBy:
			next.include(id, MemoryStatus{Budget: known.budget})
		case errors.Is(peer.err, errNotPolled) && n.peerMonitor.discoverer.Load() != nil:
			next.surveyed = known.surveyed
		}
	}
	return next
}

func (c *clusterMemory) include(nodeID string, s MemoryStatus) {
	if s.Budget != 0 && (c.budget == 0 || s.Budget < c.budget) {
		c.budget = s.Budget
		c.limitedBy = nodeID
	}
	if s.HeapFull {
		c.heapFull = nodeID
	}
}

// evict proposes the eviction of records of finished work while memory is short, so that those
// records do not block new tasks. It returns after at most memoryInterval.
func (m *memoryMonitor) evict(ctx context.Context) {
	n := m.node
	c := m.node.memory.cluster.Load()
	ctx, cancel := context.WithTimeout(ctx, memoryInterval)
	defer cancel()
	for c.budget != 0 && n.leadership.serving() && n.replica.footprint.Load() >= c.percent(evictPercent) {
		command := &task.EvictFinished{KeepBytes: c.percent(keepPercent), MaxRequestBytes: c.percent(requestsPercent)}
		possible := false
		now := n.leadership.clock.Now()
		n.replica.read(func(machine *task.Machine) { possible = machine.CanEvict(command, now) })
		if !possible {
			return
		}
		if _, err := n.Propose(ctx, command); err != nil {
			return // retried after the next interval
		}
	}
}

// logChange logs when memory becomes full, and when it has clearly recovered.
func (m *memoryMonitor) logChange() {
	n := m.node
	switch err := n.memory.refusal(); {
	case err != nil && !m.full:
		var queue string
		n.replica.read(func(machine *task.Machine) { queue, _ = machine.LargestQueue() })
		n.config.Logger.Warn("memory is full; new tasks are refused", "largest_queue", queue, "error", err)
		m.full = true
	case err == nil && m.full && n.replica.footprint.Load() < n.memory.cluster.Load().percent(briefPercent):
		n.config.Logger.Info("memory is available again; new tasks are accepted")
		m.full = false
	}
}
