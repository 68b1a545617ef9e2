package task

import (
	"fmt"
	"maps"

	"github.com/rowlock/rowlock/task/internal/container"
)

// The machine maintains much of its data incrementally: counts, indexes, heaps and cached hashes.
// Check recomputes that data from the records and reports each difference as a Problem.
//
// A check is a method of checker, and the row of each kind of record in recordKinds lists the checks
// for that kind. This file checks the tasks, the queues and the smaller tables. check_ready.go
// checks the order of dispatch, check_links.go the references between records, and check_hash.go the
// cached hashes. A subject with its own type has its checks in a file such as batch_check.go.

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
		text := fmt.Sprintf(format, args...)
		c.found = append(c.found, Problem{Part: part, ID: id, Text: text})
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
	c.m.index.After(0, func(s slot) bool {
		fn(s, c.m.tasks.At(s))
		return true
	})
}

// tasks checks the task index and each task's own fields. The index maps an ID to a slot, which is
// the position of the task's record in memory.
func (c *checker) tasks() {
	m := c.m
	if err := m.index.Check(); err != nil {
		c.report("index", 0, "%v", err)
	}

	var tasks, resident int
	m.index.Between(0 /* above */, 0 /* below */, false /* backwards */, func(id ID, slot slot) bool {
		tasks++
		if slot >= m.tasks.Top() || m.tasks.At(slot).id != id {
			c.report("index", id, "it leads to another task's record")
			return true
		}

		rec := m.tasks.At(slot)
		if rec.payload != 0 {
			resident += int(rec.payloadLen)
		}
		c.task(id, rec)
		return true
	})
	c.expect("tasks", 0, "the number of live tasks", int64(m.tasks.Live()), int64(tasks))

	for _, parent := range m.parents.byID {
		if parent.result != 0 {
			resident += int(parent.length)
		}
	}
	resident += m.journals.cachedBytes()
	c.expect("tasks", 0, "the bytes of payloads and of parents' results in memory",
		int64(m.resident), int64(resident))
}

// task checks the fields of one task, and reports only the first that is wrong.
func (c *checker) task(id ID, rec *record) {
	m := c.m
	queue := m.tasks.shape(rec).queue
	// A pending task is linked into a list of tasks that are ready for dispatch, and a running task
	// into the leases of its worker's session. rec.owner identifies that list.
	belongsInList := rec.state == Running || rec.state == Pending

	switch {
	case id >= m.nextID:
		c.report("tasks", id, "its ID has not been assigned: the next one is %v", m.nextID)
	case rec.state == None || rec.state.Finished() || rec.state >= stateCount:
		c.report("tasks", id, "it is live and %v", rec.state)
	case queue == 0 || int(queue) >= len(m.queues):
		c.report("tasks", id, "its queue, %d, doesn't exist", queue)
	case m.tasks.extra(rec).token > m.lastToken:
		c.report("tasks", id, "its token %d has not been assigned: the last one was %d",
			m.tasks.extra(rec).token, m.lastToken)
	case rec.state == Pending && !c.isAssignedOrder(id, rec.order):
		c.report("tasks", id, "its order %d isn't between %d and %d", rec.order, m.front, m.back)
	case belongsInList && rec.owner == 0:
		c.report("tasks", id, "it is %v and in no list", rec.state)
	}
}

// isAssignedOrder reports whether the machine can have given an order to the pending task id.
func (c *checker) isAssignedOrder(id ID, order int64) bool {
	if order == heldOrder(id) {
		return true
	}
	return order > c.m.front && readyOrder(order) < c.m.back
}

// queueRecount has the recounted totals of a queue's live tasks.
type queueRecount struct {
	live  [stateCount]int64
	bytes int64 // of the payloads that count toward MaxBytes
}

