package task

import (
	"slices"
	"strings"
)

// Schedule is a copy of a schedule, for readers.
type Schedule struct {
	ID       ID
	Name     string
	Revision uint64 // number of PutSchedule commands applied
	Spec     ScheduleSpec
	Policy   SchedulePolicy
	Template NewTask
	Group    *TaskGroup // replaces Template if it is not nil
	Paused   bool
	Next     Time // nominal time of the next tick, or 0
	Due      Time // when the next tick fires
	Queued   Time // nominal time of the tick that waits for earlier tasks, or 0
	Live     []ID // unfinished tasks, workflows and batches, oldest first, excluding backfills
	// LiveGroups has the kind of each ID in Live. It is nil if all are single tasks.
	LiveGroups []GroupKind
	Runs       uint32 // ticks that created their task; counted only if MaxRuns is set
	Failures   uint32 // consecutive dead letters; counted only if MaxFailures is set
	Ended      ScheduleEnd
	CreatedAt  Time
	UpdatedAt  Time // time of the last PutSchedule
	// LedgerFirst and LedgerNext are the sequences of the oldest retained ledger entry and of the
	// next entry.
	LedgerFirst, LedgerNext uint64
}

// Queues returns the distinct queues of the schedule's tasks and callbacks.
func (s *Schedule) Queues() []string {
	return s.queuesBy(func(t *NewTask) string { return t.Queue })
}

// FailureQueues returns the queues that the failure handlers of the schedule's tasks name.
func (s *Schedule) FailureQueues() []string {
	names := s.queuesBy(func(t *NewTask) string { return t.OnFailure.Queue })
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

func (s *Schedule) queuesBy(queue func(*NewTask) string) []string {
	if s.Group == nil {
		return []string{queue(&s.Template)}
	}
	var names []string
	add := func(t *NewTask) {
		if t != nil && !slices.Contains(names, queue(t)) {
			names = append(names, queue(t))
		}
	}
	for i := range s.Group.Tasks {
		add(&s.Group.Tasks[i])
	}
	for _, t := range s.Group.Callbacks {
		add(t)
	}
	return names
}

// DueSchedule has the data that a proposer needs to fire a due tick.
type DueSchedule struct {
	Name         string
	Revision     uint64
	Spec         ScheduleSpec
	Policy       SchedulePolicy
	Nominal, Due Time
	// PausedAt is when the schedule was paused after a quota had delayed this tick, or 0. The ticks
	// of that pause must not fire.
	PausedAt Time
}

func (m *Machine) scheduleView(s *schedule) Schedule {
	v := Schedule{
		ID: s.id, Name: s.name, Revision: s.revision, Spec: s.spec, Policy: s.policy, Paused: s.paused, Next: s.next,
		Due: s.due, Queued: s.queued.nominal, Live: slices.Clone(s.live),
		Runs: s.progress.runs, Failures: s.progress.failures, Ended: s.progress.ended,
		CreatedAt: s.created, UpdatedAt: s.updated,
		LedgerFirst: s.ledger.next, LedgerNext: s.ledger.next,
	}
	if len(s.ledger.blocks) > 0 {
		v.LedgerFirst = s.ledger.blocks[0].first
	}
	for i, id := range s.live {
		if k := m.groupOf(id); k != NoGroup {
			if v.LiveGroups == nil {
				v.LiveGroups = make([]GroupKind, len(s.live))
			}
			v.LiveGroups[i] = k
		}
	}
	if s.groupSize > 0 {
		v.Group = s.group()
		return v
	}
	r := reader{b: s.template} // safe to alias, because templates are replaced and never modified
	v.Template.read(&r)
	return v
}

// Schedule returns a schedule by its name.
func (m *Machine) Schedule(name string) (Schedule, bool) {
	s, ok := m.schedules.byName[name]
	if !ok {
		return Schedule{}, false
	}
	return m.scheduleView(s), true
}

// Schedules returns up to limit schedules whose names start with prefix and sort after the given
// name, in order.
func (m *Machine) Schedules(prefix, after string, limit int) []Schedule {
	i, found := m.schedules.search(max(prefix, after))
	if found && m.schedules.sorted[i].name == after {
		i++
	}
	var out []Schedule
	for ; i < len(m.schedules.sorted) && len(out) < limit && strings.HasPrefix(m.schedules.sorted[i].name, prefix); i++ {
		out = append(out, m.scheduleView(m.schedules.sorted[i]))
	}
	return out
}

// ScheduleCount returns the number of schedules.
func (m *Machine) ScheduleCount() int { return len(m.schedules.sorted) }

// NextSchedule returns when the earliest schedule tick is due. It returns false if there is none or
// the cluster is suspended.
func (m *Machine) NextSchedule() (Time, bool) {
	if len(m.schedules.due) == 0 || m.isClusterSuspended() || m.RewindingTime() {
		return 0, false
	}
	return m.schedules.due[0].due, true
}

// DueSchedules returns up to limit schedules whose next tick is due at now, earliest first.
func (m *Machine) DueSchedules(now Time, limit int) []DueSchedule {
	if m.isClusterSuspended() {
		return nil
	}
	heap := m.schedules.due
	var out []DueSchedule
	var open []int // heap indexes of the next candidates, sorted by due time; their parents in the heap are already in out
	enter := func(i int) {
		if i >= len(heap) || heap[i].due > now {
			return
		}
		at, _ := slices.BinarySearchFunc(open, heap[i], func(j int, s *schedule) int {
			if (byDue{}).less(s, heap[j]) { // descending, so the earliest is last
				return -1
			}
			return 1
		})
		open = slices.Insert(open, at, i)
	}
	for enter(0); len(open) > 0 && len(out) < limit; {
		i := open[len(open)-1]
		open = open[:len(open)-1]
		s := heap[i]
		due := DueSchedule{Name: s.name, Revision: s.revision, Spec: s.spec, Policy: s.policy, Nominal: s.next, Due: s.due}
		if len(s.pauseGaps) > 0 {
			due.PausedAt = s.pauseGaps[0].first
		}
		out = append(out, due)
		for child := range indexedArity {
			enter(i*indexedArity + 1 + child)
		}
	}
	return out
}

// ScheduleLedger returns up to limit ledger entries with sequences less than before, newest first.
// If before is 0, it starts at the newest. To continue, pass the sequence of the last entry
// returned.
func (m *Machine) ScheduleLedger(name string, before uint64, limit int) ([]LedgerEntry, bool) {
	s, ok := m.schedules.byName[name]
	if !ok {
		return nil, false
	}
	var out []LedgerEntry
	for i := len(s.ledger.blocks) - 1; i >= 0 && len(out) < limit; i-- {
		k := &s.ledger.blocks[i]
		if before != 0 && k.first >= before {
			continue
		}
		entries, err := k.entries()
		if err != nil {
			panic("task: a ledger in memory doesn't decode")
		}
		for j := len(entries) - 1; j >= 0 && len(out) < limit; j-- {
			if before == 0 || entries[j].Sequence < before {
				out = append(out, entries[j])
			}
		}
	}
	return out, true
}
