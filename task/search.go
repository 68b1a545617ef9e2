package task

import (
	"math"
	"slices"
)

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
	sorts  []pollEntry
	keys   []cohortKey // by cohort
	of     []Chance    // by mark; leftOut for a Sort that is not in the poll
	kinds  *interner[string]
	reused uint64 // the kinds' reuse counter when the poll was created
}

// isValid reports whether the poll still applies to m. It becomes invalid when a kind's number is
// reused or a restore replaces the machine.
func (p *Poll) isValid(m *Machine) bool {
	return p.kinds == &m.kinds && p.reused == m.kinds.held.reused
}

type pollEntry struct {
	Sort
	mark  mark
	tasks uint64
}

// maxSorts is the number of cohorts above which no poll is made, and each task is evaluated instead.
const maxSorts = 10_000

// Poll returns an unevaluated poll of the Sorts that a filter selects, or nil if there are too many
// cohorts.
func (m *Machine) Poll(f *ListFilter) *Poll {
	c := &m.summaryIndex
	if c.cohorts.top() > maxSorts {
		return nil
	}
	p := &Poll{
		keys: make([]cohortKey, c.cohorts.top()), of: make([]Chance, c.cohorts.top()<<markStates), kinds: &m.kinds, reused: m.kinds.held.reused,
	}
	ch := m.selectCohorts(&Search{ListFilter: *f})
	for k, chance := range ch.of {
		if chance == leftOut {
			continue
		}
		n := k >> markStates
		st := State(k & (1<<markStates - 1))
		group := c.cohorts.at(uint32(n))
		p.keys[n] = group.cohortKey
		p.sorts = append(p.sorts, pollEntry{
			Sort: Sort{m.queues[group.queue].name, *m.kinds.at(group.kind), st, group.priority, group.failed}, mark: mark(k), tasks: uint64(group.live[st]),
		})
	}
	return p
}

// Ask calls chance for each Sort and stores the results.
func (p *Poll) Ask(chance func(s *Sort) Chance) {
	for i := range p.sorts {
		p.of[p.sorts[i].mark] = chance(&p.sorts[i].Sort)
	}
}

// Total returns the number of polled tasks and how many of them match. known is false if that
// requires evaluating individual tasks.
func (p *Poll) Total() (all, match uint64, known bool) {
	for i := range p.sorts {
		s := &p.sorts[i]
		all += s.tasks
		switch p.of[s.mark] {
		case FullChance:
			match += s.tasks
		case SomeChance:
			return 0, 0, false
		}
	}
	return all, match, true
}

// Search holds the parameters and counters of a search of the live tasks. The search uses the
// summary index to read only the records that may match, and copies none.
type Search struct {
	ListFilter // Limit is ignored; the callback of Machine.Search decides when to stop

	Poll  *Poll  // a poll for the same filter, or nil
	Other Chance // for tasks that Poll does not cover; defaults to SomeChance
	Tally bool   // count tasks that certainly match in Sure, and skip the callback for them

	Visited uint64 // tasks that the filter selects by queue, kind and state
	Sure    uint64 // visited tasks that were counted as certain matches
}

// chance returns the Chance of the tasks of cohort n in state st.
func (s *Search) chance(n int, key cohortKey, st State) Chance {
	if p := s.Poll; p != nil && n < len(p.keys) && p.keys[n] == key && p.of[n<<markStates|int(st)] != leftOut {
		return p.of[n<<markStates|int(st)]
	}
	return max(s.Other, SomeChance)
}

// skipsPerVisit is how many tasks can be skipped in the time that examining one takes.
const skipsPerVisit = 32

// Search calls look for each task that may match, in ascending or descending ID order, until look
// returns false. It returns the cursor from which to continue, or 0 if no tasks remain.
func (m *Machine) Search(s *Search, look func(t *Sight) (more bool)) (cursor ID) {
	sight := Sight{m: m}
	return m.search(s, func(r *record) bool {
		sight.load(r)
		return look(&sight)
	})
}

