package raftfsm

import (
	"errors"
	"slices"
	"sync"

	"github.com/rowlock/rowlock/internal/base/nodeerror"
	"github.com/rowlock/rowlock/task"
)

// A task that must add a follow-up or a child can finish only if that work is accepted. If a full
// budget refused it, a backlog of such tasks would never drain. Running tasks may therefore fill a
// margin above the budget. They are told from producers by their leases, as in quotas.
//
// If the margin fills too, a refusal must not repeat or lose work:
//
//   - An attempt that has added nothing in the margin is refused. That frees its worker for the tasks
//     that can finish.
//   - An attempt that has begun to add follow-ups would repeat them after a refusal. It may go on for
//     another overshootPercent, and then it waits.
//   - If either attempt then fails, the task is snoozed, and uses no attempt (task.NoteDelay). The
//     client learns of the refusal only once that note is committed, so this survives a crash.

// margin decides about the work that running tasks add while the budget is full. It is the leader's
// own state, and is not replicated.
type margin struct {
	guard  *memoryGuard
	submit submitFunc // proposes the delays of attempts

	mu       sync.Mutex             // guards the fields below; taken before the replica's lock
	begun    map[task.LeaseRef]bool // the attempts that have added a follow-up in the margin
	maxBegun int                    // at which the attempts that have ended are removed
}

// followUpLimit returns the size of the state at which the margin of a budget is full.
func followUpLimit(budget uint64) uint64 {
	return budget + max(budget/100*marginPercent, minMargin)
}

// delayingRefusal is a refusal of follow-ups. The proposer commits its notes before it reports it.
type delayingRefusal struct {
	cause error
	notes []task.Command
}

func (r *delayingRefusal) Error() string { return r.cause.Error() }
func (r *delayingRefusal) Unwrap() error { return r.cause }

// admit decides about commands that add work although the budget has no room, while earlier
// proposals have reserved inFlight bytes. noRoom is the error for the work of producers.
func (m *margin) admit(commands []task.Command, cluster *clusterMemory, inFlight uint64, noRoom error) (err error) {
	notes := m.decide(cluster, func(d *marginDecision) {
		d.inFlight = inFlight
		d.noRoom = noRoom
		additions := d.additions(commands)
		for _, addition := range additions {
			// A request that may be retried is better than one that has failed.
			if refusal := d.refusal(addition); err == nil || errors.Is(refusal, nodeerror.ErrFollowUpWaits) {
				err = refusal
			}
		}
		for _, addition := range additions {
			d.note(addition, err)
		}
	})
	if err != nil && len(notes) > 0 {
		return &delayingRefusal{cause: err, notes: notes}
	}
	if len(notes) > 0 { // of accepted follow-ups, so the response need not wait for them
		m.submit(notes, true /* urgent */, func([]task.Result, error) {})
	}
	return err
}

// divide refuses single tasks of a request in which others can be accepted. A client sends the tasks
// of all its callers together, so a producer would otherwise keep the handlers in its process from
// finishing. The caller must commit the returned notes before it responds.
func (m *margin) divide(commands []task.Command) (notes []task.Command) {
	cluster := m.guard.cluster.Load()
	used := m.guard.replica.footprint.Load()
	if cluster.unlimited() || used < cluster.budget {
		return nil
	}

	return m.decide(cluster, func(d *marginDecision) {
		d.noRoom = m.guard.refusalAt(cluster, used)
		var refused []task.Addition
		additions := d.additions(commands)
		for _, addition := range additions {
			if isFinal(d.refusal(addition)) {
				refused = append(refused, addition)
			}
		}
		if len(refused) == 0 || len(refused) == len(additions) {
			return
		}

		m.guard.refusals.Add(1)
		for _, addition := range refused {
			if refusal := d.refusal(addition); addition.Refuse(refusal) {
				d.note(addition, refusal)
			}
		}
	})
}

// isFinal reports whether err is a lack of memory that clients do not retry.
func isFinal(err error) bool {
	return errors.Is(err, ErrNoMemory) && !errors.Is(err, nodeerror.ErrFollowUpWaits)
}

