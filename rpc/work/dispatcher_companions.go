package work

import (
	"slices"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
)

// This file leases tasks in the log entry that enqueues them. Otherwise, a task would need two
// Raft commits to reach an idle worker: one to enqueue it, and one to lease it. A companion is a
// Lease command that the leader adds to such an entry to save the second commit.
//
// Companions works in two passes. It first groups the entry's new tasks into arrivals, by the
// properties that decide which workers accept them. It then divides each arrival among the
// requesters, which are the streams and unary requests that wait for tasks (leaseRequester).
//
// The counts need not be exact. A Lease command names only a session and a number of tasks, and
// the state machine selects the tasks when it applies the command. A task that no companion
// leases stays pending, and is leased by the loop in dispatcher_loop.go.

// These limits bound the time that Companions takes, because it delays every proposal in the
// entry. Tasks beyond them are leased by later entries.
const (
	// maxCompanions limits the Lease commands that are added to one entry.
	maxCompanions = 32

	// maxArrivals limits the arrivals that are tracked for one entry, so that a linear search
	// of a fixed array is enough.
	maxArrivals = 16
)

// arrival counts the tasks with the same queue, kind and required labels that an entry makes
// pending immediately.
type arrival struct {
	queue   string
	kind    string
	require []task.Label
	count   int // tasks that no companion has requested yet
}

// includes reports whether t belongs to the arrival.
func (a *arrival) includes(t *task.NewTask) bool {
	return a.queue == t.Queue && a.kind == t.Kind && slices.Equal(a.require, t.Require)
}

// Companions returns Lease commands for the tasks that the commands of an entry enqueue. The node
// calls it just before it seals the entry, after which no command can join. Every proposal in the
// entry waits for it, so it does not read the state machine.
func (d *dispatcher) Companions(commands []task.Command) []raftfsm.Companion {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.requesters) == 0 {
		return nil
	}

	var buf [maxArrivals]arrival
	arrivals := buf[:0]
	for _, c := range commands {
		arrivals = addArrivals(arrivals, enqueuedBy(c))
	}

	var out []raftfsm.Companion
	for i := range arrivals {
		out = d.leaseArrival(out, &arrivals[i])
	}
	return out
}

// enqueuedBy returns the tasks that a command enqueues, if any.
func enqueuedBy(c task.Command) []task.NewTask {
	switch c := task.Inner(c).(type) {
	case *task.Enqueue:
		return c.Tasks
	case *task.EnqueueGraph:
		return c.Tasks
	}
	return nil
}

// addArrivals counts the tasks that become pending immediately, and returns the updated list.
func addArrivals(list []arrival, tasks []task.NewTask) []arrival {
	index := -1 // the arrival of the previous task, which the next one usually shares
	for i := range tasks {
		t := &tasks[i]
		scheduled := t.Delay > 0 || t.RunAt > 0
		hasParents := len(t.DependsOn)+len(t.Edges) > 0
		if scheduled || hasParents {
			continue
		}

		if index < 0 || !list[index].includes(t) {
			index, list = findOrAddArrival(list, t)
		}
		if index >= 0 {
			list[index].count++
		}
	}
	return list
}

// findOrAddArrival returns the index of t's arrival in list, appending it if necessary. The
// index is -1 if it is missing and the list is full.
func findOrAddArrival(list []arrival, t *task.NewTask) (int, []arrival) {
	for i := range list {
		if list[i].includes(t) {
			return i, list
		}
	}
	if len(list) == maxArrivals {
		return -1, list
	}
	return len(list), append(list, arrival{queue: t.Queue, kind: t.Kind, require: t.Require})
}

// leaseArrival divides an arrival's tasks among the requesters with free capacity, and appends
// their Lease commands to out. Requesters that name the queue come before those that match it by
// pattern. The caller must hold mu.
func (d *dispatcher) leaseArrival(out []raftfsm.Companion, a *arrival) []raftfsm.Companion {
	d.eachWaitList(a.queue, func(l *waitList) { out = d.leaseArrivalTo(out, a, l) })
	return out
}

// leaseArrivalTo is leaseArrival for one wait list, which holds the requesters of one queue name
// or pattern. It subtracts the tasks that it assigns from a.count, which leaves the rest for the
// next list. The caller must hold mu.
func (d *dispatcher) leaseArrivalTo(
	out []raftfsm.Companion, a *arrival, list *waitList,
) []raftfsm.Companion {
	room := maxCompanions - len(out)
	if a.count == 0 || room <= 0 {
		return out
	}

	var buf [usualCandidates]candidate
	chosen := list.offer(buf[:0], a, room)
	for _, c := range chosen {
		a.count -= c.dealt
		out = append(out, d.companion(c.requester, c.dealt))
	}
	return out
}

// companion returns a command that requests n leases. The caller must hold mu.
func (d *dispatcher) companion(requester *leaseRequester, n int) raftfsm.Companion {
	d.metrics.companions.Inc()
	return raftfsm.Companion{
		Command: requester.requestLeases(n),
		Done: func(result task.Result, err error) {
			// A worker that could lease nothing still looks idle. The flag keeps it from being
			// preferred for every later companion.
			requester.emptyCompanion.Store(len(result.Items) == 0)
			d.granted(requester, n, result, err)
		},
	}
}