// selection is the result of matching a search against the summary index.
type selection struct {
	of    []Chance          // by mark
	lazy  func(mark) Chance // computes the chance on demand if of is nil
	tasks uint64            // tasks that the filter selects by queue, kind and state
}

func (m *Machine) selectCohorts(s *Search) (ch selection) {
	if s.Poll != nil && !s.Poll.isValid(m) {
		s.Poll = nil
	}
	var queue, kind uint32 // 0 matches all
	if s.Queue != "" {
		q := m.queueNames[s.Queue]
		if q == nil {
			return ch
		}
		queue = q.number
	}
	if s.Kind != "" {
		var known bool
		kind, known = m.kinds.numbers[s.Kind]
		if !known {
			return ch
		}
	}
	c := &m.summaryIndex
	states := statesOf(s.States)
	within := m.queuesWithin(s.Within)
	ch.of = make([]Chance, c.cohorts.top()<<markStates)
	for n := range c.cohorts.top() {
		group := c.cohorts.at(uint32(n))
		if (queue != 0 && group.queue != queue) || (kind != 0 && group.kind != kind) || !within.has(group.queue) {
			continue
		}
		for st, live := range group.live {
			if live != 0 && states&(1<<st) != 0 {
				ch.of[n<<markStates|st] = s.chance(n, group.cohortKey, State(st))
				ch.tasks += uint64(live)
			}
		}
	}
	return ch
}

// queueSet is a set of queue numbers. The nil set has all queues.
type queueSet []bool

func (s queueSet) has(number uint32) bool { return s == nil || s[number] }

