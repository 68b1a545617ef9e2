package task

import (
	"encoding/binary"
	"slices"
	"strings"
)

// parent is a task that live tasks depend on. Its outcome is kept for those tasks independently of
// history retention.
//
// Invariant: children counts the live tasks that have an edge to the parent, and the parent exists
// exactly while that count is positive. The outcome of an ended parent is stored in the state file,
// and the count is derived from the tasks. Results in memory count as cached payloads, and are
// limited by maxCachedResults.
type parent struct {
	children uint32
	ended    bool
	state    State // None if it was deleted
	omitted  bool
	ref      string // its name in its workflow
	result   ref    // 0 if the result is empty or only on disk
	length   uint32
	hash     uint64
}

// parents holds the parents of all live tasks.
type parents struct {
	byID map[ID]*parent
	sum  uint64 // sum of the hashes of the ended parents

	edges  int // sum of the parents' child counts
	cached int // bytes of results in memory
}

func newParents() parents { return parents{byID: map[ID]*parent{}} }

// addParentRefs registers a task that has entered memory with its parents.
func (m *Machine) addParentRefs(r *record, edges []Edge) {
	if len(edges) == 0 {
		return
	}
	r.flags |= flagParents
	m.parents.edges += len(edges)
	for _, e := range edges {
		p := m.parents.byID[e.Parent]
		if p == nil {
			p = &parent{}
			m.parents.byID[e.Parent] = p
		}
		p.children++
	}
}

// addNewParentRefs is addParentRefs for a new task. It also stores the outcomes that t carries for
// parents that have left memory.
func (m *Machine) addNewParentRefs(r *record, t *NewTask, edges []Edge) {
	m.addParentRefs(r, edges)
	for _, e := range edges {
		if m.index.get(e.Parent) == 0 && !m.parents.byID[e.Parent].ended {
			o := t.parentOutcome(e.Parent)
			m.keepOutcome(e.Parent, o.State, o.Ref, o.Result)
			m.parents.byID[e.Parent].omitted = o.Omitted
			m.rehashParent(e.Parent, m.parents.byID[e.Parent])
		}
	}
}

// releaseParentRefs unregisters a task that is leaving memory, and drops the parents that have no
// other children.
func (m *Machine) releaseParentRefs(r *record) {
	for _, e := range m.coldOf(r).parents {
		p := m.parents.byID[e.Parent]
		m.parents.edges--
		p.children--
		if p.children > 0 {
			continue
		}
		if p.ended {
			m.parents.sum -= p.hash
			m.dirty.markID(KindParent, uint64(e.Parent))
		}
		m.releaseResult(p)
		delete(m.parents.byID, e.Parent)
	}
}

// retainOutcome stores the outcome of a task that is leaving memory, if live tasks depend on it.
func (m *Machine) retainOutcome(r *record, to State, result []byte) {
	if len(m.parents.byID) == 0 || m.parents.byID[r.id] == nil {
		return
	}
	if to == None && r.state == DeadLetter { // a deleted dead letter still counts as a dead letter
		to = DeadLetter
	}
	_, ref := m.membership(r)
	m.keepOutcome(r.id, to, ref, result)
}

func (m *Machine) keepOutcome(id ID, state State, name string, result []byte) {
	p := m.parents.byID[id]
	p.ended = true
	p.state = state
	p.ref = strings.Clone(name)
	if n := len(result); n > 0 && n <= maxPayload {
		p.result = m.arena.put(result)
		p.length = uint32(n)
		m.resident += n
		m.parents.cached += n
	}
	m.rehashParent(id, p)
	if !m.loading {
		m.dirty.markID(KindParent, uint64(id))
		m.dirty.bytes += recordOverhead + len(result)
	}
}

func (m *Machine) rehashParent(id ID, p *parent) {
	m.parents.sum -= p.hash
	o := m.outcomeOf(id, p)
	m.scratch = o.append(m.scratch[:0])
	p.hash = hashOf(uint64(id), m.scratch)
	m.parents.sum += p.hash
}

// outcomeOf returns the outcome of an ended parent. The result aliases the arena.
func (m *Machine) outcomeOf(id ID, p *parent) ParentOutcome {
	o := ParentOutcome{ID: id, Ref: p.ref, State: p.state, Omitted: p.omitted}
	if p.result != 0 {
		o.Result = m.arena.get(p.result, int(p.length))
	}
	return o
}

// Parents returns the final or current states of a live task's parents, in the order of its
// dependencies. It includes up to 256 KiB of results in total.
func (m *Machine) Parents(id ID) []ParentOutcome {
	s := m.index.get(id)
	if s == 0 {
		return nil
	}
	return m.outcomes(m.tasks.at(s), map[ID][]byte{})
}

