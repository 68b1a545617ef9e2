package task

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/task/internal/memory"
	"github.com/rowlock/rowlock/task/internal/statehash"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// A task that depends on other tasks (dependency.go) receives their outcomes and results with its
// lease. By then, those parents have usually left memory, and the retention of their queues may
// have dropped them from the history. This file therefore keeps the outcome of each parent for as
// long as it has a live child:
//
//  1. addParentRefs counts a child that enters memory.
//  2. retainOutcome stores the outcome of a parent that leaves memory, as a record of KindParent.
//  3. Once the state file has that record, evictResults may free the result's copy in memory.
//  4. releaseParentRefs drops the parent when its last child leaves memory.

const (
	// MaxParentResults limits the total bytes of parent results that a leased task receives.
	MaxParentResults = 256 << 10

	// maxCachedResults is how many bytes of parents' results stay in memory after they are written
	// to the state file. Completions can't be refused, so without this bound a backlog of workflows
	// would grow by up to 1 MiB per completed task.
	maxCachedResults = 4 << 20
)

// parent is a task that live tasks depend on.
//
// Invariant: children counts the live tasks that have an edge to the parent, and the parent exists
// exactly while that count is positive. The outcome of an ended parent is stored in the state file,
// and the count is derived from the tasks. Results in memory count as cached payloads, and are
// limited by maxCachedResults.
type parent struct {
	children uint32
	ended    bool // the task has left memory, and the following fields have its outcome

	state    State      // None if it was deleted
	omitted  bool       // the command that supplied the outcome left out the result for its size
	ref      string     // its name in its workflow
	result   memory.Ref // its place in Machine.arena; 0 if the result is empty or only on disk
	length   uint32     // the size of the result, even if it is only on disk
	typesLen uint32     // the size of the types at the end of the result
	hash     uint64     // its part of parents.sum
}

// resultOnDisk reports whether only the state file has the result.
func (p *parent) resultOnDisk() bool { return p.result == 0 && p.length > 0 }

// parents holds the parents of all live tasks.
type parents struct {
	byID map[ID]*parent
	sum  uint64 // sum of the hashes of the ended parents, which is part of the state hash

	edges  int // sum of the parents' child counts
	cached int // bytes of results in memory
}

func newParents() parents { return parents{byID: map[ID]*parent{}} }

// addParentRefs registers a task that has entered memory with its parents.
func (m *Machine) addParentRefs(rec *record, edges []Edge) {
	if len(edges) == 0 {
		return
	}

	rec.flags |= flagParents
	m.parents.edges += len(edges)
	for _, edge := range edges {
		kept := m.parents.byID[edge.Parent]
		if kept == nil {
			kept = &parent{}
			m.parents.byID[edge.Parent] = kept
		}
		kept.children++
	}
}

// addNewParentRefs is addParentRefs for a new task. It also stores the outcomes that the task
// carries for parents that have left memory.
func (m *Machine) addNewParentRefs(rec *record, task *NewTask, edges []Edge) {
	m.addParentRefs(rec, edges)
	for _, edge := range edges {
		if m.index.Get(edge.Parent) != 0 {
			continue // it is live
		}
		parent := m.parents.byID[edge.Parent]
		outcome, isInput := task.Inputs.outcomeOf(edge.Parent)
		lacksResult := parent.omitted && parent.length == 0 // the command of another child had no room for it
		restoresResult := isInput && lacksResult && !outcome.Omitted
		if parent.ended && !restoresResult {
			continue // the outcome is already stored
		}

		if !isInput {
			outcome = task.parentOutcome(edge.Parent)
		}
		m.keepOutcome(outcome)
		parent.omitted = outcome.Omitted
		m.rehashParent(edge.Parent, parent)
	}
}

// releaseParentRefs unregisters a task that is leaving memory, and drops the parents that have no
// other children.
func (m *Machine) releaseParentRefs(rec *record) {
	for _, edge := range m.coldOf(rec).parents {
		parent := m.parents.byID[edge.Parent]
		m.parents.edges--
		parent.children--
		if parent.children > 0 {
			continue
		}

		if parent.ended {
			m.parents.sum -= parent.hash
			m.dirty.markID(KindParent, uint64(edge.Parent))
		}
		m.releaseResult(parent)
		delete(m.parents.byID, edge.Parent)
	}
}