// queues checks each queue, and the tables that refer to queues.
func (c *checker) queues() {
	m := c.m
	recounts := make([]queueRecount, len(m.queues))
	c.each(func(_ slot, rec *record) {
		number := m.tasks.shape(rec).queue
		if int(number) >= len(recounts) || rec.state >= stateCount {
			return // reported by tasks
		}
		recounts[number].live[rec.state]++
		if countsForQuota(rec.state) {
			recounts[number].bytes += int64(rec.payloadLen)
		}
	})

	named := int64(0)
	sources := map[string]int{} // by the name of their dead letter queue
	for queue := range m.allQueues() {
		named++
		c.queue(queue, &recounts[queue.number])
		if target := queue.settings.DeadLetterQueue; target != "" && target != queue.name {
			sources[target]++
		}
	}
	if !maps.Equal(sources, m.deadLetterSources) {
		c.report("queues", 0, "the dead letter queue references are %v, not %v",
			sources, m.deadLetterSources)
	}
	c.expect("queues", 0, "the number of names", int64(len(m.queueNames)), named)

	for _, number := range m.purges {
		if number == 0 || int(number) >= len(m.queues) {
			c.report("queues", 0, "a queue that doesn't exist, %d, is being purged", number)
		}
	}
}

// queue checks one queue's counts and history accounting.
func (c *checker) queue(queue *queue, recount *queueRecount) {
	m := c.m
	part := "queue " + queue.name
	if m.queues[queue.number] != queue || m.queueNames[queue.name] != queue {
		c.report(part, 0, "it isn't found by its name")
	}

	for _, state := range []State{Scheduled, Blocked, Pending, Running, DeadLetter} {
		c.expect(part, 0, "the number of "+state.String()+" tasks",
			int64(queue.live[state]), recount.live[state])
	}
	c.expect(part, 0, "the bytes of the tasks that count for the quota",
		int64(queue.bytes), recount.bytes)
	c.history(part, &queue.history)

	if m.isQueueIdle(queue) && !m.idle.has(queue.number) {
		c.report(part, 0, "it is idle but not marked as evictable")
	}
}

// history checks the blocks that account for a queue's finished tasks.
func (c *checker) history(part string, history *history) {
	var tasks, bytes uint64
	for i, block := range history.blocks {
		tasks += block.count
		bytes += block.bytes
		endsBeforePrevious := i > 0 && history.blocks[i-1].last > block.last
		if block.count == 0 || block.start > block.last || endsBeforePrevious {
			c.report(part, 0, "block %d of the history is out of order", i)
		}
	}
	for _, erased := range history.erasedRanges {
		if erased.first >= erased.next || erased.next > history.next {
			c.report(part, 0, "a deletion refers to a sequence beyond the end of the history")
		}
	}

	c.expect(part, 0, "the number of tasks in the history",
		int64(history.next-history.first), int64(tasks))
	c.expect(part, 0, "the bytes of the history", int64(history.bytes), int64(bytes))
}

// names checks the reference counts of shapes, kinds and dispatch keys, each of which is stored
// once for all tasks that use it. A shape is a combination of fields that many tasks have in
// common, such as the queue and the priority. names also counts the extras, which hold the fields
// that a task needs only once it is leased, has a deadline or is a dead letter.
func (c *checker) names() {
	m := c.m
	byKind := make([]int64, m.kinds.Top())
	byKeys := make([]int64, m.dispatchKeys.Top())
	byShape := make([]int64, m.tasks.shapes.Top())
	extras := int64(0)
	c.each(func(_ slot, rec *record) {
		extras += int64(b2i(rec.extra != 0))
		byShape[rec.shape]++
		shape := m.tasks.shape(rec)
		if int(shape.kind) >= len(byKind) || int(shape.keys) >= len(byKeys) {
			c.report("tasks", rec.id, "its kind or dispatch keys are unknown")
			return
		}
		byKind[shape.kind]++
		byKeys[shape.keys]++
	})

	// A kind may have more references than tasks, because events also hold references.
	for number, tasks := range byKind {
		if refs := m.kinds.Refs(uint32(number)); int64(refs) < tasks {
			c.report("kinds", 0, "kind %q has %d references but %d tasks",
				*m.kinds.At(uint32(number)), refs, tasks)
		}
	}

	c.expect("tasks", 0, "the number of extras", int64(m.tasks.extras.Live()), extras)
	if none := m.tasks.extra(&record{}); *none != (extra{}) {
		c.report("tasks", 0, "the default extra fields are not zero: %+v", *none)
	}

	// Number 0 is reserved in both tables.
	for number := 1; number < len(byShape); number++ {
		what := fmt.Sprintf("the number of tasks of shape %d", number)
		refs := m.tasks.shapes.Refs(uint32(number))
		c.expect("shapes", 0, what, int64(refs), byShape[number])
	}
	for number := 1; number < len(byKeys); number++ {
		what := fmt.Sprintf("the number of tasks with dispatch keys %d", number)
		refs := m.dispatchKeys.At(uint32(number)).refs
		c.expect("flows", 0, what, int64(refs), byKeys[number])
	}
}

