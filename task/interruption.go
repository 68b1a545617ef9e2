package task

import (
	"slices"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// This file records the leases of a task that did not count as attempts. Without that record, a
// user could not tell why a task started more often than its attempts show. The most recent ones
// are kept in the task's cold fields (cold.go), and reported as Task.Interruptions.

// maxInterruptions is how many interruptions a task keeps.
const maxInterruptions = 5

// Interruption is a lease that returned the task to its queue without counting as an attempt: the
// worker released or lost it, its session closed, or an operator reset it.
type Interruption struct {
	StartedAt Time // when the lease began
	EndedAt   Time
	Attempt   uint16 // the attempt number under which the lease ran
	Worker    string // the worker that held the lease
}

// recordInterruption records that the lease of worker on a task ends now, and drops the oldest
// interruption beyond maxInterruptions. It does nothing until the cluster's feature level
// (level.go) says that all members record interruptions.
func (m *Machine) recordInterruption(r *record, worker string) {
	if m.level < levelInterruptions {
		return
	}
	c := m.coldOf(r)
	x := m.tasks.extra(r)
	excess := max(0, len(c.interruptions)+1-maxInterruptions)
	kept := slices.Clip(c.interruptions[excess:])
	c.interruptions = append(kept, Interruption{
		StartedAt: x.started,
		EndedAt:   m.now,
		Attempt:   x.attempt,
		Worker:    worker,
	})
	m.setCold(r, c)
}

// appendInterruptions encodes the length of the list, and then the fields of each element. It is
// part of the state file's format.
func appendInterruptions(b []byte, list []Interruption) []byte {
	b = wire.AppendUint(b, uint64(len(list)))
	for _, i := range list {
		b = wire.AppendInt(b, i.StartedAt)
		b = wire.AppendInt(b, i.EndedAt)
		b = wire.AppendUint(b, uint64(i.Attempt))
		b = wire.AppendBytes(b, i.Worker)
	}
	return b
}

// interruptions decodes the output of appendInterruptions.
func (r *reader) interruptions() []Interruption {
	list := make([]Interruption, r.Count())
	for i := range list {
		list[i] = Interruption{
			StartedAt: r.Int(),
			EndedAt:   r.Int(),
			Attempt:   r.Uint16(),
			Worker:    r.Text(),
		}
	}
	return list
}