// retainOutcome stores the outcome of a task that is leaving memory, if live tasks depend on it.
func (m *Machine) retainOutcome(rec *record, to State, result []byte) {
	if len(m.parents.byID) == 0 || m.parents.byID[rec.id] == nil {
		return
	}

	// A deleted dead letter still counts as a dead letter.
	if to == None && rec.state == DeadLetter {
		to = DeadLetter
	}
	_, name := m.membership(rec)
	m.keepOutcome(ParentOutcome{
		ID:       rec.id,
		Ref:      name,
		State:    to,
		Result:   result,
		TypesLen: m.coldOf(rec).resultTypesLen,
	})
}

// keepOutcome stores a copy of the outcome of a registered parent, apart from Omitted.
func (m *Machine) keepOutcome(outcome ParentOutcome) {
	id := outcome.ID
	result := outcome.Result
	parent := m.parents.byID[id]
	parent.ended = true
	parent.state = outcome.State
	parent.ref = strings.Clone(outcome.Ref)
	if size := len(result); size > 0 && size <= maxPayload {
		parent.result = m.arena.Put(result)
		parent.length = uint32(size)
		parent.typesLen = m.storableTypes(result, outcome.TypesLen)
		m.resident += size
		m.parents.cached += size
	}
	m.rehashParent(id, parent)

	if !m.loading {
		m.dirty.markID(KindParent, uint64(id))
		m.dirty.bytes += recordOverhead + len(result)
	}
}

// rehashParent updates an ended parent's part of the state hash. Its result must be in memory.
func (m *Machine) rehashParent(id ID, parent *parent) {
	m.parents.sum -= parent.hash
	outcome := m.outcomeOf(id, parent)
	m.scratch = outcome.append(m.scratch[:0])
	m.scratch = outcome.appendTags(m.scratch)
	parent.hash = statehash.Of(uint64(id), m.scratch)
	m.parents.sum += parent.hash
}

// outcomeOf returns the outcome of an ended parent. The result aliases the arena, and is nil if it
// is only on disk.
func (m *Machine) outcomeOf(id ID, parent *parent) ParentOutcome {
	outcome := ParentOutcome{
		ID:       id,
		Ref:      parent.ref,
		State:    parent.state,
		TypesLen: parent.typesLen,
		Omitted:  parent.omitted,
	}
	if parent.result != 0 {
		outcome.Result = m.arena.Get(parent.result, int(parent.length))
	}
	return outcome
}

// outcomes implements Parents. copies holds the results that have been copied so far, by parent.
// Calls that pass the same map therefore copy each result only once.
func (m *Machine) outcomes(rec *record, copies map[ID][]byte) []ParentOutcome {
	if rec.flags&flagParents == 0 {
		return nil
	}

	edges := m.coldOf(rec).parents
	outcomes := make([]ParentOutcome, len(edges))
	bytesLeft := MaxParentResults
	for i, edge := range edges {
		if slot := m.index.Get(edge.Parent); slot != 0 {
			live := m.tasks.At(slot)
			_, name := m.membership(live)
			outcomes[i] = ParentOutcome{
				ID:    edge.Parent,
				Ref:   strings.Clone(name),
				State: live.state,
			}
			continue
		}

		outcome, size := m.copyParentOutcome(edge.Parent, bytesLeft, copies)
		outcomes[i] = outcome
		bytesLeft -= size
	}
	return outcomes
}

// copyParentOutcome returns the outcome of an ended parent, and the size of the result that it
// includes. A result of more than limit bytes is omitted. A result on disk counts like one in
// memory, because the caller will read it.
func (m *Machine) copyParentOutcome(id ID, limit int, copies map[ID][]byte) (ParentOutcome, int) {
	parent := m.parents.byID[id]
	outcome := m.outcomeOf(id, parent)
	size := int(parent.length)

	switch {
	case size > limit:
		outcome.Omit()
		return outcome, 0
	case parent.resultOnDisk():
		outcome.ResultOnDisk = true
	case size > 0:
		if copies[id] == nil {
			copies[id] = slices.Clone(outcome.Result)
		}
		outcome.Result = copies[id]
	}
	return outcome, size
}