// requests checks the responses that are recorded for request IDs.
func (c *checker) requests() {
	requests := &c.m.requests
	count := requests.entries.Len()
	for i := range count {
		entry := requests.entries.At(i)
		if sequence, ok := requests.byID[entry.id]; !ok || sequence != requests.first+uint64(i) {
			c.report("requests", 0, "request %q isn't found by its ID", entry.id)
		}
		if i > 0 && requests.entries.At(i-1).at > entry.at {
			c.report("requests", 0, "request %q is older than its predecessor", entry.id)
		}
		if _, err := readItems(entry.items); err != nil || entry.code >= codeCount {
			c.report("requests", 0, "the stored response to request %q cannot be decoded", entry.id)
		}
	}

	c.expect("requests", 0, "the number of IDs", int64(len(requests.byID)), int64(count))
	if count > maxRequests {
		c.report("requests", 0, "%d are kept, but the limit is %d", count, maxRequests)
	}
	if next := requests.first + uint64(count); requests.firstUnsaved > next {
		c.report("requests", 0,
			"requests below %d are marked as saved, but the next sequence is %d",
			requests.firstUnsaved, next)
	}
}

// producers checks each producer's recorded responses and expiry alarm. A producer is a client
// whose requests are applied at most once, so the machine keeps the responses that it may ask for
// again.
func (c *checker) producers() {
	m := c.m
	alarms := firstAlarms(m, alarmProducer, func(a *alarm) uint64 { return a.id })
	for id, producer := range m.producers {
		bytes := c.producerResponses(id, producer)
		c.expect("producers", 0, "the size of a producer's responses",
			int64(producer.bytes), int64(bytes))

		if !c.isListedForOwner(producer) {
			c.report("producers", 0, "producer %d is not listed for its owner", id)
		}
		if producer.id != id || id > m.lastProducer {
			c.report("producers", 0, "producer %d isn't found, or wasn't opened yet", id)
		}

		count := len(producer.responses)
		tooLarge := bytes > maxResponseBytes && count > 1
		if count > maxResponses || tooLarge {
			c.report("producers", 0,
				"producer %d has %d responses of %d bytes, which exceeds the limit",
				id, count, bytes)
		}
		if at, armed := alarms[id]; !armed || at > after(producer.lastUsed, ProducerTTL) {
			c.report("producers", 0, "producer %d has no expiry alarm", id)
		}
	}
}

// producerResponses checks the recorded responses of a producer, and returns their total size.
func (c *checker) producerResponses(id uint64, producer *producer) (bytes int) {
	for sequence, responses := range producer.responses {
		if sequence < producer.floor {
			c.report("producers", 0,
				"producer %d has a response for sequence %d, below its lowest sequence %d",
				id, sequence, producer.floor)
		}

		seenParts := map[uint32]bool{}
		for _, response := range responses {
			bytes += len(response.items)
			if _, err := readItems(response.items); err != nil || seenParts[response.part] {
				c.report("producers", 0,
					"producer %d has a corrupt or duplicate response for part %d of sequence %d",
					id, response.part, sequence)
			}
			seenParts[response.part] = true
		}
	}
	return bytes
}

// isListedForOwner reports whether a producer is at its recorded position among the producers of
// its owner.
func (c *checker) isListedForOwner(producer *producer) bool {
	owned := c.m.producerOwners[producer.owner]
	index := producer.ofOwner.place - 1
	if owned == nil || index < 0 || index >= len(owned.heap) {
		return false
	}
	return owned.heap[index] == &producer.ofOwner
}

