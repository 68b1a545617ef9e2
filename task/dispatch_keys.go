package task

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// A task's dispatch keys decide when it may be leased, and by which worker:
//   - Tasks with the same fair key take turns with those of other fair keys.
//   - Of the tasks with the same singleton key, only one runs at a time.
//   - A sticky key reserves a task for the worker that last leased a task with that key.
//   - The required labels restrict a task to the workers that have them.
//
// The keys are among a task's cold fields (cold.go), which are encoded to save memory. Dispatch
// uses a copy in dispatchKeyTable, which has each distinct set of keys once. The number of a task's
// set is in its shape, the fields that it has in common with many other tasks.
//
// Pending tasks wait in lanes (ready_tree.go). A lane is a list of tasks that agree in their queue,
// kind, priority, fair key, singleton key and required labels.

// dispatchKeys are the attributes of a task that affect dispatch, besides its queue, kind and
// priority.
type dispatchKeys struct {
	fairKey   string
	singleton string
	sticky    string
	require   []Label // sorted by key
}

func (k *dispatchKeys) isZero() bool {
	return k.fairKey == "" && k.singleton == "" && k.sticky == "" && len(k.require) == 0
}

// needsOwnLane reports whether the keys separate a task from the lane of tasks without keys. A
// sticky key does not: it only determines the session for which the task is reserved.
func (k *dispatchKeys) needsOwnLane() bool {
	return k.fairKey != "" || k.singleton != "" || len(k.require) > 0
}

// append encodes the keys for lookup in a dispatchKeyTable.
func (k *dispatchKeys) append(b []byte) []byte {
	b = wire.AppendBytes(b, k.fairKey)
	b = wire.AppendBytes(b, k.singleton)
	b = wire.AppendBytes(b, k.sticky)
	return appendLabels(b, k.require)
}

// dispatchKeysOf returns the dispatch keys in a task's cold fields. Below LevelFeatures there are
// none, and a fair key is only informational.
func (m *Machine) dispatchKeysOf(c *cold) dispatchKeys {
	if m.level < LevelFeatures {
		return dispatchKeys{}
	}
	keys := dispatchKeys{
		fairKey:   c.fairKey,
		singleton: c.singleton,
		sticky:    c.sticky,
		require:   c.require,
	}
	// A failure task handles the failure of another task. Only a worker that lists its kind may run
	// it, and not one that accepts all kinds. The pseudo-label namedKind stands for that requirement.
	if c.failure != nil {
		keys.require = append([]Label{namedKind}, c.require...)
	}
	return keys
}

// dispatchKeyTable interns the dispatch keys of live tasks. The empty set of keys has the number 0.
type dispatchKeyTable struct {
	container.Numbered[internedKeys]
	byKey map[string]uint32 // by the encoding of the keys
	key   []byte            // reused buffer for that encoding
	bytes int               // estimated memory
}

// internedKeys is a set of keys in a dispatchKeyTable.
type internedKeys struct {
	dispatchKeys
	key  string // its key in dispatchKeyTable.byKey
	refs uint32 // the number of tasks that have it

	// requirement is the interned number of the required labels, or 0 if there are none.
	requirement uint32

	// keyHint and lane cache the fair key and lane of the last task with these keys, or are 0. They
	// may be stale, and must be validated before use.
	keyHint, lane uint32
}

func newDispatchKeyTable() dispatchKeyTable {
	return dispatchKeyTable{Numbered: container.NewNumbered[internedKeys](), byKey: map[string]uint32{}}
}

// acquire returns the number of a set of keys, and adds a reference to it. The strings in keys are
// cloned.
func (t *dispatchKeyTable) acquire(keys dispatchKeys, requirements *container.Interner[string]) uint32 {
	if keys.isZero() {
		return 0
	}
	t.key = keys.append(t.key[:0])
	if number, ok := t.byKey[string(t.key)]; ok {
		t.At(number).refs++
		return number
	}

	interned := internedKeys{key: string(t.key), refs: 1}
	interned.dispatchKeys = dispatchKeys{
		fairKey:   strings.Clone(keys.fairKey),
		singleton: strings.Clone(keys.singleton),
		sticky:    strings.Clone(keys.sticky),
		require:   cloneLabels(keys.require),
	}
	if len(keys.require) > 0 {
		encoded := appendLabels(nil, keys.require)
		interned.requirement = requirements.Acquire(string(encoded))
	}

	number := t.Add(interned)
	t.bytes += interned.footprint()
	t.byKey[interned.key] = number
	return number
}

// release removes a reference that acquire added, and drops the set of keys with the last one.
func (t *dispatchKeyTable) release(number uint32, requirements *container.Interner[string]) {
	if number == 0 {
		return
	}
	interned := t.At(number)
	interned.refs--
	if interned.refs > 0 {
		return
	}

	delete(t.byKey, interned.key)
	t.bytes -= interned.footprint()
	if interned.requirement != 0 {
		requirements.Release(interned.requirement)
	}
	t.Drop(number)
}

// satisfies reports whether the session has all required labels. If the requirements start with
// namedKind, the session must also list its kinds instead of accepting all kinds.
func (s *session) satisfies(require []Label) bool {
	if len(require) > 0 && require[0] == namedKind && len(s.kinds) == 0 {
		return false
	}
	return matchesLabels(s.labels, s.pool, require)
}

// Satisfies reports whether the session's worker has all required labels. The worker's pool counts
// as the label "pool".
func (s *Session) Satisfies(require []Label) bool {
	return matchesLabels(s.Labels, s.Pool, require)
}

// matchesLabels reports whether a worker with the given labels and pool has all required labels. It
// ignores namedKind, which is not a label of the worker.
func matchesLabels(labels []Label, pool string, require []Label) bool {
	for _, required := range require {
		if required == namedKind {
			continue
		}
		isOwnPool := required.Key == poolLabel && required.Value == pool
		if !isOwnPool && !slices.Contains(labels, required) {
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
	var moving []slot // pending tasks that belong in another lane
	m.index.After(0, func(slot slot) bool {
		rec := m.tasks.At(slot)
		if rec.cold == 0 {
			return true
		}
		cold := m.coldOf(rec)
		keys := m.dispatchKeysOf(&cold)

		switch {
		case keys.isZero():
		case rec.state == Pending && keys.needsOwnLane():
			moving = append(moving, slot)
		default:
			m.setDispatchKeys(rec, keys)
			if rec.state == Running {
				m.occupy(rec) // counts the task as running under its new keys
			}
		}
		return true
	})

	// The tasks move by ascending order, so that each is appended to its new lane.
	slices.SortFunc(moving, func(a, b slot) int {
		return cmp.Compare(m.tasks.At(a).order, m.tasks.At(b).order)
	})
	for _, slot := range moving {
		m.relinkWithKeys(slot)
	}
}

// relinkWithKeys sets the dispatch keys of a pending task that has none, and moves it to their lane.
func (m *Machine) relinkWithKeys(slot slot) {
	rec := m.tasks.At(slot)
	cold := m.coldOf(rec)
	m.touch(slot, rec)

	m.unlink(rec)
	m.setDispatchKeys(rec, m.dispatchKeysOf(&cold))
	m.link(slot, rec)

	m.timers.set(slot, m.deadline(rec))
	m.touchQueue(m.queueOf(rec))
}

// setDispatchKeys sets the dispatch keys of a task that has none.
func (m *Machine) setDispatchKeys(rec *record, keys dispatchKeys) {
	m.tasks.reshape(rec, func(s *shape) {
		s.keys = m.dispatchKeys.acquire(keys, &m.requirements)
	})
}
