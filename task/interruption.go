package task

import "slices"

// levelInterruptions is the feature level from which tasks keep their interruptions.
const levelInterruptions = level5

// maxInterruptions is how many interruptions a task keeps.
const maxInterruptions = 5

// Interruption is a lease that returned the task to its queue without counting as an attempt: the worker released it, its session
// closed, or an operator reset it.
type Interruption struct {
	StartedAt, EndedAt Time
	Attempt            uint16
	Worker             string
}

// recordInterruption records the end of the lease that worker held.
func (m *Machine) recordInterruption(r *record, worker string) {
	if m.level < levelInterruptions {
		return
	}
	c, x := m.coldOf(r), m.tasks.extra(r)
	kept := c.interruptions[max(0, len(c.interruptions)+1-maxInterruptions):]
	c.interruptions = append(slices.Clip(kept), Interruption{StartedAt: x.started, EndedAt: m.now, Attempt: x.attempt, Worker: worker})
	m.setCold(r, c)
}

func appendInterruptions(b []byte, list []Interruption) []byte {
	b = appendUint(b, uint64(len(list)))
	for _, i := range list {
		b = appendBytes(appendUint(appendInt(appendInt(b, i.StartedAt), i.EndedAt), uint64(i.Attempt)), i.Worker)
	}
	return b
}

func (r *reader) interruptions() []Interruption {
	list := make([]Interruption, r.count())
	for i := range list {
		list[i] = Interruption{StartedAt: r.int(), EndedAt: r.int(), Attempt: uint16(r.uintMax(1<<16 - 1)), Worker: r.string()}
	}
	return list
}
