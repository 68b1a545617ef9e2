package operations

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// A group of dead letters counts up to maxGroupWorkers workers, and the response has
// shownGroupWorkers of them.
const maxGroupWorkers, shownGroupWorkers = 100, 10

// knownWorkers has the open and recently closed sessions that the caller may see, by worker ID.
// ClosedAt is 0 for an open session.
type knownWorkers map[string][]*task.ClosedSession

func readKnownWorkers(p *permit.Permit, v *raftfsm.View) knownWorkers {
	all := v.ClosedSessions()
	for _, s := range v.Sessions() {
		all = append(all, task.ClosedSession{Session: s})
	}
	known := knownWorkers{}
	for i := range all {
		if s := &all[i]; p.CoversSession(&s.Session) {
			known[s.Worker] = append(known[s.Worker], s)
		}
	}
	return known
}

// sessionOf returns the session in which an attempt failed. A worker ID may be reused by the next
// version of a deployment, so the time must match as well. It returns nil if no session matches, or
// several with different labels do.
func (k knownWorkers) sessionOf(e *task.AttemptError) (found *task.ClosedSession) {
	for _, s := range k[e.Worker] {
		switch {
		case e.At < s.OpenedAt || (s.ClosedAt != 0 && e.At > s.ClosedAt):
		case found == nil:
			found = s
		case !maps.Equal(labelsOf(found), labelsOf(s)):
			return nil
		}
	}
	return found
}

func labelsOf(s *task.ClosedSession) map[string]string {
	labels := map[string]string{}
	if s == nil {
		return labels
	}
	maps.Copy(labels, message.LabelMap(s.Labels))
	if s.Pool != "" {
		labels["pool"] = s.Pool
	}
	return labels
}

// groupWorkers counts a group's dead letters by the worker of their last attempt.
type groupWorkers struct {
	tasks    map[groupWorker]uint64
	overflow bool
}

type groupWorker struct {
	id      string
	session *task.ClosedSession // nil if it is unknown
}

func (g *groupWorkers) add(t *task.Task, known knownWorkers) {
	if len(t.Errors) == 0 || t.Errors[len(t.Errors)-1].Worker == "" {
		return
	}
	last := &t.Errors[len(t.Errors)-1]
	if g.tasks == nil {
		g.tasks = map[groupWorker]uint64{}
	}
	key := groupWorker{strings.Clone(last.Worker), known.sessionOf(last)} // the scan reuses the task's memory
	if g.tasks[key] == 0 && len(g.tasks) == maxGroupWorkers {
		g.overflow = true
		return
	}
	g.tasks[key]++
}

// describe adds the workers and their common labels to a group.
func (g *groupWorkers) describe(out *pb.DeadLetterGroup) {
	var common map[string]string
	for w, n := range g.tasks {
		view := &pb.WorkerFailures{WorkerId: w.id, Tasks: n, Labels: labelsOf(w.session)}
		if w.session != nil && w.session.ClosedAt == 0 {
			view.SessionId = w.session.ID
		}
		if common == nil {
			common = maps.Clone(view.GetLabels())
		}
		maps.DeleteFunc(common, func(key, value string) bool { own, ok := view.GetLabels()[key]; return !ok || own != value })
		out.Workers = append(out.Workers, view)
	}
	slices.SortFunc(out.Workers, func(a, b *pb.WorkerFailures) int {
		return cmp.Or(cmp.Compare(b.GetTasks(), a.GetTasks()), cmp.Compare(a.GetWorkerId(), b.GetWorkerId()),
			cmp.Compare(a.GetSessionId(), b.GetSessionId()))
	})
	out.WorkersTotal = uint32(len(g.tasks))
	out.Workers = out.GetWorkers()[:min(len(g.tasks), shownGroupWorkers)]
	if !g.overflow {
		out.WorkerLabels = common
	}
}
