package task

import "encoding/binary"

// maxCachedResults is how many bytes of parents' results stay in memory after they are written to the state file. Completions
// can't be refused, so without this bound a backlog of workflows would grow by up to 1 MiB per completed task.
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

// evictResult frees a result that the state file has, if too many are cached.
//
// Invariant: the record of an evicted result is never encoded again. An outcome doesn't change until it is deleted.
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

// evictResults calls evictResult for the parents in a committed checkpoint, newest first, because their children are leased last.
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
