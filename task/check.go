package task

import (
	"crypto/sha256"
	"fmt"
	"maps"
)

// Problem is a violated invariant that Check found.
type Problem struct {
	Part string // affected part of the state, such as index, queue or lanes
	ID   ID     // affected task, or 0 if there is no single one
	Text string
}

// String formats the problem as one line.
func (p Problem) String() string {
	if p.ID != 0 {
		return fmt.Sprintf("%s: task %v: %s", p.Part, p.ID, p.Text)
	}
	return p.Part + ": " + p.Text
}

// Check recomputes the data that the machine maintains incrementally, and returns up to limit
// discrepancies. An empty result means that all invariants hold. It covers indexes, counts,
// dispatch order, leases, timers, dependencies, keys, batches, workflows, operations, recorded
// responses and the state hash.
//
// Check takes time proportional to the state and needs the write lock, so a running member should
// check a copy.
func (m *Machine) Check(limit int) []Problem {
	c := checker{m: m, limit: limit}
	for i := range recordKinds {
		for _, check := range recordKinds[i].checks {
			if len(c.found) < limit {
				check(&c)
			}
		}
	}
	return c.found
}

// checker collects the problems of one Check.
type checker struct {
	m     *Machine
	limit int
	found []Problem
}

// report records a problem.
func (c *checker) report(part string, id ID, format string, args ...any) {
	if len(c.found) < c.limit {
		c.found = append(c.found, Problem{part, id, fmt.Sprintf(format, args...)})
	}
}

// expect records a problem if a maintained value differs from its recount.
func (c *checker) expect(part string, id ID, what string, kept, counted int64) {
	if kept != counted {
		c.report(part, id, "%s is %d, but a recount gives %d", what, kept, counted)
	}
}

// each calls fn for every live task, by ascending ID.
func (c *checker) each(fn func(s slot, r *record)) {
	c.m.index.after(0, func(s slot) bool {
		fn(s, c.m.tasks.at(s))
		return true
	})
}

// tasks checks the task index and each task's own fields.
func (c *checker) tasks() {
	m := c.m
	x := &c.m.index
	total := uint64(0)
	resident := 0
	last := uint64(0)
	for b, block := range x.blocks {
		empty := 0
		for i := range block.pages {
			page := &block.pages[i]
			base := block.bases[i]
			used := uint32(0)
			for k, s := range page.slots {
				if s == 0 {
					continue
				}
				used++
				id := ID(base<<pageBits + uint64(k))
				if s >= m.tasks.top || m.tasks.at(s).id != id {
					c.report("index", id, "it leads to another task's record")
					continue
				}
				r := m.tasks.at(s)
				if r.payload != 0 {
					resident += int(r.payloadLen)
				}
				c.task(id, r)
			}
			c.expect("index", ID(base<<pageBits), "the number of tasks of a page", int64(page.used), int64(used))
			total += uint64(used)
			empty += b2i(used == 0)
			if base <= last && b+i > 0 {
				c.report("index", 0, "page %d of block %d is out of order", i, b)
			}
			last = base
		}
		c.expect("index", 0, "the number of empty pages of a block", int64(block.empty), int64(empty))
		if len(block.pages) == 0 || x.firsts[b] != block.bases[0] {
			c.report("index", 0, "block %d doesn't begin where it says", b)
		}
	}
	c.expect("tasks", 0, "the number of live tasks", int64(m.tasks.live), int64(total))
	for _, p := range m.parents.byID {
		if p.result != 0 {
			resident += int(p.length)
		}
	}
	for _, v := range m.values {
		resident += v.length
	}
	c.expect("tasks", 0, "the bytes of payloads and of parents' results in memory", int64(m.resident), int64(resident))
}

