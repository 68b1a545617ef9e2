package access

import (
	"context"
	"strings"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
)

// An audit record reveals the resources that a request named, so a caller who is restricted to some
// queues may read only the records about those queues. This file finds the queues of a request when
// its note is built (audit.go).

// auditQueues returns the queues to which a reader must have access to see the audit record of a
// request. The result has the form of a task.Team, a comma-separated list of queue names and
// patterns. If it is empty, only administrators may see the record.
//
// If the queues of a resource are unknown, it returns the queues on which the caller may use the
// method, because the request cannot have affected other queues. If the caller has all queues, the
// result is then empty.
func (g *Guard) auditQueues(
	ctx context.Context, caller *Principal, required rule, affected *targets,
) task.Team {
	// Changing a quota requires all queues, but affects only those of its pattern.
	changesQuota := len(affected.resources) == 1 && affected.resources[0].kind == "quota"
	authorizedByResource := required.scope == named
	if !authorizedByResource && !changesQuota {
		return ""
	}

	queues, known := g.resourceQueues(ctx, affected.resources)
	team := task.TeamOf(queues...)
	if known && team != "" && len(team) <= task.MaxAuditQueues {
		return team
	}

	if caller.Everywhere(required.action) {
		return ""
	}
	queues = append(queues, caller.allowed[required.action]...)
	return task.TeamOf(queues...)
}

// resourceQueues returns the queues of the resources, and whether those of every resource are
// known. If the read fails, it returns no queues, and known is meaningless.
func (g *Guard) resourceQueues(
	ctx context.Context, resources []resource,
) (queues []string, known bool) {
	known = len(resources) > 0
	_ = g.cfg.Node.Read(ctx, true /* stale */, func(v *raftfsm.View) error {
		for _, resource := range resources {
			found, ok := resource.queues(v)
			queues = append(queues, found...)
			known = known && ok
		}
		return nil
	})
	return queues, known
}

// resource is something that a request names.
type resource struct {
	kind string // such as "queue" or "task"; see resourceKind
	name string // its name or ID, as written in the request
}

// queues returns the queues of a resource, and whether they are known.
func (r resource) queues(v *raftfsm.View) (queues []string, known bool) {
	id, _ := task.ParseID(r.name) // only for the kinds that have IDs

	switch r.kind {
	case "queue", "quota":
		// The name has not been validated yet, and a task.Team separates its queues with commas.
		wellFormed := r.name != "" && !strings.Contains(r.name, ",")
		return []string{r.name}, wellFormed

	case "task":
		found, _ := v.PeekTask(id)
		deadLettered := found.OriginQueue != ""
		if deadLettered {
			return []string{found.Queue, found.OriginQueue}, true
		}
		if found.Queue != "" {
			return []string{found.Queue}, true
		}

	case "schedule":
		if schedule, ok := v.Schedule(r.name); ok {
			return schedule.Queues(), true
		}
		return nil, true // a new schedule's queues are in the request

	case "workflow":
		queues = v.WorkflowQueues(id)
		return queues, len(queues) > 0

	case "operation":
		if operation, _ := v.Operation(id); operation.Queue != "" {
			return []string{operation.Queue}, true
		}
	}
	return nil, false
}