// releaseResult frees the in-memory copy of a result, if there is one.
func (m *Machine) releaseResult(parent *parent) {
	if parent.result == 0 {
		return
	}
	m.resident -= int(parent.length)
	m.parents.cached -= int(parent.length)
	m.arena.Release(parent.result)
	parent.result = 0
}

// evictResults calls evictResult for the parents in a committed checkpoint, which is a write of
// recent changes to the state file. It starts with the newest parents, because their children are
// leased last.
func (m *Machine) evictResults(committed []Record) {
	for i := len(committed) - 1; i >= 0 && m.parents.cached > maxCachedResults; i-- {
		if saved := &committed[i]; saved.Kind == KindParent && saved.Value != nil {
			m.evictResult(saved.Key)
		}
	}
}

// evictResult frees a result that the state file has under key, if too many result bytes are
// cached.
//
// Invariant: the record of an evicted result is never encoded again, because an outcome does not
// change until it is deleted.
func (m *Machine) evictResult(key []byte) {
	if m.parents.cached <= maxCachedResults {
		return
	}

	id := binary.BigEndian.Uint64(key)
	if _, changed := m.dirty.records.has[recordKey{kind: KindParent, id: id}]; changed {
		return // the next checkpoint will encode it
	}
	if parent := m.parents.byID[ID(id)]; parent != nil {
		m.releaseResult(parent)
	}
}

// appendParent encodes a parent's outcome for the state file. It returns nil if no outcome is
// stored.
func (m *Machine) appendParent(b []byte, id ID) []byte {
	parent := m.parents.byID[id]
	if parent == nil || !parent.ended {
		return nil
	}
	outcome := m.outcomeOf(id, parent)
	b = append(b, outcome.recordVersion())
	b = outcome.append(b)
	return outcome.appendTags(b)
}

// parentVersionTagged is the version of a parent's record that has a tail.
const parentVersionTagged = 2

// recordVersion returns the lowest version of a parent's record that holds the outcome.
func (o *ParentOutcome) recordVersion() byte {
	if o.TypesLen == 0 {
		return recordVersion
	}
	return parentVersionTagged
}

// decodeParentRecord decodes the output of appendParent. The outcome aliases the record.
func decodeParentRecord(record []byte) (ParentOutcome, error) {
	r := newReader(record)
	version := r.Byte()
	var outcome ParentOutcome
	outcome.read(&r)
	r.tail(&outcome)
	if r.Done() != nil || version != outcome.recordVersion() {
		return ParentOutcome{}, wire.ErrCorrupt
	}
	return outcome, nil
}

// ReadParentResult returns the result in a record of KindParent. The result aliases the record.
func ReadParentResult(record []byte) ([]byte, error) {
	outcome, err := decodeParentRecord(record)
	return outcome.Result, err
}

// readParent loads a parent's outcome from the state file.
func (m *Machine) readParent(id ID, record []byte) error {
	outcome, err := decodeParentRecord(record)
	if err != nil {
		return err
	}
	hasEnded := outcome.State == None || outcome.State == DeadLetter || outcome.State.Finished()
	if outcome.ID != id || len(outcome.Result) > maxPayload || !hasEnded {
		return wire.ErrCorrupt
	}

	m.parents.byID[id] = &parent{omitted: outcome.Omitted}
	m.keepOutcome(outcome)
	return nil
}

// checkParents reports whether every loaded parent has a child, and is either live or has a stored
// outcome.
func (m *Machine) checkParents() bool {
	for id, parent := range m.parents.byID {
		live := m.index.Get(id) != 0
		if parent.children == 0 || parent.ended == live { // it must be one or the other
			return false
		}
	}
	return true
}
