package task

import "github.com/rowlock/rowlock/task/internal/container"

// The summary index lets searches and counts examine many live tasks without reading their records,
// which are twenty times as large as its marks and rarely in the CPU cache.
//
//   - A cohort counts, by state, the tasks that agree in queue, kind, priority and whether they have
//     failed.
//   - A mark has one task's cohort and state in four bytes.
//   - A task's label bits are a Bloom filter of its labels.

// summaryIndex has the cohorts, and the mark and label bits of each live task. It is not part of the
// replicated state. Each member rebuilds it on loading.
type summaryIndex struct {
	marks   [][]mark      // by slot, in chunks; nil for a page of the slab that was freed
	labels  [][]labelBits // by slot, in the same chunks; nil if no task in the chunk has had labels
	cohorts container.Numbered[cohort]
	byKey   map[cohortKey]uint32
	last    uint32 // recently used cohort, or 0; consecutive tasks usually share one
	hand    uint32 // last cohort that reclaimCohorts examined
}

// cohort counts the tasks with the same cohortKey.
type cohort struct {
	cohortKey
	live [1 << markStates]uint32 // by state
}

// cohortKey holds the attributes that the tasks of a cohort share.
type cohortKey struct {
	queue, kind uint32
	priority    uint8
	failed      bool // an attempt has failed, or an error is kept
}

// cohortOf returns the key of a task's cohort.
func (m *Machine) cohortOf(rec *record) cohortKey {
	shape := m.tasks.shape(rec)
	return cohortKey{
		queue:    shape.queue,
		kind:     shape.kind,
		priority: shape.priority,
		failed:   rec.hasFlag(flagErrors) || m.tasks.extra(rec).failures > 0,
	}
}

// mark packs a task's cohort number and, in the low bits, its state. It is 0 for an empty slot.
type mark uint32

func (k mark) state() State         { return State(k & (1<<markStates - 1)) }
func (k mark) cohortNumber() uint32 { return uint32(k >> markStates) }

const (
	markStates = 3 // number of bits for the state

	// The high bits of a slot select its chunk, and the low summaryBits its position in the chunk. A
	// chunk covers one page of the slab, and is freed with it.
	summaryBits  = container.PageBits
	summaryChunk = 1 << summaryBits

	// fewCohorts is the number of cohorts below which empty ones are kept, because they are likely
	// to be needed again.
	fewCohorts = 1024
	// reclaimChecks is how many cohorts are checked for reclamation whenever one is added.
	reclaimChecks = 4
)

func newSummaryIndex() summaryIndex {
	return summaryIndex{cohorts: container.NewNumbered[cohort](), byKey: map[cohortKey]uint32{}}
}

// at returns the mark of a slot, whose chunk must exist.
func (x *summaryIndex) at(s slot) mark { return x.marks[s>>summaryBits][s&(summaryChunk-1)] }

// updateSummary records a task's cohort and its new state, to. It must be called whenever the
// cohort or the state changes.
func (m *Machine) updateSummary(slot slot, rec *record, to State) {
	index := &m.summaryIndex
	if chunk := int(slot >> summaryBits); chunk >= len(index.marks) || index.marks[chunk] == nil {
		index.allocate(chunk)
	}

	stored := &index.marks[slot>>summaryBits][slot&(summaryChunk-1)]
	number := stored.cohortNumber()
	isNew := number == 0
	if isNew {
		index.setLabels(slot, m.labelBitsOf(rec))
	} else {
		index.cohorts.At(number).live[stored.state()]--
	}
	if to == None || to.Finished() {
		*stored = 0
		return
	}

	key := m.cohortOf(rec)
	if isNew || index.cohorts.At(number).cohortKey != key {
		number = index.cohort(key)
	}
	index.cohorts.At(number).live[to]++
	*stored = mark(number)<<markStates | mark(to)
}

// allocate creates a chunk of marks, unless it exists.
func (x *summaryIndex) allocate(chunk int) {
	for chunk >= len(x.marks) {
		x.marks = append(x.marks, nil)
		x.labels = append(x.labels, nil)
	}
	if x.marks[chunk] == nil {
		x.marks[chunk] = make([]mark, summaryChunk)
	}
}

// move gives the mark and the label bits of a task to its new slot.
func (x *summaryIndex) move(from, to slot) {
	x.allocate(int(to >> summaryBits))
	x.marks[to>>summaryBits][to&(summaryChunk-1)] = x.at(from)
	x.marks[from>>summaryBits][from&(summaryChunk-1)] = 0

	var bits labelBits
	if chunk := x.labels[from>>summaryBits]; chunk != nil {
		bits = chunk[from&(summaryChunk-1)]
	}
	x.setLabels(to, bits)
}

