package access

import (
	"context"
	"strings"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
)

// auditQueues returns the queues that a reader must have to see the audit record of a request. The
// empty result admits only administrators.
//
// If the queues of a resource are unknown, it returns the queues on which the caller may use the
// method, because the request cannot have affected other queues. If the caller has all queues, the
// result is then empty.
func (g *Guard) auditQueues(ctx context.Context, p *Principal, r rule, t *targets) task.Team {
	// Changing a quota requires all queues, but affects only those of its pattern.
	if r.scope != named && (len(t.resources) != 1 || t.resources[0].kind != "quota") {
		return ""
	}
	var queues []string
	known := len(t.resources) > 0
	_ = g.cfg.Node.Read(ctx, true, func(v *raftfsm.View) error { // a failed read leaves the queues unknown
		for _, res := range t.resources {
			found, ok := res.queues(v)
			queues = append(queues, found...)
			known = known && ok
		}
		return nil
	})
	if all := task.TeamOf(queues...); known && all != "" && len(all) <= task.MaxAuditQueues {
		return all
	}
	if p.Everywhere(r.action) {
		return ""
	}
	return task.TeamOf(append(queues, p.allowed[r.action]...)...)
}

// resource is a name in a request.
type resource struct{ kind, name string }

// queues returns the queues of a resource, and whether they are known.
func (r resource) queues(v *raftfsm.View) (queues []string, known bool) {
	id, _ := task.ParseID(r.name)
	switch r.kind {
	case "queue", "quota":
		return []string{r.name}, r.name != "" && !strings.Contains(r.name, ",")
	case "task":
		t, _ := v.PeekTask(id)
		if t.OriginQueue != "" {
			return []string{t.Queue, t.OriginQueue}, true
		}
		if t.Queue != "" {
			return []string{t.Queue}, true
		}
	case "schedule":
		if s, ok := v.Schedule(r.name); ok {
			return s.Queues(), true
		}
		return nil, true // a new schedule's queues are in the request
	case "workflow":
		queues = v.WorkflowQueues(id)
	case "operation":
		if op, _ := v.Operation(id); op.Queue != "" {
			return []string{op.Queue}, true
		}
	}
	return queues, len(queues) > 0
}