// task checks the fields of one task.
func (c *checker) task(id ID, r *record) {
	m := c.m
	queue := c.m.tasks.shape(r).queue
	switch {
	case id >= m.nextID:
		c.report("tasks", id, "its ID has not been assigned: the next one is %v", m.nextID)
	case r.state == None || r.state.Finished() || r.state >= stateCount:
		c.report("tasks", id, "it is live and %v", r.state)
	case queue == 0 || int(queue) >= len(m.queues):
		c.report("tasks", id, "its queue, %d, doesn't exist", queue)
	case m.tasks.extra(r).token > m.lastToken:
		c.report("tasks", id, "its token %d has not been assigned: the last one was %d", m.tasks.extra(r).token, m.lastToken)
	case r.state == Pending && r.order != heldOrder(id) && (r.order <= m.front || readyOrder(r.order) >= m.back):
		c.report("tasks", id, "its order %d isn't between %d and %d", r.order, m.front, m.back)
	case (r.state == Running || r.state == Pending) && r.owner == 0:
		c.report("tasks", id, "it is %v and in no list", r.state)
	}
}

// queues checks each queue's counts and history accounting.
func (c *checker) queues() {
	m := c.m
	live := make([][stateCount]int64, len(m.queues))
	bytes := make([]int64, len(m.queues))
	c.each(func(_ slot, r *record) {
		if queue := m.tasks.shape(r).queue; int(queue) < len(live) && r.state < stateCount {
			live[queue][r.state]++
			if countsForQuota(r.state) {
				bytes[queue] += int64(r.payloadLen)
			}
		}
	})
	named := int64(0)
	feeders := map[string]int{}
	for q := range m.allQueues() {
		named++
		part := "queue " + q.name
		if m.queues[q.number] != q || m.queueNames[q.name] != q {
			c.report(part, 0, "it isn't found by its name")
		}
		for _, s := range []State{Scheduled, Blocked, Pending, Running, DeadLetter} {
			c.expect(part, 0, "the number of "+s.String()+" tasks", int64(q.live[s]), live[q.number][s])
		}
		c.expect(part, 0, "the bytes of the tasks that count for the quota", int64(q.bytes), bytes[q.number])
		c.history(part, &q.history)
		if m.isQueueIdle(q) && !m.idle.has(q.number) {
			c.report(part, 0, "it is idle but not marked as evictable")
		}
		if dead := q.settings.DeadLetterQueue; dead != "" && dead != q.name {
			feeders[dead]++
		}
	}
	if !maps.Equal(feeders, m.deadLetterSources) {
		c.report("queues", 0, "the dead letter queue references are %v, not %v", feeders, m.deadLetterSources)
	}
	c.expect("queues", 0, "the number of names", int64(len(m.queueNames)), named)
	for _, n := range m.purges {
		if n == 0 || int(n) >= len(m.queues) {
			c.report("queues", 0, "a queue that doesn't exist, %d, is being purged", n)
		}
	}
}

func (c *checker) history(part string, h *history) {
	tasks := uint64(0)
	bytes := uint64(0)
	for i, b := range h.blocks {
		tasks += b.count
		bytes += b.bytes
		if b.count == 0 || b.start > b.last || (i > 0 && h.blocks[i-1].last > b.last) {
			c.report(part, 0, "block %d of the history is out of order", i)
		}
	}
	for _, e := range h.erasedRanges {
		if e.first >= e.next || e.next > h.next {
			c.report(part, 0, "a deletion refers to a sequence beyond the end of the history")
		}
	}
	c.expect(part, 0, "the number of tasks in the history", int64(h.next-h.first), int64(tasks))
	c.expect(part, 0, "the bytes of the history", int64(h.bytes), int64(bytes))
}

