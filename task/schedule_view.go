package task

import (
	"slices"
	"strings"

	"github.com/rowlock/rowlock/task/internal/container"
)

// This file is the read API of schedules (schedule.go). The API server lists schedules and their
// ledgers with it, and the leader finds the ticks that are due, in order to propose them.
//
// A tick is one occurrence of a schedule, and its nominal time is the time for which it is planned,
// without jitter. The ledger is a schedule's history of recent ticks.

// Schedule is a copy of a schedule, for readers.
type Schedule struct {
	ID       ID
	Name     string
	Revision uint64 // number of edits
	Spec     ScheduleSpec
	Policy   SchedulePolicy
	Template NewTask
	Group    *TaskGroup // replaces Template if it is not nil
	Declared Declaration
	// DeclaredPause means that the schedule is paused by its cluster file, and by nobody else.
	DeclaredPause bool

	Paused bool
	Next   Time // nominal time of the next tick, or 0
	Due    Time // when the next tick fires
	Queued Time // nominal time of the tick that waits for earlier tasks, or 0
	Live   []ID // unfinished tasks, workflows and batches, oldest first, excluding backfills
	// LiveGroups has the kind of each ID in Live. It is nil if all are single tasks.
	LiveGroups []GroupKind

	Runs     uint32 // ticks that created their task; counted only if MaxRuns is set
	Failures uint32 // consecutive dead letters; counted only if MaxFailures is set
	Ended    ScheduleEnd

	CreatedAt Time
	UpdatedAt Time // time of the last edit

	// LedgerFirst and LedgerNext are the sequences of the oldest retained ledger entry and of the
	// next entry.
	LedgerFirst, LedgerNext uint64
}

