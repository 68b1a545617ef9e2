package raftfsm

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/internal/base/nodeerror"
	"github.com/rowlock/rowlock/task"
)

// These thresholds are percentages of the memory budget. New tasks are refused at 100 percent.
const (
	// At evictPercent, records of finished work are evicted until each kind of record takes at most keepPercent of the budget.
	evictPercent, keepPercent = 75, 6
	// At crowdedPercent, eviction has not freed enough, because the records are recent. See CrowdedByRecords.
	crowdedPercent = 80
	// At briefPercent, failing tasks record shortened errors, and at noDetailPercent they record no error details.
	briefPercent, noDetailPercent = 90, 115
	// At journalPercent, tasks take turns to run steps, and signals that no task waits for are refused. At singleTurnPercent, there are
	// fewer turns. At stepRefusalPercent, the steps of tasks without a turn are refused. See stepTurns.
	journalPercent, singleTurnPercent, stepRefusalPercent = 115, 130, 145
	// overshootPercent is how far proposals in flight may take the state beyond the budget.
	overshootPercent = 5
	// sharePercent limits the memory of worker sessions and, separately, that of fair weights and that of holds and key limits. All are
	// accepted while memory is full, so that operators can drain the backlog.
	sharePercent = 25
	// requestsPercent is how much memory request IDs may take before even recent IDs are evicted. Enqueues alone cannot reach this
	// threshold.
	requestsPercent = 110
)

// unsurveyedBytes is how large the state may grow before the leader must know the budgets of the other members. No member can have a
// smaller budget.
const unsurveyedBytes = MinMemoryLimit / 8

// clusterMemory summarizes the memory of all members. Every member holds the whole state, so the smallest budget applies.
type clusterMemory struct {
	budget    uint64 // 0 if unlimited
	limitedBy string // node ID of the member with that budget
	heapFull  string // node ID of a member whose heap is nearly full, or empty
	surveyed  bool   // every member was asked for its budget at least once, by this member or by a leader
}

func (c *clusterMemory) percent(n uint64) uint64 { return c.budget / 100 * n }

// memoryGuard refuses proposals that would grow the state beyond the smallest memory budget of any member.
type memoryGuard struct {
	replica  *replica
	cluster  atomic.Pointer[clusterMemory] // set by memoryMonitor
	reserved atomic.Int64                  // estimated growth by proposals that are admitted but not applied
	refusals atomic.Uint64
	steps    stepTurns
	quotas   *quotaGuard
	sessions sessionShare
}

func newMemoryGuard(r *replica, c clusterMemory) *memoryGuard {
	g := &memoryGuard{replica: r, quotas: newQuotaGuard(r)}
	g.steps.guard, g.steps.now = g, time.Now
	g.cluster.Store(&c)
	return g
}

// refusal returns the error that new tasks get now, or nil.
func (g *memoryGuard) refusal() error {
	return g.refusalAt(g.cluster.Load(), g.replica.footprint.Load())
}

// refusalAt returns an error that wraps ErrNoMemory if a state of the given size may not grow. The error names the largest part of the
// state, but no queue, because the client may not be allowed to see that queue.
func (g *memoryGuard) refusalAt(c *clusterMemory, used uint64) error {
	switch {
	case c.budget != 0 && used >= c.budget:
		remedy := nodeerror.MemoryRemedy(memoryParts[g.replica.largestPart.Load()], "")
		return fmt.Errorf("%w: the backlog needs %s, and the memory limit of member %s allows %s; %s; or raise --memory-limit; "+
			"see 'rowlock doctor'", ErrNoMemory, mebibytes(used), c.limitedBy, mebibytes(c.budget), remedy)
	case c.heapFull != "":
		return fmt.Errorf("%w: the heap of member %s is close to its memory limit, although the backlog needs only %s: %s",
			ErrNoMemory, c.heapFull, mebibytes(used), nodeerror.HeapRemedy)
	}
	return nil
}

