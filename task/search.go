package task

import (
	"math"
	"slices"
)

// Sort is what the summaryIndex knows of a task.
type Sort struct {
	Queue, Kind string
	State       State
	Priority    uint8
	Failed      bool // false: it has no errors, and no attempt has failed
}

// Chance is what an expression says of all tasks of a sort.
type Chance uint8

// The chances.
const (
	leftOut    Chance = iota // of the filter: they aren't asked about
	NoChance                 // none matches
	SomeChance               // each has to be looked at
	FullChance               // all match
)

// Poll has what an expression says of each sort of live tasks there was at a moment. It is asked while the machine goes on.
type Poll struct {
	sorts  []polled
	keys   []cohortKey // by cohort
	of     []Chance    // by mark; leftOut: it wasn't there
	kinds  *interner[string]
	reused uint64 // of kinds: their numbers meant something else before
}

// holds reports whether what was asked is still true: a machine gives a kind's number to another one, and a restore replaces the machine.
func (p *Poll) holds(m *Machine) bool { return p.kinds == &m.kinds && p.reused == m.kinds.held.reused }

type polled struct {
	Sort
	mark  mark
	tasks uint64
}

// maxSorts is of how many queues, kinds, priorities a poll is made: beyond, each task is looked at.
const maxSorts = 10_000

// Poll takes down what sorts of live tasks there are that a filter selects, to be asked about. Nil: there are too many.
func (m *Machine) Poll(f *ListFilter) *Poll {
	c := &m.summaryIndex
	if c.cohorts.top() > maxSorts {
		return nil
	}
	p := &Poll{
		keys: make([]cohortKey, c.cohorts.top()), of: make([]Chance, c.cohorts.top()<<markStates), kinds: &m.kinds, reused: m.kinds.held.reused,
	}
	ch := m.choose(&Search{ListFilter: *f})
	for k, chance := range ch.of {
		if chance == leftOut {
			continue
		}
		n, st := k>>markStates, State(k&(1<<markStates-1))
		those := c.cohorts.at(uint32(n))
		p.keys[n] = those.cohortKey
		p.sorts = append(p.sorts, polled{
			Sort: Sort{m.queues[those.queue].name, *m.kinds.at(those.kind), st, those.priority, those.failed}, mark: mark(k), tasks: uint64(those.live[st]),
		})
	}
	return p
}

// Ask asks about each sort.
func (p *Poll) Ask(chance func(s *Sort) Chance) {
	for i := range p.sorts {
		p.of[p.sorts[i].mark] = chance(&p.sorts[i].Sort)
	}
}

// Total is how many tasks there were, and how many of them match, if that takes no look at any; false: it does.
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

// Search is what a search through live tasks is about, and what it found. It goes by the summaryIndex: it looks at the records of those tasks only
// that may match, and copies none.
type Search struct {
	ListFilter // without Limit; it ends where look returns false

	Poll  *Poll  // about the same filter, or nil
	Other Chance // of tasks that it doesn't know; SomeChance where not given
	Tally bool   // tasks that match for sure are counted, and not looked at

	Visited uint64 // tasks that the filter selects
	Sure    uint64 // of them those that match for sure, and weren't looked at
}

// chance is what is known of a cohort's tasks in a state.
func (s *Search) chance(n int, key cohortKey, st State) Chance {
	if p := s.Poll; p != nil && n < len(p.keys) && p.keys[n] == key && p.of[n<<markStates|int(st)] != leftOut {
		return p.of[n<<markStates|int(st)]
	}
	return max(s.Other, SomeChance)
}

// skips are how many tasks are passed over in the time of a look at one.
const skips = 32

// Search calls look for the tasks that may match, in the order of their IDs, or backwards, until it returns false, and returns the cursor after
// which to go on; 0: there are no more.
func (m *Machine) Search(s *Search, look func(t *Sight) (more bool)) (cursor ID) {
	sight := Sight{m: m}
	return m.search(s, func(r *record) bool {
		sight.show(r)
		return look(&sight)
	})
}

// choice is what the summaryIndex says of a search.
type choice struct {
	of    []Chance          // by mark
	later func(mark) Chance // in place of it
	tasks uint64            // that the filter selects by queue, kind and state
}