// FailureQueues returns the queues that the failure handlers of the schedule's tasks name.
func (s *Schedule) FailureQueues() []string {
	names := s.queuesBy(func(t *NewTask) string { return t.OnFailure.Queue })
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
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

// scheduleView copies a schedule. The copy's Template or Group aliases the encoded template. That
// is safe, because templates are replaced and never modified.
func (v View) scheduleView(stored *schedule) Schedule {
	view := Schedule{
		ID:            stored.id,
		Name:          stored.name,
		Revision:      stored.revision,
		Spec:          stored.spec,
		Policy:        stored.policy,
		Declared:      stored.declared,
		DeclaredPause: stored.declaredPause,
		Paused:        stored.paused,
		Next:          stored.next,
		Due:           stored.due,
		Queued:        stored.queued.nominal,
		Live:          slices.Clone(stored.live),
		LiveGroups:    v.groupKindsOf(stored.live),
		Runs:          stored.progress.runs,
		Failures:      stored.progress.failures,
		Ended:         stored.progress.ended,
		CreatedAt:     stored.created,
		UpdatedAt:     stored.updated,
		LedgerFirst:   stored.ledger.next,
		LedgerNext:    stored.ledger.next,
	}
	if len(stored.ledger.blocks) > 0 {
		view.LedgerFirst = stored.ledger.blocks[0].first
	}

	if stored.groupSize > 0 {
		view.Group = stored.group()
	} else {
		r := newReader(stored.template)
		view.Template.read(&r)
	}
	return view
}

// groupKindsOf returns the GroupKind of each run, or nil if all are single tasks.
func (v View) groupKindsOf(runs []ID) (kinds []GroupKind) {
	for i, id := range runs {
		kind := v.m.groupOf(id)
		if kind == NoGroup {
			continue
		}
		if kinds == nil {
			kinds = make([]GroupKind, len(runs))
		}
		kinds[i] = kind
	}
	return kinds
}

// Schedule returns a schedule by its name.
func (v View) Schedule(name string) (Schedule, bool) {
	stored, ok := v.m.schedules.byName[name]
	if !ok {
		return Schedule{}, false
	}
	return v.scheduleView(stored), true
}

// Schedules returns up to limit schedules whose names start with prefix and sort after the given
// name, in order.
func (v View) Schedules(prefix, after string, limit int) []Schedule {
	start, found := v.m.schedules.search(max(prefix, after))
	if found && v.m.schedules.sorted[start].name == after {
		start++
	}

	var page []Schedule
	for _, stored := range v.m.schedules.sorted[start:] {
		if len(page) >= limit || !strings.HasPrefix(stored.name, prefix) {
			break
		}
		page = append(page, v.scheduleView(stored))
	}
	return page
}

// ScheduleCount returns the number of schedules.
func (v View) ScheduleCount() int { return len(v.m.schedules.sorted) }

// NextSchedule returns when the earliest schedule tick is due. It returns false if there is none,
// if the cluster is suspended, or while the state time is being set back.
func (v View) NextSchedule() (Time, bool) {
	if len(v.m.schedules.due) == 0 || v.m.isClusterSuspended() || v.m.isRewinding() {
		return 0, false
	}
	return v.m.schedules.due[0].due, true
}

// DueSchedules returns up to limit schedules whose next tick is due at now, earliest first.
func (v View) DueSchedules(now Time, limit int) []DueSchedule {
	if v.m.isClusterSuspended() {
		return nil
	}

	walk := dueScheduleWalk{heap: v.m.schedules.due, now: now}
	walk.offer(0) // the root

	var due []DueSchedule
	for len(walk.candidates) > 0 && len(due) < limit {
		earliest := walk.take()
		due = append(due, earliest.dueView())
	}
	return due
}

// dueView returns the data for proposing the schedule's next tick.
func (s *schedule) dueView() DueSchedule {
	view := DueSchedule{
		Name:     s.name,
		Revision: s.revision,
		Spec:     s.spec,
		Policy:   s.policy,
		Nominal:  s.next,
		Due:      s.due,
	}
	if len(s.pauseGaps) > 0 {
		view.PausedAt = s.pauseGaps[0].first
	}
	return view
}

// dueScheduleWalk visits the due schedules in order, without modifying their heap. No schedule is
// due before its parent in the heap, so it becomes a candidate only when its parent is taken.
type dueScheduleWalk struct {
	heap       container.IndexedHeap[*schedule, byDue]
	now        Time
	candidates []int // indexes in heap, in descending order of due time, so the earliest is last
}

// offer makes heap[index] a candidate, if it exists and is due.
func (w *dueScheduleWalk) offer(index int) {
	if index >= len(w.heap) || w.heap[index].due > w.now {
		return
	}

	latestFirst := func(candidate int, offered *schedule) int {
		if (byDue{}).Less(offered, w.heap[candidate]) {
			return -1
		}
		return 1
	}
	position, _ := slices.BinarySearchFunc(w.candidates, w.heap[index], latestFirst)
	w.candidates = slices.Insert(w.candidates, position, index)
}

// take removes and returns the earliest candidate, and offers its children.
func (w *dueScheduleWalk) take() *schedule {
	last := len(w.candidates) - 1
	index := w.candidates[last]
	w.candidates = w.candidates[:last]

	firstChild := index*container.Arity + 1
	for child := range container.Arity {
		w.offer(firstChild + child)
	}
	return w.heap[index]
}

// ScheduleLedger returns up to limit ledger entries with sequences less than before, newest first.
// If before is 0, it starts at the newest. To continue, pass the sequence of the last entry
// returned.
func (v View) ScheduleLedger(name string, before uint64, limit int) ([]LedgerEntry, bool) {
	stored, ok := v.m.schedules.byName[name]
	if !ok {
		return nil, false
	}
	return stored.ledger.page(before, limit), true
}

// HasSchedule reports whether the stored schedule already has the definition of c. Their
// declarations may differ.
func (v View) HasSchedule(c *PutSchedule) bool { return c.keeps(v.m.schedules.byName[c.Name]) }

// ScheduleETag returns the tag of a schedule, which is NoETag if it does not exist.
func (v View) ScheduleETag(name string) ETag { return v.m.schedules.byName[name].etag() }

// OverwritesSchedule reports whether c would be refused because of its condition.
func (v View) OverwritesSchedule(c *PutSchedule) bool {
	return c.overwrites(v.m.schedules.byName[c.Name])
}

// ProgressAfter predicts a schedule's count of runs after c, and the limit that then stops it.
func (v View) ProgressAfter(c *PutSchedule) (runs uint32, ended ScheduleEnd) {
	schedule := v.m.schedules.byName[c.Name]
	if schedule == nil {
		return 0, NotEnded
	}

	progress := schedule.progress
	unpaused := *c // a pause is no edit
	unpaused.Paused = false
	if !v.HasSchedule(&unpaused) {
		progress = schedule.progressAfterEdit(v.m, c)
	}
	return progress.runs, progress.ended
}

// ScheduleNotes returns the notes of a schedule, or the zero value.
func (v View) ScheduleNotes(name string) ScheduleNotes {
	if schedule, ok := v.m.schedules.byName[name]; ok {
		return schedule.notes
	}
	return ScheduleNotes{}
}

// RetriesAcknowledged reports whether a run was being retried when its schedule was last
// acknowledged. The acknowledgement then covers the run's further failed attempts.
func (v View) RetriesAcknowledged(name string, run ID) bool {
	s, ok := v.m.schedules.byName[name]
	return ok && s.notes.Through != 0 && slices.Contains(s.acknowledgedRuns, run)
}

// RunsBlockTick reports whether the unfinished runs of a schedule would keep a tick from creating
// its task.
func (v View) RunsBlockTick(name string) bool {
	s := v.m.schedules.byName[name]
	if s == nil || s.policy.Overlap >= OverlapTerminate {
		return false
	}
	return len(s.live) >= MaxScheduleLive || (len(s.live) > 0 && s.policy.Overlap != OverlapAllow)
}

func (t *scheduleTable) usage() []Usage {
	return []Usage{
		refusingLimit("schedules", len(t.byName), MaxSchedules),
		refusingLimit("schedule_bytes", t.bytes, MaxScheduleBytes),
	}
}

// Queues returns the distinct queues of the schedule's tasks and callbacks.
func (s *Schedule) Queues() []string {
	return s.queuesBy(func(t *NewTask) string { return t.Queue })
}

// queuesBy returns the distinct results of queueOf for the schedule's tasks and callbacks.
func (s *Schedule) queuesBy(queueOf func(*NewTask) string) []string {
	if s.Group == nil {
		return []string{queueOf(&s.Template)}
	}
	return s.Group.queuesBy(queueOf)
}

// TickFootprint estimates the memory that one tick of a schedule allocates, including payloads. It
// returns 0 for an unknown schedule.
func (v View) TickFootprint(schedule string) uint64 {
	s := v.m.schedules.byName[schedule]
	if s == nil {
		return 0
	}
	return uint64(len(s.template) + max(s.groupSize, 1)*NewTaskFootprint)
}

// TimeRewind returns the target of the rewind in progress, and up to limit schedules for which the
// next step needs a FirstTick.
func (v View) TimeRewind(limit int) (to Time, schedules []DueSchedule) {
	rewind := &v.m.timeRewind
	if rewind.phase != rewindSchedules {
		return rewind.to, nil
	}

	// In this phase, the cursor is the number of schedules that have been corrected.
	done := min(keyNumber(rewind.cursor), uint64(len(v.m.schedules.sorted)))
	rest := v.m.schedules.sorted[done:]
	for _, schedule := range rest[:min(limit, len(rest))] {
		schedules = append(schedules, DueSchedule{
			Name:    schedule.name,
			Spec:    schedule.spec,
			Nominal: schedule.next,
			Due:     schedule.due,
		})
	}
	return rewind.to, schedules
}