// admit reserves memory for commands of the given encoded size. The caller releases the reservation once the commands are applied or have
// failed.
func (g *memoryGuard) admit(cs []task.Command, size int) (reserved int64, err error) {
	c := g.cluster.Load()
	if c.budget == 0 {
		return 0, nil
	}
	if !creates(cs) && !slices.ContainsFunc(cs, opensProducer) {
		return 0, g.admitShares(cs, c)
	}
	growth := uint64(size)
	for _, command := range cs {
		n, err := g.growth(command, c)
		if err != nil {
			return 0, err
		}
		growth += n
	}
	ahead := uint64(g.reserved.Add(int64(growth))) - growth
	used := g.replica.footprint.Load()
	err = g.refusalAt(c, used)
	full := err != nil
	if !full && (used+ahead >= c.percent(100+overshootPercent) || !c.surveyed && used >= unsurveyedBytes) {
		err = ErrOverloaded // a retry will soon get a definite response
	}
	if err == nil || g.retried(cs) {
		return int64(growth), nil
	}
	g.release(int64(growth))
	if full {
		g.refusals.Add(1)
	}
	return 0, err
}

// CrowdedByRecords reports whether memory is short and much of it holds records of finished work. It is false without quotas.
func (n *Node) CrowdedByRecords() (crowded bool) {
	if c := n.memory.cluster.Load(); c.budget != 0 && n.replica.footprint.Load() >= c.percent(crowdedPercent) {
		n.replica.read(func(m *task.Machine) {
			crowded = m.HasQuotas() && m.MemoryFootprint().Finished >= c.percent(sharePercent)
		})
	}
	return crowded
}

func (g *memoryGuard) release(reserved int64) { g.reserved.Add(-reserved) }

// admitShares checks the commands whose memory is limited separately from the backlog.
func (g *memoryGuard) admitShares(cs []task.Command, cluster *clusterMemory) error {
	share := cluster.percent(sharePercent)
	for _, command := range cs {
		var refusal error
		var remedy string
		switch c := task.Inner(command).(type) {
		case *task.Signal, *task.CompleteStep:
			if used := g.replica.footprint.Load(); used >= cluster.percent(journalPercent) && !g.awaited(c) && !g.retried(cs) {
				g.refusals.Add(1)
				return g.refusalAt(cluster, used)
			}
		case *task.OpenSession:
			if !g.admitsSession(c, share) {
				refusal, remedy = ErrTooManySessions, "reuse or close sessions ('rowlock workers list')"
			}
		case *task.SetQueue:
			if len(c.Settings.FairWeights) > 0 && !g.admitsWeights(c, share) {
				refusal, remedy = ErrTooManyWeights, "clear the weights of some queues"
			}
		case *task.HoldTasks:
			remedy, refusal = g.controlsRefusal(c, c.Team, share)
		case *task.SetKeyLimits:
			remedy, refusal = g.controlsRefusal(c, c.Team, share)
		}
		if refusal != nil && !g.retried(cs) {
			return fmt.Errorf("%w (limit %s on member %s): %s, or raise --memory-limit", refusal, mebibytes(share), cluster.limitedBy, remedy)
		}
	}
	return nil
}

func (g *memoryGuard) admitsSession(c *task.OpenSession, limit uint64) (ok bool) {
	g.replica.read(func(m *task.Machine) { ok = g.sessions.admits(m, c.Team, limit) })
	return ok
}

func (g *memoryGuard) admitsWeights(c *task.SetQueue, limit uint64) (ok bool) {
	g.replica.read(func(m *task.Machine) { ok = m.AdmitsWeights(c.Team, limit) })
	return ok
}

func (g *memoryGuard) controlsRefusal(c task.Command, team task.Team, limit uint64) (remedy string, refusal error) {
	g.replica.read(func(m *task.Machine) {
		if !m.AdmitsControls(c, team, limit) {
			remedy, refusal = "lift holds or clear the limits of some keys", ErrTooManyHolds
		}
	})
	return remedy, refusal
}

// awaited reports whether c is a signal that its task waits for. Such a signal adds no entry, and the task cannot finish without it.
func (g *memoryGuard) awaited(c task.Command) (ok bool) {
	if signal, is := c.(*task.Signal); is {
		g.replica.read(func(m *task.Machine) { ok = m.AwaitsSignal(signal) })
	}
	return ok
}

