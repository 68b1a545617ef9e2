package task

import (
	"math"
	"slices"

	"github.com/rowlock/rowlock/task/internal/container"
)

// A search walks the live tasks in the order of their IDs, and shows its caller those that may
// match a filter expression (package filter). With millions of tasks, it must read as few records
// as possible, so it first consults the summary index (summary_index.go).
//
// That index groups tasks into cohorts: tasks with the same queue, kind and priority, that either
// all have failed before or all have not. For each task it stores a mark, which is the number of
// its cohort together with its state. A Sort describes the tasks with one mark; it is not an
// ordering. A search has three steps:
//
//  1. View.Poll lists the Sorts that exist.
//  2. Poll.Ask evaluates the expression once for each Sort. The result is a Chance: none of its
//     tasks match, all do, or each must be evaluated.
//  3. View.Search walks the tasks, and looks up the Chance of each by its mark. It reads a
//     task's record only if the task may match, and passes it on as a Sight (search_sight_view.go).

// Sort describes a group of live tasks by the attributes that the summary index records.
type Sort struct {
	Queue, Kind string
	State       State
	Priority    uint8
	Failed      bool // the tasks have a failed attempt or a recorded error
}

// Chance is the result of evaluating an expression for a whole Sort.
type Chance uint8

// The values of Chance.
const (
	leftOut    Chance = iota // excluded by the ListFilter, so not evaluated
	NoChance                 // no task matches
	SomeChance               // each task must be evaluated
	FullChance               // all tasks match
)

// Poll holds the Chance of an expression for each Sort that existed when the poll was created. It
// can be evaluated without the machine's lock.
type Poll struct {
	sorts   []pollEntry
	chances []Chance // by mark; leftOut for a Sort that is not in the poll

	// The numbers of cohorts and kinds can be reused while the poll is evaluated. These fields
	// detect that.
	keys   []cohortKey                 // by cohort number
	kinds  *container.Interner[string] // the kinds of the machine that was polled
	reused uint64                      // the kinds' reuse counter when the poll was created
}

// isValid reports whether the poll still applies to m. It becomes invalid when a kind's number is
// reused or a restore replaces the machine.
func (p *Poll) isValid(m *Machine) bool {
	return p.kinds == &m.kinds && p.reused == m.kinds.Reuses()
}

// pollEntry is a Sort, with its mark and the number of its tasks.
type pollEntry struct {
	Sort
	mark  mark
	tasks uint64
}

// markIndex returns the mark of a cohort's tasks in one state, as an index.
func markIndex(cohort int, state State) int { return cohort<<markStates | int(state) }

// maxSorts is the number of cohorts above which no poll is made, and each task is evaluated
// instead.
const maxSorts = 10_000

// Poll returns an unevaluated poll of the Sorts that a filter selects, or nil if there are too many
// cohorts.
func (v View) Poll(filter *ListFilter) *Poll {
	cohorts := &v.m.summaryIndex.cohorts
	if cohorts.Top() > maxSorts {
		return nil
	}
	poll := &Poll{
		chances: make([]Chance, cohorts.Top()<<markStates),
		keys:    make([]cohortKey, cohorts.Top()),
		kinds:   &v.m.kinds,
		reused:  v.m.kinds.Reuses(),
	}

	selected := v.selectCohorts(&Search{ListFilter: *filter})
	for i, chance := range selected.chances {
		if chance == leftOut {
			continue
		}
		number := mark(i).cohortNumber()
		state := mark(i).state()
		cohort := cohorts.At(number)

		poll.keys[number] = cohort.cohortKey
		poll.sorts = append(poll.sorts, pollEntry{
			Sort: Sort{
				Queue:    v.m.queues[cohort.queue].name,
				Kind:     *v.m.kinds.At(cohort.kind),
				State:    state,
				Priority: cohort.priority,
				Failed:   cohort.failed,
			},
			mark:  mark(i),
			tasks: uint64(cohort.live[state]),
		})
	}
	return poll
}

// Ask calls chance for each Sort and stores the results.
func (p *Poll) Ask(chance func(s *Sort) Chance) {
	for i := range p.sorts {
		entry := &p.sorts[i]
		p.chances[entry.mark] = chance(&entry.Sort)
	}
}

// Total returns the number of polled tasks and how many of them match. known is false if that
// requires evaluating individual tasks.
func (p *Poll) Total() (all, match uint64, known bool) {
	for i := range p.sorts {
		entry := &p.sorts[i]
		all += entry.tasks
		switch p.chances[entry.mark] {
		case FullChance:
			match += entry.tasks
		case SomeChance:
			return 0, 0, false
		}
	}
	return all, match, true
}

// Search holds the parameters and counters of a search of the live tasks. The search uses the
// summary index to read only the records that may match, and copies none.
type Search struct {
	ListFilter // Limit is ignored; the callback of View.Search decides when to stop

	Poll  *Poll  // a poll for the same filter, or nil
	Other Chance // for tasks that Poll does not cover; defaults to SomeChance
	Tally bool   // count tasks that certainly match in Sure, and skip the callback for them

	Visited uint64 // tasks that the filter selects by queue, kind and state
	Sure    uint64 // visited tasks that were counted as certain matches
}

