package task

import (
	"slices"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// A unique key or request ID that was used for another kind is a conflict. A task that has been
// renamed would thus conflict with itself, so a new task can name its former kinds, which count as
// its own in those checks. They are not stored with the task.
//
// The one difference is in a debounce. A payload may be encrypted for its kind, so a holder of a
// former kind cannot receive the new one. The new task replaces that holder instead; see yieldsKey.

// isFormerKind reports whether an existing task has one of the former kinds of a new task, and not
// its present kind.
func (m *Machine) isFormerKind(existing *record, task *NewTask) bool {
	kind := m.kindOf(existing)
	return kind != task.Kind && slices.Contains(m.formerKindsOf(task), kind)
}

// formerKindsOf returns the former kinds that count for a new task.
func (m *Machine) formerKindsOf(task *NewTask) []string {
	if m.level < levelFormerKinds {
		return nil
	}
	return task.FormerKinds
}

// isReliedOn reports whether cancelling a task would lose more than its payload: its journal, or
// its outcome, for which another task, a workflow or a batch waits.
func (m *Machine) isReliedOn(rec *record) bool {
	hasDependents := m.blockedOn[rec.id] != nil || m.parents.byID[rec.id] != nil
	return hasDependents || rec.hasFlag(flagWorkflow|flagBatch|flagJoined|flagChild|flagJournal)
}

// Renames describes the other values that the KindDigest of a request may have had. For each renamed
// kind, it lists what each of the former kinds would add to the digest in place of the present one.
type Renames [][]KindDigest

// maxRenameChoices bounds the combinations of former kinds that are compared with a recorded digest.
// It covers 16 renamed kinds with one former kind each.
const maxRenameChoices = 1 << 16

// RenamesOf returns the Renames of the tasks that a command enqueues, or nil.
func RenamesOf(cmd Command) (renames Renames) {
	var renamed []*NewTask // the first task of each kind that has former kinds
	counts := map[string]KindDigest{}
	eachNewTask(cmd, func(t *NewTask) {
		if _, seen := counts[t.Kind]; !seen && len(t.FormerKinds) > 0 {
			counts[t.Kind] = 0
			renamed = append(renamed, t)
		}
	})
	if len(renamed) == 0 {
		return nil
	}
	eachNewTask(cmd, func(t *NewTask) { counts[t.Kind]++ })

	for _, t := range renamed {
		changes := make([]KindDigest, len(t.FormerKinds))
		for i, former := range t.FormerKinds {
			changes[i] = counts[t.Kind] * (kindDigestOf(former) - kindDigestOf(t.Kind))
		}
		renames = append(renames, changes)
	}
	return renames.bounded()
}

// bounded returns the leading kinds whose combinations are within maxRenameChoices.
func (r Renames) bounded() Renames {
	choices := 1
	for i, changes := range r {
		choices *= 1 + len(changes)
		if choices > maxRenameChoices || len(changes) == 0 {
			return r[:i]
		}
	}
	return r
}

// explain reports whether some of the renames add up to the difference between two digests.
func (r Renames) explain(difference KindDigest) bool {
	if difference == 0 || len(r) == 0 {
		return difference == 0
	}
	withFormerKind := func(change KindDigest) bool { return r[1:].explain(difference - change) }
	return r[1:].explain(difference) || slices.ContainsFunc(r[0], withFormerKind)
}

// isForOtherKinds reports whether a recorded response is known to be for other kinds than those of
// the request, under their present and former names.
func (c *Request) isForOtherKinds(m *Machine, recorded KindDigest) bool {
	if !recorded.contradicts(c.Kinds) {
		return false
	}
	return m.level < levelFormerKinds || !c.Renames.bounded().explain(recorded-c.Kinds)
}

func (r Renames) append(b []byte) []byte {
	b = wire.AppendUint(b, uint64(len(r)))
	for _, changes := range r {
		b = wire.AppendUint(b, uint64(len(changes)))
		for _, change := range changes {
			b = wire.AppendUint(b, uint64(change))
		}
	}
	return b
}

// renames decodes the output of Renames.append.
func (r *reader) renames() (renames Renames) {
	for range r.Count() {
		var changes []KindDigest
		for range r.Count() {
			changes = append(changes, KindDigest(r.Uint()))
		}
		renames = append(renames, changes)
	}
	return renames
}

func (t *NewTask) appendFormerKinds(b []byte) []byte {
	b = wire.AppendUint(b, uint64(len(t.FormerKinds)))
	for _, kind := range t.FormerKinds {
		b = wire.AppendBytes(b, kind)
	}
	return b
}

// readFormerKinds decodes the output of appendFormerKinds.
func (t *NewTask) readFormerKinds(r *reader) {
	for range r.Count() {
		t.FormerKinds = append(t.FormerKinds, r.Text())
	}
}

// withoutFormerKinds returns a schedule's encoded template without the former kinds of its tasks.
func withoutFormerKinds(template []byte, isGroup bool) []byte {
	r := newReader(template)
	if !isGroup {
		var task NewTask
		task.read(&r)
		task.FormerKinds = nil
		return task.append(nil)
	}

	var group TaskGroup
	group.read(&r)
	eachNewTask(&PutSchedule{Group: &group}, func(t *NewTask) { t.FormerKinds = nil })
	return group.append(nil)
}