// outcomes implements Parents. Calls that pass the same map as copies share one copy of each result.
func (m *Machine) outcomes(r *record, copies map[ID][]byte) []ParentOutcome {
	if r.flags&flagParents == 0 {
		return nil
	}
	edges := m.coldOf(r).parents
	out := make([]ParentOutcome, len(edges))
	remaining := maxParentResults
	for i, e := range edges {
		if s := m.index.get(e.Parent); s != 0 {
			live := m.tasks.at(s)
			_, name := m.membership(live)
			out[i] = ParentOutcome{ID: e.Parent, Ref: strings.Clone(name), State: live.state}
			continue
		}
		p := m.parents.byID[e.Parent]
		o := m.outcomeOf(e.Parent, p)
		if p.resultOnDisk() {
			o.ResultOnDisk = int(p.length) <= remaining
			if o.ResultOnDisk {
				remaining -= int(p.length)
			} else {
				o.Omitted = true
			}
		}
		if len(o.Result) > remaining {
			o.Result = nil
			o.Omitted = true
		}
		if n := len(o.Result); n > 0 {
			remaining -= n
			if copies[o.ID] == nil {
				copies[o.ID] = slices.Clone(o.Result)
			}
			o.Result = copies[o.ID]
		}
		out[i] = o
	}
	return out
}

// appendParent encodes a parent's outcome for the state file. It returns nil if no outcome is stored.
func (m *Machine) appendParent(b []byte, id ID) []byte {
	p := m.parents.byID[id]
	if p == nil || !p.ended {
		return nil
	}
	o := m.outcomeOf(id, p)
	b = append(b, recordVersion)
	return o.append(b)
}

// readParent loads a parent's outcome from the state file.
func (m *Machine) readParent(id ID, b []byte) error {
	r := reader{b: b}
	version := r.byte()
	var o ParentOutcome
	o.read(&r)
	if r.done() != nil || version != recordVersion || o.ID != id || len(o.Result) > maxPayload ||
		(o.State != None && o.State != DeadLetter && !o.State.Finished()) {
		return errCorrupt
	}
	p := &parent{omitted: o.Omitted}
	m.parents.byID[id] = p
	m.keepOutcome(id, o.State, o.Ref, o.Result)
	return nil
}

// checkParents reports whether every loaded parent has a child, and is either live or has a stored
// outcome.
func (m *Machine) checkParents() bool {
	for id, p := range m.parents.byID {
		if p.children == 0 || p.ended == (m.index.get(id) != 0) {
			return false
		}
	}
	return true
}

// maxCachedResults is how many bytes of parents' results stay in memory after they are written to
// the state file. Completions can't be refused, so without this bound a backlog of workflows would
// grow by up to 1 MiB per completed task.
const maxCachedResults = 4 << 20

// resultOnDisk reports whether only the state file has the result.
func (p *parent) resultOnDisk() bool { return p.result == 0 && p.length > 0 }

// releaseResult frees the in-memory copy of a result, if there is one.
func (m *Machine) releaseResult(p *parent) {
	if p.result == 0 {
		return
	}
	m.resident -= int(p.length)
	m.parents.cached -= int(p.length)
	m.arena.release(p.result)
	p.result = 0
}

// evictResult frees a result that the state file has, if too many result bytes are cached.
//
// Invariant: the record of an evicted result is never encoded again, because an outcome does not
// change until it is deleted.
func (m *Machine) evictResult(key []byte) {
	if m.parents.cached <= maxCachedResults {
		return
	}
	id := binary.BigEndian.Uint64(key)
	if _, changed := m.dirty.records.has[recordKey{kind: KindParent, id: id}]; changed {
		return
	}
	if p := m.parents.byID[ID(id)]; p != nil {
		m.releaseResult(p)
	}
}

// evictResults calls evictResult for the parents in a committed checkpoint, newest first, because
// their children are leased last.
func (m *Machine) evictResults(committed []Record) {
	for i := len(committed) - 1; i >= 0 && m.parents.cached > maxCachedResults; i-- {
		if r := &committed[i]; r.Kind == KindParent && r.Value != nil {
			m.evictResult(r.Key)
		}
	}
}

// ReadParentResult returns the result in a record of KindParent. The result aliases the record.
func ReadParentResult(record []byte) ([]byte, error) {
	r := reader{b: record}
	version := r.byte()
	var o ParentOutcome
	o.read(&r)
	if r.done() != nil || version != recordVersion {
		return nil, errCorrupt
	}
	return o.Result, nil
}
