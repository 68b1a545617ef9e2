package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// A dry run validates one write, and charges nothing to the quotas. This file adds up what all writes of
// a plan would charge. It refuses only a plan that is certain to fail, so it does not estimate memory.

// growth is what the writes of a plan add to the cluster.
type growth struct {
	queues    []string // the queues that they create
	schedules []move
}

// move has the queues of a schedule's tasks before and after a write. A new schedule has none before.
type move struct{ before, after []string }

// checkQuotas refuses a plan whose queues or schedules do not fit into a quota.
func (p *Plan) checkQuotas(ctx context.Context) error {
	if !slices.ContainsFunc(p.Steps, (*Step).mayCharge) {
		return nil
	}
	limiting, err := p.quotasDuringWrites(ctx)
	if err != nil || len(limiting) == 0 {
		return err
	}
	existing, err := p.cluster.queueNames(ctx)
	if err != nil {
		return err
	}

	added := p.growth(existing)
	for _, quota := range limiting {
		if quota.GetUse() == nil {
			if quota.Use, err = p.cluster.useOfNew(ctx, quota, existing); err != nil {
				return err
			}
		}
		if err := added.checkFits(quota); err != nil {
			return err
		}
	}
	return nil
}

// mayCharge reports whether the step stores a queue or a schedule.
func (s *Step) mayCharge() bool {
	return s.writes() && (s.Kind == clusterfile.KindQueue || s.Kind == clusterfile.KindSchedule)
}

// quotasDuringWrites returns the quotas with the limits that the files give them. A new quota has no use.
// Those that the plan prunes are included, because it prunes last.
func (p *Plan) quotasDuringWrites(ctx context.Context) ([]*rowlockv1.Quota, error) {
	all, err := quotas{rowlockv1.NewQuotaServiceClient(p.cluster.client.Conn())}.all(ctx)
	if err != nil {
		return nil, fmt.Errorf("listing the quotas: %w", err)
	}
	for _, step := range p.Steps {
		if step.Kind != clusterfile.KindQuota || !step.writes() {
			continue
		}
		limits, _ := step.values.decode(step.Kind).(*rowlockv1.QuotaLimits)
		if i := slices.IndexFunc(all, func(q *rowlockv1.Quota) bool { return q.GetPattern() == step.Name }); i >= 0 {
			all[i].Limits = limits
		} else {
			all = append(all, &rowlockv1.Quota{Pattern: step.Name, Limits: limits})
		}
	}
	return all, nil
}

// queueNames returns the names of the queues that exist, in ascending order.
func (c *Cluster) queueNames(ctx context.Context) ([]string, error) {
	all, err := queues{rowlockv1.NewQueueServiceClient(c.client.Conn())}.all(ctx)
	if err != nil {
		return nil, fmt.Errorf("listing the queues: %w", err)
	}
	names := make([]string, len(all))
	for i, queue := range all {
		names[i] = queue.GetName()
	}
	slices.Sort(names)
	return names, nil
}

// useOfNew counts the queues and schedules that a new quota will limit.
func (c *Cluster) useOfNew(ctx context.Context, quota *rowlockv1.Quota, queueNames []string) (*rowlockv1.QuotaUse, error) {
	use := &rowlockv1.QuotaUse{Queues: countMatching(quota.GetPattern(), queueNames)}
	if quota.GetLimits().GetSchedules() == 0 {
		return use, nil
	}
	api := schedules{rowlockv1.NewScheduleServiceClient(c.client.Conn())}
	all, err := api.all(client.AsStored(ctx), &rowlockv1.ListSchedulesRequest{})
	if err != nil {
		return nil, fmt.Errorf("listing the schedules: %w", err)
	}
	for _, schedule := range all {
		use.Schedules += min(countMatching(quota.GetPattern(), queuesOf(schedule)), 1)
	}
	return use, nil
}

// growth returns what the plan adds to a cluster with the given queues, which are in ascending order.
func (p *Plan) growth(existing []string) (added growth) {
	for _, step := range p.Steps {
		if !step.mayCharge() {
			continue
		}
		switch definition := step.values.decode(step.Kind).(type) {
		case *rowlockv1.QueueSettings:
			added.queues = append(added.queues, step.Name, definition.GetDeadLetterQueue())
		case *rowlockv1.PutScheduleRequest:
			stored, _ := step.stored.values.decode(step.Kind).(*rowlockv1.PutScheduleRequest)
			added.schedules = append(added.schedules, move{before: queuesOf(stored), after: queuesOf(definition)})
		}
	}

	slices.Sort(added.queues)
	added.queues = slices.DeleteFunc(slices.Compact(added.queues), func(name string) bool {
		_, exists := slices.BinarySearch(existing, name)
		return exists || name == ""
	})
	return added
}

// checkFits returns an error if the growth exceeds a quota.
func (g growth) checkFits(quota *rowlockv1.Quota) error {
	pattern := quota.GetPattern()
	newQueues := int(countMatching(pattern, g.queues))
	newSchedules := 0
	for _, m := range g.schedules {
		newSchedules += int(min(countMatching(pattern, m.after), 1))
		newSchedules -= int(min(countMatching(pattern, m.before), 1))
	}

	limits := quota.GetLimits()
	use := quota.GetUse()
	exceeds := func(noun string, adds int, used, limit uint64) error {
		if limit == 0 || adds <= 0 || used+uint64(adds) <= limit {
			return nil
		}
		return refusef("the quota %q has no room for %s: it has %d of %d; raise its limit %q",
			pattern, render.Count(adds, "new "+noun), used, limit, noun+"s")
	}
	isFull := limits.GetMemoryBytes() > 0 && use.GetMemoryBytes() >= limits.GetMemoryBytes()
	if isFull && (newQueues > 0 || newSchedules > 0) {
		return refusef("the quota %q has no memory left for new queues or schedules: raise its limit %q", pattern, task.LimitMemory)
	}
	return cmp.Or(
		exceeds("queue", newQueues, use.GetQueues(), limits.GetQueues()),
		exceeds("schedule", newSchedules, use.GetSchedules(), limits.GetSchedules()),
	)
}

// queuesOf returns the queues of a schedule's tasks.
func queuesOf(schedule clusterfile.ScheduleMessage) (names []string) {
	for _, template := range clusterfile.Templates(schedule) {
		names = append(names, template.GetQueue())
	}
	return names
}

func countMatching(pattern string, queueNames []string) (n uint64) {
	for _, name := range queueNames {
		if task.MatchQueue(pattern, name) {
			n++
		}
	}
	return n
}