// mebibytes formats a size in MiB. It rounds like 'rowlock doctor', so that error messages and that command show the same budget.
func mebibytes(n uint64) string { return fmt.Sprintf("%.0f MiB", float64(n)/(1<<20)) }

func opensProducer(c task.Command) bool {
	_, ok := task.Inner(c).(*task.OpenProducer)
	return ok
}

// growth estimates what a command allocates in addition to its encoded size.
func (g *memoryGuard) growth(command task.Command, cluster *clusterMemory) (uint64, error) {
	tasks := 1
	switch c := task.Inner(command).(type) {
	case *task.Enqueue:
		tasks = len(c.Tasks)
	case *task.EnqueueGraph:
		tasks = len(c.Tasks)
	case *task.ImportTasks:
		tasks = len(c.Tasks)
	case *task.WriteJournal:
		tasks = len(c.Writes)
	case *task.TriggerSchedule:
		return g.tickFootprint(c.Name), nil
	case *task.BackfillSchedule: // a few bytes can ask for thousands of copies of a large template
		tick, limit := g.tickFootprint(c.Name), cluster.budget/4
		n := tick * uint64(len(c.Nominals))
		if n > limit {
			return 0, fmt.Errorf("%w: the memory limit of member %s allows %d ticks of this schedule per backfill: use a shorter range",
				ErrTooLarge, cluster.limitedBy, limit/tick)
		}
		return n, nil
	}
	return uint64(tasks) * task.NewTaskFootprint, nil
}

func (g *memoryGuard) tickFootprint(schedule string) (n uint64) {
	g.replica.read(func(m *task.Machine) { n = m.TickFootprint(schedule) })
	return n
}

// retried reports whether the commands are retries of requests that were already applied, at least in part. Refusing them would wrongly
// tell the client that its tasks were not created.
func (g *memoryGuard) retried(cs []task.Command) (all bool) {
	g.replica.read(func(m *task.Machine) {
		all = !slices.ContainsFunc(cs, func(c task.Command) bool { return !m.RequestBegun(c) })
	})
	return all
}

// limitTicks wraps the source of due schedule ticks, so that the ticks of one entry allocate at most about overshootPercent of the budget.
// The ticks that it leaves out stay due. While new tasks are refused, it leaves out all ticks.
func (g *memoryGuard) limitTicks(due func() []task.Command) func() []task.Command {
	return func() []task.Command {
		if g.refusal() != nil {
			return nil
		}
		cs, limit := due(), g.cluster.Load().percent(overshootPercent)
		for _, c := range cs {
			if fire, ok := c.(*task.FireSchedules); ok && limit != 0 {
				g.replica.read(func(m *task.Machine) { fire.Ticks = ticksWithin(m, fire.Ticks, limit) })
			}
		}
		return cs
	}
}

// ticksWithin returns the shortest prefix of ticks that allocates at least the given bytes, or all of them.
func ticksWithin(m *task.Machine, ticks []task.ScheduleTick, bytes uint64) []task.ScheduleTick {
	var sum uint64
	for i := range ticks {
		if sum += m.TickFootprint(ticks[i].Schedule); sum >= bytes {
			return ticks[:i+1]
		}
	}
	return ticks
}

// entryPrefix returns the command that must precede cs in their entry to keep task errors from filling memory, or nil if none is needed.
func (g *memoryGuard) entryPrefix(cs []task.Command) task.Command {
	c, used := g.cluster.Load(), g.replica.footprint.Load()
	if c.budget == 0 || used < c.percent(briefPercent) && c.heapFull == "" || !slices.ContainsFunc(cs, recordsErrors) {
		return nil
	}
	limit := &task.LimitErrorDetail{Detail: task.DetailBrief}
	if used >= c.percent(noDetailPercent) {
		limit.Detail = task.DetailNone
	}
	if task.LevelOf(limit) > g.replica.level() {
		return nil
	}
	return limit
}

// recordsErrors reports whether a command may add an error or a progress message to a task.
func recordsErrors(c task.Command) bool {
	switch task.Inner(c).(type) {
	case *task.Finish, *task.Progress, *task.Tick, *task.ExpireSessions:
		return true
	}
	return false
}