func (m *Machine) queuesWithin(patterns []string) queueSet {
	if patterns == nil {
		return nil
	}
	set := make(queueSet, len(m.queues))
	for q := range m.allQueues() {
		set[q.number] = MatchAnyQueue(patterns, q.name)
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
// pass takes longer than a typical search, which encounters few of them.
func (m *Machine) selectLazily(s *Search) (ch selection) {
	only := m.queueNames[s.Queue]
	states := statesOf(s.States)
	if only == nil && s.Queue != "" {
		return ch
	}
	within := m.queuesWithin(s.Within)
	for q := range m.allQueues() {
		if (only != nil && q != only) || !within.has(q.number) {
			continue
		}
		for st := Scheduled; st < stateCount; st++ {
			if !st.Finished() && states&(1<<st) != 0 {
				ch.tasks += q.live[st]
			}
		}
	}
	ch.lazy = func(k mark) Chance {
		queue := m.summaryIndex.cohorts.at(uint32(k >> markStates)).queue
		if (only != nil && queue != only.number) || !within.has(queue) || states&(1<<(k&(1<<markStates-1))) == 0 {
			return leftOut
		}
		return max(s.Other, SomeChance)
	}
	return ch
}

// bySummary reports whether the summary index alone can evaluate the filter.
func (f *ListFilter) bySummary() bool {
	return f.Batch == 0 && f.Worker == "" && f.QuietFor == 0 && f.Label.Key == ""
}

// Total returns how many live tasks a filter selects by queue, kind and state.
func (m *Machine) Total(f *ListFilter) uint64 { return m.selectCohorts(&Search{ListFilter: *f}).tasks }

// search calls look for the records of the tasks that may match.
func (m *Machine) search(s *Search, look func(r *record) (more bool)) (cursor ID) {
	choose := m.selectCohorts
	if m.summaryIndex.cohorts.top() > maxSorts && s.Kind == "" {
		choose = m.selectLazily
	}
	ch := choose(s)
	t := taskIterator{m: m, of: ch.of, lazy: ch.lazy, remaining: ch.tasks, maxSteps: min(s.Scan, math.MaxInt/skipsPerVisit) * skipsPerVisit}
	if ch.tasks == 0 {
		return 0
	}
	bits := labelBits(0)
	tally := s.Tally && s.bySummary()
	if s.Label.Key != "" {
		bits = s.Label.bits()
	}
	t.visit = func(i slot, chance Chance) {
		s.Visited++
		switch {
		case chance == NoChance || (bits != 0 && !m.summaryIndex.mayHave(i, bits)):
		case chance == FullChance && tally:
			s.Sure++
		default:
			t.steps += skipsPerVisit - 1
			if r := m.tasks.at(i); m.matches(r, &s.ListFilter) && !look(r) {
				t.steps = t.maxSteps
			}
		}
	}
	if t.run(&s.ListFilter) {
		return 0
	}
	return t.cursor
}

// taskIterator walks the live tasks for a search.
type taskIterator struct {
	m         *Machine
	of        []Chance          // by mark
	lazy      func(mark) Chance // computes the chance on demand if of is nil
	remaining uint64            // selected tasks not yet visited
	maxSteps  int               // limit on steps
	steps     int
	cursor    ID // last task passed
	visit     func(s slot, chance Chance)
}

// advance moves to the next task, and visits it if it is selected. It returns false when the
// iteration must stop.
func (t *taskIterator) advance(id ID, s slot) bool {
	if t.remaining == 0 || t.steps >= t.maxSteps {
		return false
	}
	t.steps++
	t.cursor = id
	k := t.m.summaryIndex.at(s)
	var chance Chance
	if t.of != nil {
		chance = t.of[k]
	} else {
		chance = t.lazy(k)
	}
	if chance != leftOut {
		t.remaining--
		t.visit(s, chance)
	}
	return true
}

// run iterates over the filter's ID range in the filter's direction, and reports whether no
// selected task remains. If the filter selects only running tasks, and their number is within the
// scan limit, run reads the sessions' leases instead of the index.
func (t *taskIterator) run(f *ListFilter) (end bool) {
	m := t.m
	if f.Backwards && f.Below == 0 {
		return true
	}
	if len(f.States) == 1 && f.States[0] == Running {
		if running, few := m.runningBetween(f.After, f.Below, f.Scan); few {
			if f.Backwards {
				slices.Reverse(running)
			}
			for _, s := range running {
				if !t.advance(m.tasks.at(s).id, s) {
					return t.remaining == 0
				}
			}
			return true
		}
	}
	return m.index.between(f.After, f.Below, f.Backwards, t.advance) || t.remaining == 0
}

// Sight is a view of a live task during a search. It and all data that it refers to are valid only
// until the search moves to the next task. Use Copy or a Portion to keep a task.
type Sight struct {
	Task // initially only the fields of the task's record

	m       *Machine // nil in a Portion
	r       *record
	shape   uint32 // shape whose fields are in Task, or 0
	cold    []byte // encoded cold fields, in a Portion
	payload []byte
	filled  bool    // the cold fields have been decoded
	labels  []Label // reused for the next task
	errors  []AttemptError
}

// load points the view at another task, and sets the fields of its record.
func (t *Sight) load(r *record) {
	t.r = r
	if t.filled { // clear the previous task's cold fields
		t.filled = false
		t.setCold(&cold{})
	}
	t.Errors = nil
	t.Schedule = ""
	t.Payload = nil
	t.PayloadOnDisk = false
	if r.shape != t.shape { // consecutive tasks usually share a shape
		t.shape = r.shape
		t.m.outlineShape(&t.Task, t.m.tasks.shape(r))
	}
	t.m.outlineRecord(&t.Task, r)
}

func (t *Sight) coldBytes() []byte {
	if t.m == nil {
		return t.cold
	}
	return t.m.coldBytes(t.r)
}

// Encoded returns the encoding of the fields that Fill adds.
func (t *Sight) Encoded() []byte { return t.coldBytes() }

// Fill decodes the task's cold fields, such as its keys, labels and errors.
func (t *Sight) Fill() {
	if t.filled {
		return
	}
	b := t.coldBytes()
	if b == nil {
		return
	}
	c := cold{labels: t.labels, errors: t.errors}
	c.decode(b)
	if len(c.labels) > 0 {
		t.labels = c.labels[:0]
	}
	if len(c.errors) > 0 {
		t.errors = c.errors[:0]
	}
	t.fill(&c)
	t.filled = true
}

// FillLastError sets only the last error and the schedule. It is faster than Fill.
func (t *Sight) FillLastError() {
	b := t.coldBytes()
	if b == nil {
		return
	}
	rd := reader{b: b}
	c := cold{labels: t.labels}
	last, ok := c.readLastError(&rd)
	if rd.bad {
		panic("task: cold fields in memory don't decode")
	}
	if len(c.labels) > 0 {
		t.labels = c.labels[:0]
	}
	t.Schedule = c.tick.schedule
	if ok {
		t.errors = append(t.errors[:0], last)
		t.Errors = t.errors
	}
}

// FillPayload sets Payload, or PayloadOnDisk if the payload is not in memory.
func (t *Sight) FillPayload() {
	if t.m == nil {
		t.Payload = t.payload
		t.PayloadOnDisk = t.payload == nil && t.PayloadLen > 0
		return
	}
	t.Payload = nil
	t.PayloadOnDisk = t.r.payload == 0 && t.r.payloadLen > 0
	if t.r.payload != 0 {
		t.Payload = t.m.arena.get(t.r.payload, int(t.r.payloadLen))
	}
}

// Copy returns a copy of the task as Machine.Task does. It includes the payload only if payload is
// true.
func (t *Sight) Copy(payload bool) Task { return t.m.listed(t.r, &ListFilter{OmitPayload: !payload}) }

// Portion holds copies of tasks from a search, for evaluations that are too slow to run under the
// machine's lock.
type Portion struct {
	sights []Sight
	bytes  []byte // current buffer for the tasks' cold fields and payloads
	size   int
}

// Reset empties the portion and invalidates its previous contents.
func (p *Portion) Reset() {
	p.sights = p.sights[:0]
	p.bytes = p.bytes[:0]
	p.size = 0
}

// Len returns the number of tasks.
func (p *Portion) Len() int { return len(p.sights) }

// Size returns the total bytes of the copied cold fields and payloads, including the payloads that
// are still to be read from disk.
func (p *Portion) Size() int { return p.size }

// Add copies the search's current task into the portion. It includes the payload only if payload is
// true.
func (p *Portion) Add(t *Sight, payload bool) {
	n := len(p.sights)
	p.sights = slices.Grow(p.sights, 1)[:n+1]
	c := &p.sights[n]
	*c = Sight{labels: c.labels[:0], errors: c.errors[:0]} // reuse the memory of these slices
	t.m.outline(&c.Task, t.r)
	c.cold = p.keep(t.coldBytes())
	if payload && t.r.payload != 0 {
		c.payload = p.keep(t.m.arena.get(t.r.payload, int(t.r.payloadLen)))
	} else if payload {
		p.size += int(t.r.payloadLen)
	}
}

// keep copies b into the buffer. When the buffer is full, it starts a new one, so that earlier
// copies stay valid.
func (p *Portion) keep(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	if len(p.bytes)+len(b) > cap(p.bytes) {
		p.bytes = make([]byte, 0, max(2*cap(p.bytes), len(b), 64<<10))
	}
	at := len(p.bytes)
	p.bytes = append(p.bytes, b...)
	p.size += len(b)
	return p.bytes[at:len(p.bytes):len(p.bytes)]
}

// At returns a view of the i-th task.
func (p *Portion) At(i int) *Sight { return &p.sights[i] }

// Task returns an independent copy of the i-th task, including the payload if FillPayload was called.
func (p *Portion) Task(i int) Task {
	t := &p.sights[i]
	out := t.Task
	if b := t.coldBytes(); b != nil {
		var c cold
		c.decode(b)
		c.detach()
		out.fill(&c)
		out.Unreceived = c.journal.unreceived()
	}
	out.Payload = slices.Clone(t.Payload)
	return out
}