// firstAlarms returns the time of each record's earliest alarm of the given kind. keyOf returns the
// key of the record that an alarm belongs to.
func firstAlarms[K comparable](m *Machine, kind alarmKind, keyOf func(*alarm) K) map[K]Time {
	earliest := map[K]Time{}
	for i := range m.alarms {
		alarm := &m.alarms[i]
		if alarm.kind != kind {
			continue
		}
		key := keyOf(alarm)
		if at, seen := earliest[key]; !seen || alarm.at < at {
			earliest[key] = alarm.at
		}
	}
	return earliest
}

// summaryIndex checks the index that counts live tasks (summary_index.go). A cohort is a group of
// tasks with the same queue, kind, priority and similar attributes. For each task, the index has a
// mark, which holds the task's cohort and state, and bits that summarize the task's labels.
func (c *checker) summaryIndex() {
	m := c.m
	index := &m.summaryIndex
	counted := make([]cohort, index.cohorts.Top())
	c.each(func(slot slot, rec *record) {
		if chunk := int(slot >> summaryBits); chunk >= len(index.marks) || index.marks[chunk] == nil {
			c.report("census", rec.id, "it is missing from the index")
			return
		}
		mark := index.at(slot)
		number := mark.cohortNumber()
		inOwnCohort := int(number) < index.cohorts.Top() &&
			index.cohorts.At(number).cohortKey == m.cohortOf(rec)
		if !inOwnCohort || mark.state() != rec.state {
			c.report("census", rec.id, "it is counted in the wrong cohort")
			return
		}
		counted[number].live[rec.state]++

		var indexedLabels labelBits
		if chunk := index.labels[slot>>summaryBits]; chunk != nil {
			indexedLabels = chunk[slot&(summaryChunk-1)]
		}
		if indexedLabels != m.labelBitsOf(rec) {
			c.report("census", rec.id, "its indexed labels are wrong")
		}
	})

	for number := range counted {
		if cohort := index.cohorts.At(uint32(number)); cohort.live != counted[number].live {
			c.report("census", 0, "queue %d and kind %d have counts %v, but a recount gives %v",
				cohort.queue, cohort.kind, cohort.live, counted[number].live)
		}
	}
	c.expect("census", 0, "the number of cohorts",
		int64(index.cohorts.Live()), int64(len(index.byKey)))
}

// counts compares the maintained counts of live tasks with a recount.
func (c *checker) counts(part string, id ID, kept, counted Counts) {
	c.expect(part, id, "the number of waiting tasks", int64(kept.Waiting), int64(counted.Waiting))
	c.expect(part, id, "the number of running tasks", int64(kept.Running), int64(counted.Running))
	c.expect(part, id, "the number of dead letters",
		int64(kept.DeadLetter), int64(counted.DeadLetter))
}

// producerEviction checks the producers' eviction queue against the records.
func (c *checker) producerEviction() {
	producers := map[uint64]evictable{}
	for id, producer := range c.m.producers {
		producers[id] = evictable{since: producer.lastUsed, size: producer.size()}
	}
	c.evictionQueue("producers", &c.m.producersByUse, producers)
}

// evictionQueue checks that queue has exactly the entries in want, and that its heap is ordered.
func (c *checker) evictionQueue(part string, queue *evictionQueue, want map[uint64]evictable) {
	bytes := 0
	for i, entry := range queue.heap {
		bytes += entry.size
		wanted := want[entry.id]
		outdated := entry.since != wanted.since || entry.size != wanted.size
		parent := queue.heap[(i-1)/container.Arity] // the root is its own parent
		misplaced := entry.place != i+1 || (byAge{}).Less(entry, parent)
		if outdated || misplaced {
			c.report(part, 0, "record %d has a wrong entry in the eviction queue", entry.id)
		}
	}

	c.expect(part, 0, "the number of evictable records", int64(len(queue.heap)), int64(len(want)))
	c.expect(part, 0, "the size of evictable records", int64(queue.bytes), int64(bytes))
}