// names checks the reference counts of shapes, kinds and dispatch keys.
func (c *checker) names() {
	m := c.m
	kinds := make([]int64, m.kinds.held.top())
	keySets := make([]int64, m.dispatchKeys.top())
	shapes := make([]int64, m.tasks.shapes.held.top())
	extras := int64(0)
	c.each(func(_ slot, r *record) {
		extras += int64(b2i(r.extra != 0))
		shapes[r.shape]++
		shape := m.tasks.shape(r)
		if int(shape.kind) >= len(kinds) || int(shape.keys) >= len(keySets) {
			c.report("tasks", r.id, "its kind or dispatch keys are unknown")
			return
		}
		kinds[shape.kind]++
		keySets[shape.keys]++
	})
	for i, n := range kinds {
		if kind := m.kinds.held.at(uint32(i)); int64(kind.refs) < n { // events also hold references
			c.report("kinds", 0, "kind %q has %d references but %d tasks", kind.value, kind.refs, n)
		}
	}
	c.expect("tasks", 0, "the number of extras", int64(m.tasks.extras.live), extras)
	if none := m.tasks.extra(&record{}); *none != (extra{}) {
		c.report("tasks", 0, "the default extra fields are not zero: %+v", *none)
	}
	for i, n := range shapes[1:] {
		c.expect("shapes", 0, fmt.Sprintf("the number of tasks of shape %d", i+1), int64(m.tasks.shapes.held.at(uint32(i+1)).refs), n)
	}
	for i, n := range keySets[1:] {
		c.expect("flows", 0, fmt.Sprintf("the number of tasks with dispatch keys %d", i+1), int64(m.dispatchKeys.at(uint32(i+1)).refs), n)
	}
}

// requests checks the responses that are recorded for request IDs.
func (c *checker) requests() {
	l := &c.m.requests
	for i := range l.entries.len() {
		e := l.entries.at(i)
		if sequence, there := l.byID[e.id]; !there || sequence != l.first+uint64(i) {
			c.report("requests", 0, "request %q isn't found by its ID", e.id)
		}
		if i > 0 && l.entries.at(i-1).at > e.at {
			c.report("requests", 0, "request %q is older than its predecessor", e.id)
		}
		if _, err := readItems(e.items); err != nil || e.code >= codeCount {
			c.report("requests", 0, "the stored response to request %q cannot be decoded", e.id)
		}
	}
	c.expect("requests", 0, "the number of IDs", int64(len(l.byID)), int64(l.entries.len()))
	if l.entries.len() > maxRequests {
		c.report("requests", 0, "%d are kept, but the limit is %d", l.entries.len(), maxRequests)
	}
	if end := l.first + uint64(l.entries.len()); l.firstUnsaved > end {
		c.report("requests", 0, "requests below %d are marked as saved, but the next sequence is %d", l.firstUnsaved, end)
	}
}

// documents checks the indexes, order and total size of the documents.
func (c *checker) documents() {
	m := c.m
	bytes := 0
	number := 0
	for space, s := range m.documents.spaces {
		for i, d := range s.sorted {
			number++
			bytes += d.size()
			if d.Space != space || m.documents.byKey[documentKey(space, d.Name)] != d || (i > 0 && s.sorted[i-1].Name >= d.Name) {
				c.report("documents", 0, "document %q isn't found by its name", d.Name)
			}
			if d.Revision > m.lastToken {
				c.report("documents", 0, "revision %d of document %q has not been assigned", d.Revision, d.Name)
			}
		}
	}
	c.expect("documents", 0, "the number of documents", int64(len(m.documents.byKey)), int64(number))
	c.expect("documents", 0, "the bytes of documents", int64(m.documents.bytes), int64(bytes))
	checkHashes(c, "documents", &c.m.documents.hashes, maps.Values(c.m.documents.byKey))
}

// audit checks the hash chain and total size of the audit log.
func (c *checker) audit() {
	a := &c.m.audit
	bytes := 0
	for _, e := range a.entries {
		bytes += len(e.value)
	}
	c.expect("audit", 0, "the bytes of the records", int64(a.bytes), int64(bytes))
	first, before := c.m.AuditChain()
	records := c.m.Audit(0, len(a.entries))
	if err := VerifyAudit(before, records); err != nil {
		c.report("audit", 0, "%v", err)
	}
	if len(records) > 0 && records[0].Sequence != first {
		c.report("audit", 0, "the first record is %d, not %d", records[0].Sequence, first)
	}
	for i := range a.kept {
		if e := &a.kept[i]; e.sequence >= first || sha256.Sum256(e.value[:e.hashedLen]) != e.hash {
			c.report("audit", 0, "record %d of the reserve was modified, or does not precede record %d", e.sequence, first)
		}
	}
	if a.savedBelow > a.nextSequence() {
		c.report("audit", 0, "the records below %d are marked as saved, but the next sequence is %d", a.savedBelow, a.nextSequence())
	}
}

