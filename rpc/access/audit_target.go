package access

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/task"
)

const (
	// shownTargets is the number of tasks that an audit record spells out. Below
	// task.LevelAuditTargets, it limits all resources.
	shownTargets = 4
	// maxNameBytes limits the names of other resources, so that the packed IDs of a request always
	// fit in the target.
	maxNameBytes = 3 << 10
	taskPrefix   = "task "
	keyPrefix    = "unique key "
)

// target describes the resources of a request for the audit log. It plays no part in authorization,
// and never includes filters or payloads.
func (g *Guard) target(ctx context.Context, t *targets) string {
	if g.featureLevel() < task.LevelAuditTargets {
		return strings.Join(abridge(t.names), ", ")
	}
	var tasks, others []string
	var ids []task.ID
	for _, name := range t.names {
		text, isTask := strings.CutPrefix(name, taskPrefix)
		if id, err := task.ParseID(text); isTask && err == nil && len(ids) < message.MaxIDs { // a request with more is rejected
			tasks = append(tasks, taskPrefix+id.String())
			ids = append(ids, id)
		} else {
			others = append(others, name)
		}
	}
	for _, queue := range g.queuesOf(ctx, ids) {
		others = append(others, "from queue "+queue)
	}
	text := strings.Join(slices.Concat(abridge(tasks), fit(others)), ", ")
	if len(ids) > shownTargets {
		return task.AuditTarget(text, ids)
	}
	return text
}

// abridge returns at most shownTargets items.
func abridge(names []string) []string {
	if len(names) <= shownTargets {
		return names
	}
	return countRest(names, shownTargets-1)
}

// fit returns the names that fit in maxNameBytes.
func fit(names []string) []string {
	size := 0
	for i, name := range names {
		size += len(name) + len(", ")
		if size > maxNameBytes {
			return countRest(names, i)
		}
	}
	return names
}

func countRest(names []string, shown int) []string {
	return append(names[:shown:shown], fmt.Sprintf("and %d more", len(names)-shown))
}

// queuesOf returns the queues that tasks are in, and those in which they were dead-lettered. A
// failed read only shortens the list.
func (g *Guard) queuesOf(ctx context.Context, ids []task.ID) []string {
	if len(ids) == 0 {
		return nil
	}
	queues := map[string]bool{}
	_ = g.cfg.Node.Read(ctx, true, func(v *raftfsm.View) error {
		for _, id := range ids {
			t, _ := v.PeekTask(id)
			queues[t.Queue] = true
			queues[t.OriginQueue] = true
		}
		return nil
	})
	delete(queues, "")
	return slices.Sorted(maps.Keys(queues))
}

type targets struct {
	names     []string
	seen      map[string]bool
	resources []resource
}

// collect adds the names in a message, then those in its nested messages. An operation's name is a
// comment and comes last.
func (t *targets) collect(m protoreflect.Message) {
	if m.Descriptor().ParentFile().Package() != "rowlock.v1" {
		return
	}
	order := []protoreflect.Kind{protoreflect.StringKind, protoreflect.MessageKind}
	if m.Descriptor().Name() == "StartOperationRequest" {
		order[0], order[1] = order[1], order[0]
	}
	fields := m.Descriptor().Fields()
	for _, kind := range order {
		for i := range fields.Len() {
			switch f := fields.Get(i); {
			case f.Kind() != kind || f.IsMap() || !m.Has(f):
			case f.IsList():
				for list, k := m.Get(f).List(), 0; k < list.Len(); k++ {
					t.add(f, list.Get(k))
				}
			default:
				t.add(f, m.Get(f))
			}
		}
	}
}

func (t *targets) add(f protoreflect.FieldDescriptor, v protoreflect.Value) {
	if f.Kind() == protoreflect.MessageKind {
		t.collect(v.Message())
		return
	}
	if prefix, ok := targetPrefix(f); ok && !t.seen[prefix+v.String()] {
		t.seen[prefix+v.String()] = true
		t.names = append(t.names, prefix+cmp.Or(v.String(), `""`))
		if kind := resourceKind(f, prefix); kind != "" {
			t.resources = append(t.resources, resource{kind, v.String()})
		}
	}
}

// resourceKind returns the kind of resource that a field with a target prefix names, or "" if the
// name is only a comment.
func resourceKind(f protoreflect.FieldDescriptor, prefix string) string {
	switch parent := string(f.Parent().Name()); {
	case prefix == keyPrefix, parent == "HoldTarget", parent == "KeyLimits": // the request also names the queue
		return ""
	case prefix != "":
		return strings.TrimSpace(prefix)
	case strings.HasSuffix(string(f.Name()), "queue"), strings.HasSuffix(parent, "QueueRequest"), queueRequests[parent]:
		return "queue"
	case parent == "StartOperationRequest", parent == "RetryFromStepRequest", parent == "CompleteStepRequest":
		return ""
	}
	return "other"
}

// targetPrefix reports whether a field names a resource, and returns the word that precedes the name.
func targetPrefix(f protoreflect.FieldDescriptor) (string, bool) {
	parent := string(f.Parent().Name())
	switch f.Name() {
	case "queue", "dead_letter_queue", "member":
		return "", true
	case "ids", "task_id":
		return taskPrefix, true
	case "unique_key":
		return keyPrefix, parent == "CancelTasksRequest"
	case "fair_key", "kind":
		return strings.ReplaceAll(string(f.Name()), "_", " ") + " ", parent == "HoldTarget" || parent == "KeyLimits"
	case "pattern":
		return "quota ", true
	case "worker":
		return "worker ", true
	case "address":
		return "address ", parent == "Member"
	case "id", "name":
		if prefix, ok := idPrefixes[parent]; ok {
			return prefix, true
		}
		if strings.HasSuffix(parent, "ScheduleRequest") {
			return "schedule ", true
		}
		return "", strings.HasSuffix(parent, "Request")
	}
	return "", false
}

// queueRequests are the other requests whose name is that of a queue.
var queueRequests = map[string]bool{"HoldTasksRequest": true, "LiftHoldRequest": true, "SetKeyLimitsRequest": true}

var idPrefixes = map[string]string{
	"Correction": taskPrefix, "CancelWorkflowRequest": "workflow ", "AbortOperationRequest": "operation ", "Member": "",
}
