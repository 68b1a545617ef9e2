package task

import (
	"cmp"
	"slices"
	"strings"
)

// dispatchKeys are the attributes of a task that affect dispatch, besides its queue, kind and
// priority.
type dispatchKeys struct {
	fairKey   string
	singleton string
	sticky    string
	require   []Label // sorted by key
}

func (f *dispatchKeys) isZero() bool {
	return f.fairKey == "" && f.singleton == "" && f.sticky == "" && len(f.require) == 0
}

// needsOwnLane reports whether the keys separate a task from the lane of tasks without keys. A
// sticky key does not: it only determines the session for which the task is reserved.
func (f *dispatchKeys) needsOwnLane() bool {
	return f.fairKey != "" || f.singleton != "" || len(f.require) > 0
}

// append encodes the keys for lookup in a dispatchKeyTable.
func (f *dispatchKeys) append(b []byte) []byte {
	b = appendBytes(b, f.fairKey)
	b = appendBytes(b, f.singleton)
	b = appendBytes(b, f.sticky)
	return appendLabels(b, f.require)
}

// dispatchKeysOf returns the dispatch keys in a task's cold fields. Below LevelFeatures there are
// none, and a fair key is only informational.
func (m *Machine) dispatchKeysOf(c *cold) dispatchKeys {
	if m.level < LevelFeatures {
		return dispatchKeys{}
	}
	keys := dispatchKeys{fairKey: c.fairKey, singleton: c.singleton, sticky: c.sticky, require: c.require}
	if c.failure != nil {
		keys.require = append([]Label{namedKind}, c.require...)
	}
	return keys
}

// dispatchKeyTable interns the dispatch keys of live tasks. The empty set of keys has the number 0.
type dispatchKeyTable struct {
	numbered[internedKeys]
	byKey map[string]uint32
	key   []byte
	bytes int // estimated memory
}

type internedKeys struct {
	dispatchKeys
	key  string
	refs uint32
	// requirement is the interned number of the required labels, or 0 if there are none.
	requirement uint32
	// keyHint and lane cache the fair key and lane of the last task with these keys, or are 0. They
	// may be stale, and must be validated before use.
	keyHint, lane uint32
}

func newDispatchKeyTable() dispatchKeyTable {
	return dispatchKeyTable{numbered: newNumbered[internedKeys](), byKey: map[string]uint32{}}
}

// acquire returns the number of f and adds a reference to it. The strings in f are cloned.
func (t *dispatchKeyTable) acquire(f dispatchKeys, requirements *interner[string]) uint32 {
	if f.isZero() {
		return 0
	}
	t.key = f.append(t.key[:0])
	if n, ok := t.byKey[string(t.key)]; ok {
		t.at(n).refs++
		return n
	}
	h := internedKeys{key: string(t.key), refs: 1}
	h.dispatchKeys = dispatchKeys{
		fairKey:   strings.Clone(f.fairKey),
		singleton: strings.Clone(f.singleton),
		sticky:    strings.Clone(f.sticky),
		require:   cloneLabels(f.require),
	}
	if len(f.require) > 0 {
		h.requirement = requirements.acquire(string(appendLabels(nil, f.require)))
	}
	n := t.add(h)
	t.bytes += h.footprint()
	t.byKey[h.key] = n
	return n
}

func (t *dispatchKeyTable) release(n uint32, requirements *interner[string]) {
	if n == 0 {
		return
	}
	h := t.at(n)
	h.refs--
	if h.refs > 0 {
		return
	}
	delete(t.byKey, h.key)
	t.bytes -= h.footprint()
	if h.requirement != 0 {
		requirements.release(h.requirement)
	}
	t.drop(n)
}

// satisfies reports whether the session has all required labels, and meets the requirement
// namedKind if there is one.
func (s *session) satisfies(require []Label) bool {
	if len(require) > 0 && require[0] == namedKind && len(s.kinds) == 0 {
		return false
	}
	return matchesLabels(s.labels, s.pool, require)
}

// Satisfies reports whether the session's worker has all required labels. The worker's pool counts
// as the label "pool".
func (s *Session) Satisfies(require []Label) bool { return matchesLabels(s.Labels, s.Pool, require) }

func matchesLabels(labels []Label, pool string, require []Label) bool {
	for _, l := range require {
		if l == namedKind || (l.Key == poolLabel && l.Value == pool) {
			continue
		}
		if !slices.Contains(labels, l) {
			return false
		}
	}
	return true
}

// poolLabel is the implicit label whose value is a worker's pool.
const poolLabel = "pool"

// enableFairKeys makes the fair keys of existing tasks affect dispatch. It runs when the cluster
// reaches LevelFeatures.
func (m *Machine) enableFairKeys() {
	var pending []slot
	m.index.after(0, func(s slot) bool {
		r := m.tasks.at(s)
		if r.cold == 0 {
			return true
		}
		c := m.coldOf(r)
		f := m.dispatchKeysOf(&c)
		if f.isZero() {
			return true
		}
		if r.state == Pending && f.needsOwnLane() {
			pending = append(pending, s)
			return true
		}
		m.setDispatchKeys(r, f)
		if r.state == Running {
			m.occupy(r)
		}
		return true
	})
	slices.SortFunc(pending, func(a, b slot) int { return cmp.Compare(m.tasks.at(a).order, m.tasks.at(b).order) })
	for _, s := range pending {
		r := m.tasks.at(s)
		c := m.coldOf(r)
		m.touch(s, r)
		m.unlink(r)
		m.setDispatchKeys(r, m.dispatchKeysOf(&c))
		m.link(s, r)
		m.timers.set(s, m.deadline(r))
		m.touchQueue(m.queueOf(r))
	}
}

// setDispatchKeys sets the dispatch keys of a task that has none.
func (m *Machine) setDispatchKeys(r *record, f dispatchKeys) {
	m.tasks.reshape(r, func(s *shape) { s.keys = m.dispatchKeys.acquire(f, &m.requirements) })
}