// chance returns the Chance of a cohort's tasks in one state. The poll does not cover a cohort that
// was created after it, even if that cohort reuses the number of a polled one.
func (s *Search) chance(number int, key cohortKey, state State) Chance {
	poll := s.Poll
	if poll != nil && number < len(poll.keys) && poll.keys[number] == key {
		if polled := poll.chances[markIndex(number, state)]; polled != leftOut {
			return polled
		}
	}
	return max(s.Other, SomeChance)
}

// skipsPerVisit is how many tasks can be skipped in the time that examining one takes.
const skipsPerVisit = 32

// Search calls look for each task that may match, in ascending or descending ID order, until look
// returns false. It returns the cursor from which to continue, or 0 if no tasks remain.
func (v View) Search(search *Search, look func(t *Sight) (more bool)) (cursor ID) {
	sight := Sight{m: v.m}
	return v.search(search, func(rec *record) bool {
		sight.load(rec)
		return look(&sight)
	})
}

// selection is the result of matching a search against the summary index.
type selection struct {
	chances []Chance          // by mark
	lazy    func(mark) Chance // computes the chance on demand if chances is nil
	tasks   uint64            // tasks that the filter selects by queue, kind and state
}

// selectCohorts determines the Chance of every mark that has tasks and that the filter selects. It
// removes the search's poll if that is no longer valid.
func (v View) selectCohorts(search *Search) selection {
	if search.Poll != nil && !search.Poll.isValid(v.m) {
		search.Poll = nil
	}
	onlyQueue, onlyKind, exist := v.queueAndKindNumbers(&search.ListFilter)
	if !exist {
		return selection{}
	}
	stateMask := statesOf(search.States)
	within := v.queuesWithin(search.Within)

	cohorts := &v.m.summaryIndex.cohorts
	selected := selection{chances: make([]Chance, cohorts.Top()<<markStates)}
	for number := range cohorts.Top() {
		cohort := cohorts.At(uint32(number))
		otherQueue := onlyQueue != 0 && cohort.queue != onlyQueue
		otherKind := onlyKind != 0 && cohort.kind != onlyKind
		if otherQueue || otherKind || !within.has(cohort.queue) {
			continue
		}

		for i, tasks := range cohort.live {
			state := State(i)
			if tasks == 0 || stateMask&(1<<state) == 0 {
				continue
			}
			selected.chances[markIndex(number, state)] = search.chance(number, cohort.cohortKey, state)
			selected.tasks += uint64(tasks)
		}
	}
	return selected
}

// queueAndKindNumbers returns the numbers of the filter's queue and kind, or 0 for one that it does
// not name. exist is false if it names an unknown queue or kind.
func (v View) queueAndKindNumbers(filter *ListFilter) (queue, kind uint32, exist bool) {
	if filter.Queue != "" {
		named := v.m.queueNames[filter.Queue]
		if named == nil {
			return 0, 0, false
		}
		queue = named.number
	}

	if filter.Kind == "" {
		return queue, 0, true
	}
	kind, exist = v.m.kinds.Lookup(filter.Kind)
	return queue, kind, exist
}

// queueSet is a set of queue numbers. The nil set has all queues.
type queueSet []bool

func (s queueSet) has(number uint32) bool { return s == nil || s[number] }

// queuesWithin returns the queues that match one of the patterns, or all queues if patterns is nil.
func (v View) queuesWithin(patterns []string) queueSet {
	if patterns == nil {
		return nil
	}
	set := make(queueSet, len(v.m.queues))
	for queue := range v.m.allQueues() {
		set[queue.number] = MatchAnyQueue(patterns, queue.name)
	}
	return set
}

// statesOf returns the bit mask of the listed states, or of all states if the list is empty.
func statesOf(list []State) uint16 {
	if len(list) == 0 {
		return 1<<stateCount - 1
	}
	return states(list...)
}

// selectLazily is selectCohorts without the pass over all cohorts. With very many cohorts, that
// pass takes longer than a typical search, which encounters few of them. It uses the counts of the
// queues instead, so the filter must not name a kind.
func (v View) selectLazily(search *Search) selection {
	onlyQueue := v.m.queueNames[search.Queue] // nil selects all queues
	if onlyQueue == nil && search.Queue != "" {
		return selection{}
	}
	stateMask := statesOf(search.States)
	within := v.queuesWithin(search.Within)

	var tasks uint64
	for queue := range v.m.allQueues() {
		otherQueue := onlyQueue != nil && queue != onlyQueue
		if otherQueue || !within.has(queue.number) {
			continue
		}
		for state := Scheduled; state < stateCount; state++ {
			if !state.Finished() && stateMask&(1<<state) != 0 {
				tasks += queue.live[state]
			}
		}
	}

	chanceOf := func(taskMark mark) Chance {
		cohort := v.m.summaryIndex.cohorts.At(taskMark.cohortNumber())
		otherQueue := onlyQueue != nil && cohort.queue != onlyQueue.number
		otherState := stateMask&(1<<taskMark.state()) == 0
		if otherQueue || !within.has(cohort.queue) || otherState {
			return leftOut
		}
		return max(search.Other, SomeChance)
	}
	return selection{lazy: chanceOf, tasks: tasks}
}