// producers checks each producer's recorded responses and expiry alarm.
func (c *checker) producers() {
	m := c.m
	alarms := firstAlarms(m, alarmProducer, func(a *alarm) uint64 { return a.id })
	for id, p := range m.producers {
		bytes := 0
		for sequence, responses := range p.responses {
			if sequence < p.floor {
				c.report("producers", 0, "producer %d has a response for sequence %d, below its lowest sequence %d", id, sequence, p.floor)
			}
			parts := map[uint32]bool{}
			for _, a := range responses {
				bytes += len(a.items)
				if _, err := readItems(a.items); err != nil || parts[a.part] {
					c.report("producers", 0, "producer %d has a corrupt or duplicate response for part %d of sequence %d",
						id, a.part, sequence)
				}
				parts[a.part] = true
			}
		}
		c.expect("producers", 0, "the size of a producer's responses", int64(p.bytes), int64(bytes))
		if q, at := m.producerOwners[p.owner], p.ofOwner.place-1; q == nil || at < 0 || at >= len(q.heap) || q.heap[at] != &p.ofOwner {
			c.report("producers", 0, "producer %d is not listed for its owner", id)
		}
		if p.id != id || id > m.lastProducer {
			c.report("producers", 0, "producer %d isn't found, or wasn't opened yet", id)
		}
		if len(p.responses) > maxResponses || (bytes > maxResponseBytes && len(p.responses) > 1) {
			c.report("producers", 0, "producer %d has %d responses of %d bytes, which exceeds the limit", id, len(p.responses), bytes)
		}
		if at, there := alarms[id]; !there || at > after(p.lastUsed, ProducerTTL) {
			c.report("producers", 0, "producer %d has no expiry alarm", id)
		}
	}
}

// firstAlarms returns the time of each record's earliest alarm of the given kind. The callback
// returns the key of the record that an alarm belongs to.
func firstAlarms[K comparable](m *Machine, kind alarmKind, about func(*alarm) K) map[K]Time {
	first := map[K]Time{}
	for i := range m.alarms {
		a := &m.alarms[i]
		if a.kind != kind {
			continue
		}
		if at, there := first[about(a)]; !there || a.at < at {
			first[about(a)] = a.at
		}
	}
	return first
}

// summaryIndex checks each task's mark and label bits, and recounts the cohorts.
func (c *checker) summaryIndex() {
	x := &c.m.summaryIndex
	counted := make([]cohort, x.cohorts.top())
	c.each(func(s slot, r *record) {
		if int(s>>summaryBits) >= len(x.marks) {
			c.report("census", r.id, "it is missing from the index")
			return
		}
		n := x.at(s) >> markStates
		state := State(x.at(s) & (1<<markStates - 1))
		if int(n) >= x.cohorts.top() || x.cohorts.at(uint32(n)).cohortKey != c.m.cohortOf(r) || state != r.state {
			c.report("census", r.id, "it is counted in the wrong cohort")
			return
		}
		counted[n].live[state]++
		var marked labelBits
		if chunk := x.labels[s>>summaryBits]; chunk != nil {
			marked = chunk[s&(summaryChunk-1)]
		}
		if marked != c.m.labelBitsOf(r) {
			c.report("census", r.id, "its indexed labels are wrong")
		}
	})
	for n := range counted {
		if of := x.cohorts.at(uint32(n)); of.live != counted[n].live {
			c.report("census", 0, "queue %d and kind %d have counts %v, but a recount gives %v",
				of.queue, of.kind, of.live, counted[n].live)
		}
	}
	c.expect("census", 0, "the number of cohorts", int64(x.cohorts.live()), int64(len(x.byKey)))
}
