package raftfsm

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rowlock/rowlock/internal/base/aligned"
	"github.com/rowlock/rowlock/task"
)

const (
	// A pass reads every live task. After one that could not reach cutTargetPercent, the next waits
	// until the state has grown by recutPercent of the budget, or for recutAfter.
	recutPercent = 2
	recutAfter   = 30 * time.Second

	// cutScanTasks limits the tasks that are examined in one read of the state machine.
	cutScanTasks = 2048

	// maxCutTasks and maxCutBytes limit the records that one command rewrites, by their number and
	// by their size without the errors. A command waits behind all failures that were proposed
	// before it, so it must be able to cut as many: 16,384 errors of 4 KiB are the most that
	// ProposalConfig.PendingBytes admits by default. Smaller commands would fall behind a flood.
	maxCutTasks = 16 << 10
	maxCutBytes = task.WorkBytes

	// cutLogInterval is the least time between two log lines about the same queue.
	cutLogInterval = time.Minute
)

// errorCutter cuts the oldest errors of live tasks while memory is short, so that one queue's
// failures do not make every queue refuse tasks. It acts only on the leader. A pass can take
// seconds, so it is not part of memoryMonitor, whose survey must stay current.
type errorCutter struct {
	node *Node

	// After a pass that has run out of errors to cut, the next starts at either of these.
	resumeAt    time.Time
	resumeBytes uint64

	loggedAt map[uint32]time.Time // by queue number
}

func (c *errorCutter) run(ctx context.Context) {
	c.loggedAt = map[uint32]time.Time{}
	tick := aligned.NewTicker(memoryInterval)
	defer tick.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}

		cluster := c.node.memory.cluster.Load()
		if c.node.leadership.serving() && c.isDue(cluster, c.node.replica.footprint.Load()) {
			c.pass(ctx, cluster)
		}
	}
}

// isDue reports whether a state of the given size calls for a pass.
func (c *errorCutter) isDue(cluster *clusterMemory, used uint64) bool {
	if cluster.unlimited() || used < cluster.percent(cutPercent) {
		c.resumeAt = time.Time{}
		return false
	}
	c.resumeBytes = min(c.resumeBytes, used+cluster.percent(recutPercent)) // the state may have shrunk
	return used >= c.resumeBytes || !time.Now().Before(c.resumeAt)
}

// pass cuts errors, oldest first, until the state is small enough or only spared errors are left.
func (c *errorCutter) pass(ctx context.Context, cluster *clusterMemory) {
	n := c.node
	remaining := oldestErrors(c.scan(ctx), cluster.percent(sparedErrorsPercent))
	cutByQueue := map[uint32]int{}
	defer c.log(cutByQueue)

	// New failures arrive during a pass, so the growth until the next counts from the lowest size.
	target := cluster.percent(cutTargetPercent)
	lowest := n.replica.footprint.Load()
	for len(remaining) > 0 {
		used := n.replica.footprint.Load()
		if used <= target {
			return
		}

		command := nextCut(remaining, used-target)
		if !c.propose(ctx, command) {
			break // the next pass tries again, possibly on a new leader
		}
		for _, cut := range remaining[:len(command.IDs)] {
			cutByQueue[cut.Queue]++
		}
		remaining = remaining[len(command.IDs):]
		lowest = min(lowest, n.replica.footprint.Load())
	}

	c.resumeAt = time.Now().Add(recutAfter)
	c.resumeBytes = lowest + cluster.percent(recutPercent)
}

// propose reports whether the command was applied. It is urgent, like the outcomes that fill the
// memory, which could otherwise crowd it out.
func (c *errorCutter) propose(ctx context.Context, command *task.CutErrors) bool {
	applied := make(chan bool, 1)
	c.node.Submit([]task.Command{command}, true /* urgent */, func(results []task.Result, err error) {
		applied <- err == nil && results[0].Code == task.OK
	})

	select {
	case ok := <-applied:
		return ok
	case <-ctx.Done():
		return false
	}
}

// scan returns the live tasks whose errors can be cut.
func (c *errorCutter) scan(ctx context.Context) (found []task.Cuttable) {
	var after task.ID
	for ctx.Err() == nil {
		c.node.replica.read(func(state task.View) {
			found, after = state.ScanCuttable(found, after, cutScanTasks)
		})
		if after == 0 {
			break
		}
	}
	return found
}

// oldestErrors sorts tasks by the time of their last failure, and leaves out the newest of each
// queue whose errors fit in spared bytes. It reuses the memory of all.
func oldestErrors(all []task.Cuttable, spared uint64) []task.Cuttable {
	slices.SortFunc(all, func(a, b task.Cuttable) int {
		return cmp.Or(cmp.Compare(a.FailedAt, b.FailedAt), cmp.Compare(a.ID, b.ID))
	})

	whole := map[uint32]uint64{} // the bytes of each queue's errors that are not yet chosen
	for _, t := range all {
		whole[t.Queue] += uint64(t.ErrorBytes)
	}

	chosen := all[:0]
	for _, t := range all {
		if whole[t.Queue] > spared {
			whole[t.Queue] -= uint64(t.ErrorBytes)
			chosen = append(chosen, t)
		}
	}
	return chosen
}

// nextCut returns a command for the first tasks of a result of oldestErrors. It stops when their
// errors take excess bytes.
func nextCut(tasks []task.Cuttable, excess uint64) *task.CutErrors {
	command := &task.CutErrors{}
	var freed, written uint64
	for _, t := range tasks {
		command.IDs = append(command.IDs, t.ID)
		command.Through = t.FailedAt

		freed += uint64(t.ErrorBytes)
		written += uint64(t.RecordBytes - min(t.ErrorBytes, t.RecordBytes))
		if freed >= excess || written >= maxCutBytes || len(command.IDs) == maxCutTasks {
			break
		}
	}
	return command
}

// log reports the queues in which a pass has cut errors.
func (c *errorCutter) log(cutByQueue map[uint32]int) {
	maps.DeleteFunc(c.loggedAt, func(_ uint32, at time.Time) bool {
		return time.Since(at) >= cutLogInterval
	})

	for number, tasks := range cutByQueue {
		if _, recent := c.loggedAt[number]; recent {
			continue
		}
		c.loggedAt[number] = time.Now()

		var queue task.Queue
		c.node.replica.read(func(state task.View) { queue, _ = state.QueueByNumber(number) })
		c.node.config.Logger.Warn("memory is short; cut the oldest errors of a queue's tasks",
			"queue", queue.Name, "tasks", tasks)
	}
}