// bySummary reports whether the summary index alone can evaluate the filter.
func (f *ListFilter) bySummary() bool {
	return f.Batch == 0 && f.Worker == "" && f.QuietFor == 0 && f.Label.Key == ""
}

// Total returns how many live tasks a filter selects by queue, kind and state.
func (v View) Total(filter *ListFilter) uint64 {
	selected := v.selectCohorts(&Search{ListFilter: *filter})
	return selected.tasks
}

// search calls look for the records of the tasks that may match.
func (v View) search(search *Search, look func(r *record) (more bool)) (cursor ID) {
	var selected selection
	if v.m.summaryIndex.cohorts.Top() > maxSorts && search.Kind == "" {
		selected = v.selectLazily(search)
	} else {
		selected = v.selectCohorts(search)
	}
	if selected.tasks == 0 {
		return 0
	}

	mayTally := search.Tally && search.bySummary()
	var wantedLabel labelBits
	if search.Label.Key != "" {
		wantedLabel = search.Label.bits()
	}

	iterator := taskIterator{
		m:         v.m,
		chances:   selected.chances,
		lazy:      selected.lazy,
		remaining: selected.tasks,
		maxSteps:  min(search.Scan, math.MaxInt/skipsPerVisit) * skipsPerVisit,
	}
	iterator.visit = func(slot slot, chance Chance) {
		search.Visited++
		switch {
		case chance == NoChance:
			return
		case wantedLabel != 0 && !v.m.summaryIndex.mayHave(slot, wantedLabel):
			return
		case chance == FullChance && mayTally:
			search.Sure++
			return
		}

		iterator.steps += skipsPerVisit - 1 // advance has counted one step
		rec := v.m.tasks.At(slot)
		if !v.matches(rec, &search.ListFilter) {
			return
		}
		if more := look(rec); !more {
			iterator.steps = iterator.maxSteps // so that advance stops at the next task
		}
	}

	if finished := iterator.run(&search.ListFilter); finished {
		return 0
	}
	return iterator.cursor
}

// taskIterator walks the live tasks for a search.
type taskIterator struct {
	m       *Machine
	chances []Chance          // by mark
	lazy    func(mark) Chance // computes the chance on demand if chances is nil
	visit   func(slot slot, chance Chance)

	// The work is bounded in steps. Passing a task takes one, and examining it takes skipsPerVisit.
	steps    int
	maxSteps int

	remaining uint64 // selected tasks not yet visited
	cursor    ID     // last task passed
}

// advance moves to the next task, and visits it if it is selected. It returns false when the
// iteration must stop.
func (t *taskIterator) advance(id ID, slot slot) bool {
	if t.remaining == 0 || t.steps >= t.maxSteps {
		return false
	}
	t.steps++
	t.cursor = id

	taskMark := t.m.summaryIndex.at(slot)
	var chance Chance
	if t.chances != nil {
		chance = t.chances[taskMark]
	} else {
		chance = t.lazy(taskMark)
	}

	if chance != leftOut {
		t.remaining--
		t.visit(slot, chance)
	}
	return true
}

// run iterates over the filter's ID range in the filter's direction, and reports whether no
// selected task remains. If the filter selects only running tasks, and their number is within the
// scan limit, run reads the sessions' leases instead of the index.
func (t *taskIterator) run(filter *ListFilter) (finished bool) {
	if filter.Backwards && filter.Below == 0 {
		return true
	}

	onlyRunning := len(filter.States) == 1 && filter.States[0] == Running
	if onlyRunning {
		if running, few := t.m.View().runningBetween(filter.After, filter.Below, filter.Scan); few {
			if filter.Backwards {
				slices.Reverse(running)
			}
			return t.runOver(running)
		}
	}

	reachedEnd := t.m.index.Between(filter.After, filter.Below, filter.Backwards, t.advance)
	return reachedEnd || t.remaining == 0
}

// runOver is run for a list that has all the selected tasks.
func (t *taskIterator) runOver(slots []slot) (finished bool) {
	for _, slot := range slots {
		id := t.m.tasks.At(slot).id
		if more := t.advance(id, slot); !more {
			return t.remaining == 0
		}
	}
	return true
}

// hasLabel reports whether a task has a label.
func (v View) hasLabel(rec *record, want Label) (found bool) {
	v.m.eachLabel(rec, func(label Label) bool {
		found = label == want
		return !found
	})
	return found
}
