package diagnosis

import (
	"fmt"
	"strings"

	"github.com/rowlock/rowlock/task"
)

// isolated is the reason code for a pending task that may not share a worker with tasks that are
// running.
const isolated = "isolated"

// isolation returns a reason if any of a pending task's workers holds a task that it is kept apart
// from. It also returns the number of the other workers that could take the task.
func (e explainer) isolation(t *task.Task) (why *Reason, others int) {
	var history []string
	if t.WorkerDeaths > 0 {
		history = append(history, "has had "+CountOf(uint32(t.WorkerDeaths), "worker death"))
	}
	if t.LostLeases > 0 {
		history = append(history, "has lost "+CountOf(uint32(t.LostLeases), "lease"))
	}
	if len(history) == 0 {
		return nil, 0
	}
	fit := e.workers.isolationFit(e.View.Memory, t)
	if fit.closed == 0 {
		return nil, fit.others
	}
	where := "worker " + fit.example.Worker + " holds"
	if fit.closed > 1 {
		where = fmt.Sprintf("%d workers, such as %s, each hold", fit.closed, fit.example.Worker)
	}
	return waiting(isolated,
		"it %s, and %s another task that has had a worker death or lost a lease; "+
			"isolation keeps them apart in case one of them crashes its workers",
		strings.Join(history, " and "), where), fit.others
}

// isolationKey has the fields of a task that determine its isolationFit in a crew.
type isolationKey struct {
	workKey
	deaths, maxDeaths uint8
	lostLeases        uint16
}

// isolationFit divides the workers that could lease a pending task into those that hold a task that
// it is kept apart from, and the others.
type isolationFit struct {
	closed, others int
	example        *worker // the oldest of the closed workers
}

func (f *isolationFit) add(other isolationFit) {
	f.closed += other.closed
	f.others += other.others
	if other.example != nil && (f.example == nil || other.example.ID < f.example.ID) {
		f.example = other.example
	}
}

// isolationFit examines the workers of a pending task's queue.
func (w *Workers) isolationFit(state task.View, t *task.Task) (total isolationFit) {
	key := isolationKey{keyOf(t.Work()), t.WorkerDeaths, t.MaxWorkerDeaths, t.LostLeases}
	for _, crew := range w.crewsOf(state, t.Queue) {
		part, known := crew.isolations[key]
		if !known {
			part = isolationFitOf(state, crew.members, t)
			if crew.isolations == nil {
				crew.isolations = map[isolationKey]isolationFit{}
			}
			crew.isolations[key] = part
		}
		total.add(part)
	}
	return total
}

func isolationFitOf(state task.View, members []*worker, t *task.Task) (f isolationFit) {
	needs := t.Work()
	for _, member := range members {
		switch {
		case !member.canLease(needs):
		case state.KeptApart(t.ID, member.ID):
			f.add(isolationFit{closed: 1, example: member})
		default:
			f.others++
		}
	}
	return f
}
