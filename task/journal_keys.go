package task

import (
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// A step's idempotency key is PREFIX/NAME, or PREFIX.ITERATION/NAME. Workers build it, and this
// file keeps its parts.

// Limits that Apply depends on.
const (
	// MaxKeyPrefix is the length of a key prefix in bytes.
	MaxKeyPrefix = 64
	// MaxIterations is the number of name prefixes whose iterations a task remembers.
	MaxIterations = 256
	// maxReplacedChildren is the number of removed children whose key prefixes a task remembers.
	maxReplacedChildren = 1000
)

// Iteration is the current iteration of the entries whose names start with Prefix.
type Iteration struct {
	Prefix string
	Number uint32
}

// iterationTable is an encoded list of iterations, least recently used first.
type iterationTable []byte

func newIterationTable(list []Iteration) (t iterationTable) {
	for _, i := range list {
		t = wire.AppendBytes(t, i.Prefix)
		t = wire.AppendUint(t, uint64(i.Number))
	}
	return t
}

// all yields prefixes that alias the table.
func (t iterationTable) all() iter.Seq2[string, uint32] {
	return func(yield func(string, uint32) bool) {
		for r := newReader(t); r.Len() > 0; {
			prefix := r.Text()
			number := r.Uint32()
			if !yield(prefix, number) {
				return
			}
		}
	}
}

func (t iterationTable) valid() bool {
	r := newReader(t)
	for r.Len() > 0 {
		r.Text()   // prefix
		r.Uint32() // number
	}
	return !r.Failed()
}

func (t iterationTable) list() (list []Iteration) {
	for prefix, n := range t.all() {
		list = append(list, Iteration{strings.Clone(prefix), n})
	}
	return list
}

// of returns the highest iteration among the prefixes that match a name.
func (t iterationTable) of(name string) (iteration uint32) {
	for prefix, n := range t.all() {
		if strings.HasPrefix(name, prefix) {
			iteration = max(iteration, n)
		}
	}
	return iteration
}

// advanced returns a copy in which prefix has the highest iteration, so that it also overrides
// longer and shorter prefixes.
func (t iterationTable) advanced(prefix string) iterationTable {
	var list []Iteration
	var highest uint32
	for p, n := range t.all() {
		highest = max(highest, n)
		if p != prefix {
			list = append(list, Iteration{p, n})
		}
	}
	list = append(list, Iteration{prefix, min(highest, math.MaxUint32-1) + 1})
	return newIterationTable(list[max(0, len(list)-MaxIterations):])
}

// forgetsPrefix reports whether the entries that w forgets belong to an iteration of
// w.ForgetPrefix. An empty prefix looks the same as a missing one. It therefore counts as a prefix
// only in a checkpoint from a worker that follows the rules of LevelStepRules.
func (w *JournalWrite) forgetsPrefix() bool {
	return w.ForgetPrefix != "" || (w.ConfirmsFailures && w.Kind == EntryCheckpoint && len(w.Forget) > 0)
}

func (d durableTask) nextIteration(m *Machine, prefix string) {
	st := m.stepStateOf(d.rec)
	st.iterations = st.iterations.advanced(prefix)
	d.setStepState(m, &st)
}

// ReplacedChild is a child whose entry a repair has removed. The child that the handler spawns in
// its place gets its key prefix.
type ReplacedChild struct {
	Digest    uint64 // of the entry's name and iteration
	KeyPrefix string
}

// replacedChildren is an encoded list of ReplacedChild, oldest first.
type replacedChildren []byte

func newReplacedChildren(list []ReplacedChild) (t replacedChildren) {
	for _, c := range list {
		t = binary.BigEndian.AppendUint64(t, c.Digest)
		t = wire.AppendBytes(t, c.KeyPrefix)
	}
	return t
}

func (t replacedChildren) valid() bool {
	r := newReader(t)
	for r.Len() > 0 {
		r.Fixed64() // digest
		r.Text()    // key prefix
	}
	return !r.Failed()
}

func (t replacedChildren) list() (list []ReplacedChild) {
	for r := newReader(t); r.Len() > 0; {
		list = append(list, ReplacedChild{
			Digest:    r.Fixed64(),
			KeyPrefix: strings.Clone(r.Text()),
		})
	}
	return list
}

// digestOf returns 64 bits of a hash that makes deliberate collisions impractical. It is never 0.
func digestOf(b []byte) uint64 {
	sum := sha256.Sum256(b)
	return max(binary.BigEndian.Uint64(sum[:]), 1)
}

func (st *stepState) childDigest(name string) uint64 {
	b := wire.AppendUint(nil, uint64(st.iterations.of(name)))
	b = append(b, name...)
	return digestOf(b)
}

// replace remembers the children among removed entries. If a name has been replaced before, the key
// prefix of its first child is kept.
func (st *stepState) replace(removed []JournalEntry) {
	list := st.replaced.list()
	known := map[uint64]bool{}
	for _, c := range list {
		known[c.Digest] = true
	}
	for i := range removed {
		if e := &removed[i]; e.Child != 0 && !known[st.childDigest(e.Name)] {
			list = append(list, ReplacedChild{st.childDigest(e.Name), e.Child.String()})
		}
	}
	st.replaced = newReplacedChildren(slices.Delete(list, 0, max(0, len(list)-maxReplacedChildren)))
}

// inheritanceOfChild returns the keys of the child that an entry with this name replaces, or nil.
func (st *stepState) inheritanceOfChild(name string) *Inheritance {
	if len(st.replaced) == 0 {
		return nil
	}
	digest := st.childDigest(name)
	for r := newReader(st.replaced); r.Len() > 0; {
		stored := r.Fixed64()
		prefix := r.Text()
		if stored == digest {
			return &Inheritance{KeyPrefix: strings.Clone(prefix)}
		}
	}
	return nil
}