// decide calls fn with the current state, and returns the notes of the delays that it has changed.
func (m *margin) decide(cluster *clusterMemory, fn func(*marginDecision)) (notes []task.Command) {
	d := marginDecision{margin: m, cluster: cluster}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.guard.replica.read(func(state task.View) {
		d.state = state
		d.footprint = state.MemoryFootprint()
		fn(&d)
	})

	for lease, delay := range d.delays {
		notes = append(notes, &task.NoteDelay{Lease: lease, Delay: delay})
	}
	return notes
}

// marginDecision is a decision in progress.
type marginDecision struct {
	*margin
	cluster   *clusterMemory
	state     task.View
	footprint task.Footprint
	inFlight  uint64
	noRoom    error // for the work of producers

	refusals map[bool]error // for attempts that have begun, and for the others
	delays   map[task.LeaseRef]task.FollowUpDelay
}

// additions returns the parts of the commands that add work.
func (d *marginDecision) additions(commands []task.Command) (all []task.Addition) {
	for i, command := range commands {
		if creates(commands[i : i+1]) {
			all = slices.AppendSeq(all, d.state.Additions(command))
		}
	}
	return all
}

// refusal returns why a part cannot be accepted, or nil.
func (d *marginDecision) refusal(addition task.Addition) error {
	if addition.By == (task.LeaseRef{}) {
		return d.noRoom
	}

	begun := d.begun[addition.By] && !addition.Child
	refusal, known := d.refusals[begun]
	if !known {
		refusal = d.checkRoom(begun)
		if d.refusals == nil {
			d.refusals = map[bool]error{}
		}
		d.refusals[begun] = refusal
	}
	return refusal
}

// checkRoom is memoryGuard.checkRoom for the work of a running task.
func (d *marginDecision) checkRoom(begun bool) error {
	cluster := d.cluster
	used := d.footprint.Total()
	overshoot := cluster.percent(overshootPercent)
	limit := followUpLimit(cluster.budget)
	cause := ErrNoMemory
	if begun {
		limit += overshoot
		cause = nodeerror.ErrFollowUpWaits
	}

	// Request IDs get no margin, because recent ones are evicted at requestsPercent. They need none
	// either: they leave memory although no task finishes.
	records := d.footprint.Finished
	switch {
	case used >= limit || records >= cluster.budget:
		return d.guard.backlogFull(cause, cluster, used)
	case cluster.heapFull != "":
		return heapFull(cause, cluster, used)
	case used+d.inFlight >= limit+overshoot, records+d.inFlight >= cluster.budget+overshoot, cluster.needsSurvey(used):
		return ErrOverloaded
	}
	return nil
}

// note records that a part is accepted, or why it is not.
func (d *marginDecision) note(addition task.Addition, refusal error) {
	lease := addition.By
	if lease == (task.LeaseRef{}) || addition.Child {
		return
	}

	delay := task.FollowUpWaits
	switch {
	case refusal == nil:
		delay = task.NotDelayed
		d.markBegun(lease)
	case isFinal(refusal):
		delay = task.FollowUpRefused
	case errors.Is(refusal, ErrOverloaded): // the client retries at once
		return
	}

	if was, _ := d.state.DelayOf(lease); was != delay && was != task.FollowUpRefused {
		if d.delays == nil {
			d.delays = map[task.LeaseRef]task.FollowUpDelay{}
		}
		d.delays[lease] = delay
	}
}

// markBegun remembers that an attempt has added a follow-up. The attempts that have ended are removed
// whenever the map has doubled.
func (d *marginDecision) markBegun(lease task.LeaseRef) {
	if len(d.begun) >= d.maxBegun {
		running := map[task.LeaseRef]bool{}
		for noted := range d.begun {
			if noted == leaseOf(d.state, noted.ID) {
				running[noted] = true
			}
		}
		d.begun = running
		d.maxBegun = 2*len(running) + 1
	}
	d.begun[lease] = true
}
