package task

import (
	"cmp"
	"slices"

	"github.com/rowlock/rowlock/task/internal/statehash"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// maxSticky limits the sticky keys per session. The oldest are dropped first.
const maxSticky = 10_000

// stickyKey records which session last leased a task with a sticky key.
//
// Invariant: the session is open, and the key is among its maxSticky most recent keys.
type stickyKey struct {
	session uint64
	token   uint64 // token of that lease
}

// stickyUse is an entry in a session's list of sticky keys.
type stickyUse struct {
	key   uniqueKey
	token uint64
}

// stickyTable holds the sticky keys of all queues.
type stickyTable struct {
	byKey map[uniqueKey]stickyKey
	sum   uint64 // sum of their hashes
}

func (e stickyKey) hash(key uniqueKey) uint64 {
	return statehash.Of(e.token, append(key[:], e.append(nil)...))
}

func (e stickyKey) append(b []byte) []byte {
	b = append(b, recordVersion)
	b = wire.AppendUint(b, e.session)
	return wire.AppendUint(b, e.token)
}

// recordSticky records that a session has leased a task with a sticky key.
func (m *Machine) recordSticky(q *queue, name string, s *session, token uint64) {
	key := makeUniqueKey(q.number, name)
	m.dropSticky(key)
	m.enterSticky(key, stickyKey{s.id, token}, s)
	m.dirty.markKey(KindSticky, key)
	for s.stickyCount > maxSticky {
		oldest := s.stickyUses[0]
		s.stickyUses = s.stickyUses[1:]
		if m.sticky.byKey[oldest.key] == (stickyKey{s.id, oldest.token}) {
			m.dropSticky(oldest.key)
		}
	}
}

func (m *Machine) enterSticky(key uniqueKey, e stickyKey, s *session) {
	m.sticky.byKey[key] = e
	m.sticky.sum += e.hash(key)
	s.stickyUses = append(s.stickyUses, stickyUse{key, e.token})
	s.stickyCount++
	if len(s.stickyUses) > 2*maxSticky { // most of the uses are superseded
		s.stickyUses = slices.DeleteFunc(s.stickyUses, func(k stickyUse) bool { return m.sticky.byKey[k.key] != stickyKey{s.id, k.token} })
	}
}

// dropSticky removes a sticky key from the table.
func (m *Machine) dropSticky(key uniqueKey) {
	e, ok := m.sticky.byKey[key]
	if !ok {
		return
	}
	delete(m.sticky.byKey, key)
	m.sticky.sum -= e.hash(key)
	m.dirty.markKey(KindSticky, key)
	if s, ok := m.sessions.get(e.session); ok {
		s.stickyCount--
	}
}

// dropAllSticky removes the sticky keys of a session that is ending or draining, so that no more
// tasks are reserved for it.
func (m *Machine) dropAllSticky(s *session) {
	for _, k := range s.stickyUses {
		if m.sticky.byKey[k.key] == (stickyKey{s.id, k.token}) {
			m.dropSticky(k.key)
		}
	}
	s.stickyUses = nil
}

// reserve returns the session for which a newly pending task is reserved, or 0. It stores the end
// of the reservation in the task.
func (m *Machine) reserve(r *record) uint64 {
	f := m.keysOf(r)
	if f.sticky == "" {
		return 0
	}
	q := m.queueOf(r)
	e, ok := m.sticky.byKey[makeUniqueKey(q.number, f.sticky)]
	if !ok {
		return 0
	}
	s, ok := m.sessions.get(e.session)
	if !ok || s.entry(q) < 0 || !s.takes(m.kindOf(r)) || !s.satisfies(f.require) {
		return 0
	}
	m.tasks.setAt(r, after(m.now, cmp.Or(q.settings.StickyWait, defaultStickyWait)))
	return e.session
}

// announceReserved announces the queues with tasks reserved for s, because other sessions may now
// lease those tasks.
func (m *Machine) announceReserved(s *session) {
	if m.level < levelStickyRelease {
		return
	}
	for i := range s.queues {
		m.eachPending(s, i, func(q *queue) bool {
			if slices.ContainsFunc(q.stages, func(st *stage) bool { return st.key.session == s.id }) {
				m.announce(q)
			}
			return true
		})
	}
}

// unreserve ends an expired reservation, and moves the task to the front of its priority.
func (m *Machine) unreserve(s slot, r *record) {
	q := m.queueOf(r)
	m.touch(s, r)
	m.unlink(r)
	m.placeFirst(r)
	m.linkFor(s, r, 0)
	m.touchQueue(q)
	m.announce(q)
	m.timers.set(s, m.deadline(r))
}

// reservedFor returns the session for which a pending task is reserved, or 0.
func (m *Machine) reservedFor(r *record) uint64 {
	share := m.tree.At(r.owner).parent
	return m.stages.all[m.tree.At(m.tree.At(share).parent).key].key.session
}

// readSticky loads a sticky key from the state file.
func (m *Machine) readSticky(key, b []byte) error {
	r := newReader(b)
	version := r.Byte()
	e := stickyKey{
		session: r.Uint(),
		token:   r.Uint(),
	}
	s, ok := m.sessions.get(e.session)
	if r.Done() != nil || version != recordVersion || len(key) != len(uniqueKey{}) || !ok {
		return wire.ErrCorrupt
	}
	m.enterSticky(uniqueKey(key), e, s)
	return nil
}

// sortSticky sorts each session's keys by last use after loading.
func (m *Machine) sortSticky() {
	for _, s := range m.sessions.all[1:] {
		if s != nil {
			slices.SortFunc(s.stickyUses, func(a, b stickyUse) int { return cmp.Compare(a.token, b.token) })
		}
	}
}
