package task

// summaryIndex records each live task's queue, kind, state, priority and whether it has failed, in
// four bytes per task, and counts the tasks with each combination. Queries over many tasks use it
// instead of the records, which are twenty times as large and rarely in the CPU cache.
//
// The index is not part of the replicated state. Each member rebuilds it on loading.
type summaryIndex struct {
	marks   [][]mark      // by slot, in chunks
	labels  [][]labelBits // by slot, in the same chunks; nil if no task in the chunk has had labels
	cohorts numbered[cohort]
	byKey   map[cohortKey]uint32
	last    uint32 // recently used cohort, or 0; consecutive tasks usually share one
	hand    uint32 // last cohort that reclaimCohorts examined
}

// cohort counts the tasks with the same cohortKey.
type cohort struct {
	cohortKey
	live [1 << markStates]uint32 // by state
}

type cohortKey struct {
	queue, kind uint32
	priority    uint8
	failed      bool // an attempt has failed, or an error is kept
}

// cohortOf returns the key of a task's cohort.
func (m *Machine) cohortOf(r *record) cohortKey {
	s := m.tasks.shape(r)
	return cohortKey{s.queue, s.kind, s.priority, r.flags&flagErrors != 0 || m.tasks.extra(r).failures > 0}
}

// mark packs a task's cohort number and, in the low bits, its state. It is 0 for an empty slot.
type mark uint32

func (k mark) state() State { return State(k & (1<<markStates - 1)) }

const (
	markStates = 3 // number of bits for the state

	summaryBits  = 12
	summaryChunk = 1 << summaryBits

	// fewCohorts is the number of cohorts below which empty ones are kept, because they are likely
	// to be needed again.
	fewCohorts = 1024
	// reclaimChecks is how many cohorts are checked for reclamation whenever one is added.
	reclaimChecks = 4
)

func newSummaryIndex() summaryIndex {
	return summaryIndex{cohorts: newNumbered[cohort](), byKey: map[cohortKey]uint32{}}
}

func (c *summaryIndex) at(s slot) mark { return c.marks[s>>summaryBits][s&(summaryChunk-1)] }

// updateSummary records a task's cohort and its new state, to. It must be called whenever the
// cohort or the state changes.
func (m *Machine) updateSummary(s slot, r *record, to State) {
	c := &m.summaryIndex
	for int(s>>summaryBits) >= len(c.marks) {
		c.marks = append(c.marks, make([]mark, summaryChunk))
		c.labels = append(c.labels, nil)
	}
	p := &c.marks[s>>summaryBits][s&(summaryChunk-1)]
	n := uint32(*p >> markStates)
	if n != 0 {
		c.cohorts.at(n).live[*p&(1<<markStates-1)]--
	} else {
		c.setLabels(s, m.labelBitsOf(r))
	}
	if to == None || to.Finished() {
		*p = 0
		return
	}
	if key := m.cohortOf(r); n == 0 || c.cohorts.at(n).cohortKey != key {
		n = c.cohort(key)
	}
	c.cohorts.at(n).live[to]++
	*p = mark(n)<<markStates | mark(to)
}

// cohort returns the number of a cohort, creating it if necessary.
func (c *summaryIndex) cohort(key cohortKey) uint32 {
	if c.cohorts.at(c.last).cohortKey == key {
		return c.last
	}
	if n, ok := c.byKey[key]; ok {
		c.last = n
		return n
	}
	if len(c.byKey) >= fewCohorts {
		c.reclaimCohorts()
	}
	n := c.cohorts.add(cohort{cohortKey: key})
	c.byKey[key] = n
	return n
}

// reclaimCohorts examines a few cohorts and frees the empty ones. Each call continues where the
// last one stopped, so that no command has to scan millions of cohorts.
func (c *summaryIndex) reclaimCohorts() {
	c.last = 0
	for range reclaimChecks {
		c.hand = (c.hand + 1) % uint32(c.cohorts.top())
		if o := c.cohorts.at(c.hand); o.live == (cohort{}).live && o.cohortKey != (cohortKey{}) {
			delete(c.byKey, o.cohortKey)
			c.cohorts.drop(c.hand)
		}
	}
}

// labelBits is a Bloom filter of a task's labels.
type labelBits uint32

func (l Label) bits() labelBits {
	const prime = 0x01000193 // FNV-1a
	h := uint32(0x811c9dc5)
	for _, text := range [2]string{l.Key, l.Value} {
		for i := range len(text) {
			h = (h ^ uint32(text[i])) * prime
		}
		h = (h ^ 0xff) * prime // separates the key from the value
	}
	return 1<<(h>>27) | 1<<(h>>22&31) | 1<<(h>>17&31)
}

// setLabels stores the label bits of a task that enters a slot, or whose labels a debounce has
// replaced.
func (c *summaryIndex) setLabels(s slot, bits labelBits) {
	chunk := &c.labels[s>>summaryBits]
	if *chunk == nil {
		if bits == 0 {
			return
		}
		*chunk = make([]labelBits, summaryChunk)
	}
	(*chunk)[s&(summaryChunk-1)] = bits
}

// mayHave reports whether the task in a slot may have the labels that bits represents.
func (c *summaryIndex) mayHave(s slot, bits labelBits) bool {
	chunk := c.labels[s>>summaryBits]
	return bits == 0 || (chunk != nil && chunk[s&(summaryChunk-1)]&bits == bits)
}

// eachLabel calls fn for each label of a task, until fn returns false. The labels alias the arena.
func (m *Machine) eachLabel(r *record, fn func(l Label) bool) {
	if r.cold == 0 {
		return
	}
	rd := reader{b: m.coldBytes(r)}
	for len(rd.b) > 0 {
		switch rd.byte() { // in the order in which cold.append writes them
		case coldBatch, coldCost:
			rd.uint()
		case coldOutside:
		case coldGiveUp:
			rd.giveUp()
		case coldUnique:
			rd.string()
			rd.int()
		case coldFairKey:
			rd.string()
		case coldLabels:
			for range rd.count() {
				if !fn(Label{Key: rd.string(), Value: rd.string()}) {
					return
				}
			}
			return
		default:
			return
		}
	}
}

func (m *Machine) labelBitsOf(r *record) (bits labelBits) {
	m.eachLabel(r, func(l Label) bool {
		bits |= l.bits()
		return true
	})
	return bits
}

// hasLabel reports whether a task has a label.
func (m *Machine) hasLabel(r *record, want Label) (has bool) {
	m.eachLabel(r, func(l Label) bool {
		has = l == want
		return !has
	})
	return has
}