func (m *Machine) choose(s *Search) (ch choice) {
	if s.Poll != nil && !s.Poll.holds(m) {
		s.Poll = nil
	}
	var queue, kind uint32 // 0: any
	if s.Queue != "" {
		q := m.queueNames[s.Queue]
		if q == nil {
			return ch
		}
		queue = q.number
	}
	if s.Kind != "" {
		var known bool
		if kind, known = m.kinds.numbers[s.Kind]; !known {
			return ch
		}
	}
	c, states := &m.summaryIndex, statesOf(s.States)
	within := m.queuesWithin(s.Within)
	ch.of = make([]Chance, c.cohorts.top()<<markStates)
	for n := range c.cohorts.top() {
		those := c.cohorts.at(uint32(n))
		if queue != 0 && those.queue != queue || kind != 0 && those.kind != kind || !within.has(those.queue) {
			continue
		}
		for st, live := range those.live {
			if live != 0 && states&(1<<st) != 0 {
				ch.of[n<<markStates|st] = s.chance(n, those.cohortKey, State(st))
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
	for q := range m.named() {
		set[q.number] = MatchAnyQueue(patterns, q.name)
	}
	return set
}

// statesOf are the bits of states; without any, of all.
func statesOf(list []State) uint16 {
	if len(list) == 0 {
		return 1<<stateCount - 1
	}
	return states(list...)
}

// chooseLater is choose for where there are so many cohorts that to go through all takes longer than most searches, which see few.
func (m *Machine) chooseLater(s *Search) (ch choice) {
	only, states := m.queueNames[s.Queue], statesOf(s.States)
	if only == nil && s.Queue != "" {
		return ch
	}
	within := m.queuesWithin(s.Within)
	for q := range m.named() {
		if only != nil && q != only || !within.has(q.number) {
			continue
		}
		for st := Scheduled; st < stateCount; st++ {
			if !st.Finished() && states&(1<<st) != 0 {
				ch.tasks += q.live[st]
			}
		}
	}
	ch.later = func(k mark) Chance {
		queue := m.summaryIndex.cohorts.at(uint32(k >> markStates)).queue
		if only != nil && queue != only.number || !within.has(queue) || states&(1<<(k&(1<<markStates-1))) == 0 {
			return leftOut
		}
		return max(s.Other, SomeChance)
	}
	return ch
}

// bySummary reports whether a filter asks for nothing that the summaryIndex doesn't know.
func (f *ListFilter) bySummary() bool {
	return f.Batch == 0 && f.Worker == "" && f.QuietFor == 0 && f.Label.Key == ""
}

// Total is how many live tasks a filter selects by queue, kind and states.
func (m *Machine) Total(f *ListFilter) uint64 { return m.choose(&Search{ListFilter: *f}).tasks }

// search calls look for the records of the tasks that may match.
func (m *Machine) search(s *Search, look func(r *record) (more bool)) (cursor ID) {
	choose := m.choose
	if m.summaryIndex.cohorts.top() > maxSorts && s.Kind == "" {
		choose = m.chooseLater
	}
	ch := choose(s)
	t := tour{m: m, of: ch.of, later: ch.later, left: ch.tasks, most: min(s.Scan, math.MaxInt/skips) * skips}
	if ch.tasks == 0 {
		return 0
	}
	bits, tally := labelBits(0), s.Tally && s.bySummary()
	if s.Label.Key != "" {
		bits = s.Label.bits()
	}
	t.meet = func(i slot, chance Chance) {
		s.Visited++
		switch {
		case chance == NoChance || bits != 0 && !m.summaryIndex.mayHave(i, bits):
		case chance == FullChance && tally:
			s.Sure++
		default:
			t.steps += skips - 1
			if r := m.tasks.at(i); m.matches(r, &s.ListFilter) && !look(r) {
				t.steps = t.most
			}
		}
	}
	if t.run(&s.ListFilter) {
		return 0
	}
	return t.cursor
}

// tour is a way through the live tasks.
type tour struct {
	m      *Machine
	of     []Chance          // by mark
	later  func(mark) Chance // in place of it
	left   uint64            // tasks that it is still to meet
	most   int               // steps
	steps  int
	cursor ID // the last task that it passed
	meet   func(s slot, chance Chance)
}

// pass passes the next task, and meets it if the tour is about it. It returns false where the tour ends.
func (t *tour) pass(id ID, s slot) bool {
	if t.left == 0 || t.steps >= t.most {
		return false
	}
	t.steps++
	t.cursor = id
	k := t.m.summaryIndex.at(s)
	var chance Chance
	if t.of != nil {
		chance = t.of[k]
	} else {
		chance = t.later(k)
	}
	if chance != leftOut {
		t.left--
		t.meet(s, chance)
	}
	return true
}

// run passes the tasks between a filter's bounds, in its order, or those of them that run, if that is enough. It reports whether none is left.
func (t *tour) run(f *ListFilter) (end bool) {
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
				if !t.pass(m.tasks.at(s).id, s) {
					return t.left == 0
				}
			}
			return true
		}
	}
	return m.index.between(f.After, f.Below, f.Backwards, t.pass) || t.left == 0
}