// trim frees the chunks of the slab's empty pages.
func (x *summaryIndex) trim(tasks *slab) {
	for chunk := range x.marks {
		if tasks.IsEmptyPage(chunk) {
			x.marks[chunk] = nil
			x.labels[chunk] = nil
		}
	}
}

// shrink frees empty cohorts while they are the majority. The tasks of one shape are in at most two
// cohorts.
func (x *summaryIndex) shrink(s *container.Shrinker, shapes int) {
	if !s.Spent() && len(x.byKey) > max(container.MinShrunk, 4*shapes) {
		for range fewCohorts / reclaimChecks {
			x.reclaimCohorts()
		}
		s.Spend()
	}
	container.ShrinkMap(s, &x.byKey)
	x.cohorts.Shrink(s)
}

// cohort returns the number of a cohort, creating it if necessary.
func (x *summaryIndex) cohort(key cohortKey) uint32 {
	if x.cohorts.At(x.last).cohortKey == key {
		return x.last
	}
	if number, ok := x.byKey[key]; ok {
		x.last = number
		return number
	}

	if len(x.byKey) >= fewCohorts {
		x.reclaimCohorts()
	}
	number := x.cohorts.Add(cohort{cohortKey: key})
	x.byKey[key] = number
	return number
}

// reclaimCohorts examines a few cohorts and frees the empty ones. Each call continues where the
// last one stopped, so that no command has to scan millions of cohorts.
func (x *summaryIndex) reclaimCohorts() {
	x.last = 0
	for range reclaimChecks {
		x.hand = (x.hand + 1) % uint32(x.cohorts.Top())
		candidate := x.cohorts.At(x.hand)
		exists := candidate.cohortKey != cohortKey{}
		isEmpty := candidate.live == cohort{}.live
		if exists && isEmpty {
			delete(x.byKey, candidate.cohortKey)
			x.cohorts.Drop(x.hand)
		}
	}
}

// labelBits is a Bloom filter of a task's labels.
type labelBits uint32

// bits returns the label's part of the Bloom filter. Each of the top three 5-bit fields of the
// label's FNV-1a hash selects one bit.
func (l Label) bits() labelBits {
	const (
		offsetBasis = 0x811c9dc5
		prime       = 0x01000193
	)
	hash := uint32(offsetBasis)
	for _, text := range [2]string{l.Key, l.Value} {
		for i := range len(text) {
			hash = (hash ^ uint32(text[i])) * prime
		}
		hash = (hash ^ 0xff) * prime // separates the key from the value
	}
	return 1<<(hash>>27) | 1<<(hash>>22&31) | 1<<(hash>>17&31)
}

// setLabels stores the label bits of a task that enters a slot, or whose labels a debounce has
// replaced.
func (x *summaryIndex) setLabels(s slot, bits labelBits) {
	chunk := &x.labels[s>>summaryBits]
	if *chunk == nil {
		if bits == 0 {
			return
		}
		*chunk = make([]labelBits, summaryChunk)
	}
	(*chunk)[s&(summaryChunk-1)] = bits
}

// mayHave reports whether the task in a slot may have the labels that bits represents.
func (x *summaryIndex) mayHave(s slot, bits labelBits) bool {
	chunk := x.labels[s>>summaryBits]
	return bits == 0 || (chunk != nil && chunk[s&(summaryChunk-1)]&bits == bits)
}

// eachLabel calls fn for each label of a task, until fn returns false. The labels alias the arena.
//
// It decodes the cold fields only up to the labels, so it must know every field that cold.append
// writes before them.
func (m *Machine) eachLabel(rec *record, fn func(l Label) bool) {
	if rec.cold == 0 {
		return
	}
	r := newReader(m.coldBytes(rec))
	for r.Len() > 0 {
		switch r.Byte() {
		case coldBatch, coldCost:
			r.Uint()
		case coldOutside: // has no value
		case coldGiveUp:
			r.giveUp()
		case coldUnique:
			r.Text()
			r.Int()
		case coldFairKey:
			r.Text()
		case coldLabels:
			for range r.Count() {
				label := Label{Key: r.Text(), Value: r.Text()}
				if !fn(label) {
					return
				}
			}
			return
		default: // a later field, so the task has no labels
			return
		}
	}
}

// labelBitsOf computes the Bloom filter of a task's labels.
func (m *Machine) labelBitsOf(rec *record) (bits labelBits) {
	m.eachLabel(rec, func(label Label) bool {
		bits |= label.bits()
		return true
	})
	return bits
}