// Sight is a live task as a search sees it. It is valid, and so is all that it refers to, until the next one is looked at: what stays is copied
// by Copy, or goes into a Portion.
type Sight struct {
	Task // at first only what its record has

	m       *Machine // nil: it is in a portion
	r       *record
	shape   uint32 // whose fields the task has; 0: none
	cold    []byte // of one in a portion
	payload []byte
	filled  bool    // cold fields
	labels  []Label // memory for the next task's
	errors  []AttemptError
}

// show puts another task before the eyes: of it what its record has.
func (t *Sight) show(r *record) {
	if t.r = r; t.filled { // with what another has
		t.filled = false
		t.setCold(&cold{})
	}
	t.Errors, t.Payload, t.PayloadOnDisk = nil, nil, false
	if r.shape != t.shape { // most are like the one before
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

// Fill adds the fields that most tasks don't have, or that are needed rarely.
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

// FillLastError adds the last error alone, for who needs no other of the fields that Fill adds: it takes a third of the time.
func (t *Sight) FillLastError() {
	b := t.coldBytes()
	if b == nil {
		return
	}
	rd, c := reader{b: b}, cold{labels: t.labels}
	last, ok := c.readLastError(&rd)
	if rd.bad {
		panic("task: cold fields in memory don't decode")
	}
	if len(c.labels) > 0 {
		t.labels = c.labels[:0]
	}
	if ok {
		t.errors = append(t.errors[:0], last)
		t.Errors = t.errors
	}
}

// FillPayload adds the payload; it may be on disk.
func (t *Sight) FillPayload() {
	if t.m == nil {
		t.Payload, t.PayloadOnDisk = t.payload, t.payload == nil && t.PayloadLen > 0
		return
	}
	t.Payload, t.PayloadOnDisk = nil, t.r.payload == 0 && t.r.payloadLen > 0
	if t.r.payload != 0 {
		t.Payload = t.m.arena.get(t.r.payload, int(t.r.payloadLen))
	}
}

// Copy returns the task as Machine.Task does, with the payload or without.
func (t *Sight) Copy(payload bool) Task { return t.m.listed(t.r, &ListFilter{OmitPayload: !payload}) }

// Portion has copies of live tasks that a search has seen, for looks that take longer than the machine may stand still.
type Portion struct {
	sights []Sight
	bytes  []byte // that they refer to, or the last of it
	size   int
}

// Reset empties it. What it had isn't valid any more.
func (p *Portion) Reset() { p.sights, p.bytes, p.size = p.sights[:0], p.bytes[:0], 0 }

// Len is how many tasks it has.
func (p *Portion) Len() int { return len(p.sights) }

// Size is how many bytes it took besides their records.
func (p *Portion) Size() int { return p.size }

// Add takes in the task that a search looks at, with its payload or without.
func (p *Portion) Add(t *Sight, payload bool) {
	n := len(p.sights)
	p.sights = slices.Grow(p.sights, 1)[:n+1]
	c := &p.sights[n]
	*c = Sight{labels: c.labels[:0], errors: c.errors[:0]} // their memory
	t.m.outline(&c.Task, t.r)
	c.cold = p.keep(t.coldBytes())
	if payload && t.r.payload != 0 {
		c.payload = p.keep(t.m.arena.get(t.r.payload, int(t.r.payloadLen)))
	}
}

// keep copies bytes behind the others. Where there is no room left for them, the others stay where they are.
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

// At is one of its tasks, to look at as in a search.
func (p *Portion) At(i int) *Sight { return &p.sights[i] }

// Task returns one of its tasks to keep, with the payload if it has been filled in.
func (p *Portion) Task(i int) Task {
	t := &p.sights[i]
	out := t.Task
	if b := t.coldBytes(); b != nil {
		var c cold
		c.decode(b)
		c.clone()
		out.fill(&c)
	}
	out.Payload = slices.Clone(t.Payload)
	return out
}
