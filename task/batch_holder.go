package task

import "github.com/rowlock/rowlock/task/internal/wire"

// A handler that fans out into a batch may fail halfway. Its next attempt creates another batch, and
// its unique keys return the tasks of the first attempt. Those that are live join the new batch
// (batch_member.go). This file counts those that have finished, so that the batch's counts cover the
// whole fan-out. A callback that finds fewer results than completed tasks then knows that it has
// only a part.
//
// A finished holder counts if it was a member of an earlier batch that the same handler's task has
// created. Any other holder is not this handler's work, such as a page that was crawled yesterday,
// or a file that another import has loaded. Below LevelBatchCreator, every holder counts whose ID
// lies between those of the handler's task and of the batch.

// holderNote describes the former holder of a unique key whose window continues. It is stored in the
// window's record. Most windows have the zero value, which Machine.holderNotes omits.
type holderNote struct {
	incomplete bool // the holder ended without completing
	countedBy  ID   // the last batch that counted it besides its own, or 0
	creator    ID   // the task that created the holder's own batch, or 0
}

// setHolderNote stores the note of a key.
func (m *Machine) setHolderNote(key uniqueKey, note holderNote) {
	if note == (holderNote{}) {
		delete(m.holderNotes, key)
		return
	}
	m.holderNotes[key] = note
}

// noteHolder records how a task leaves a key whose window continues.
func (t *batchTable) noteHolder(m *Machine, key uniqueKey, rec *record) {
	if m.level < levelBatchOutcome {
		return
	}
	note := holderNote{incomplete: rec.state != Completed && !countsForQuota(rec.state)}
	if rec.flags&flagJoined != 0 {
		note.countedBy = lastOf(m.coldOf(rec).joined)
	}
	if own := t.byID[m.batchOf(rec)]; own != nil {
		note.creator = own.creator
	}
	m.setHolderNote(key, note)
}

// countFormerHolder counts the task that a key's window has returned in place of a new task, if an
// earlier attempt of the same handler may have enqueued it. A holder that did not complete counts as
// cancelled.
func (t *batchTable) countFormerHolder(m *Machine, key uniqueKey, task *NewTask, resp Item) {
	ofEarlierAttempt := task.AddedBy.ID != 0 && task.AddedBy.ID < resp.ID && resp.ID < task.Batch
	if !ofEarlierAttempt || resp.Code != Existing || m.level < levelBatchOutcome {
		return
	}
	note := m.holderNotes[key]
	if note.countedBy == task.Batch || m.hasKey(resp.ID, key) {
		return
	}
	if m.level >= LevelBatchCreator && note.creator != task.AddedBy.ID {
		return
	}
	note.countedBy = task.Batch
	m.setHolderNote(key, note)
	m.dirty.markUnique(key)

	batch := t.byID[task.Batch]
	switch {
	case m.index.Get(resp.ID) != 0: // such as a dead letter, which joins the batch
	case note.incomplete:
		batch.count(m, resp.ID, None, Cancelled)
	default:
		batch.count(m, resp.ID, None, Completed)
	}
}

// windowTail holds the optional fields of a unique window's record.
type windowTail struct {
	kind KindDigest
	holderNote
}

// The tags that follow tagKinds in a windowTail. They are part of the state file's format.
const (
	tagHolderIncomplete = tagKinds + 1 + iota // has no value
	tagHolderCountedBy
	tagHolderCreator // requires LevelBatchCreator
)

// recordVersion returns the version of a record that ends with the tail.
func (t *windowTail) recordVersion() byte {
	if *t == (windowTail{}) {
		return recordVersion
	}
	return kindsVersion
}

func (t *windowTail) appendTags(b []byte) []byte {
	b = t.kind.appendTags(b)
	if t.incomplete {
		b = append(b, tagHolderIncomplete)
	}
	if t.countedBy != 0 {
		b = append(b, tagHolderCountedBy)
		b = wire.AppendUint(b, uint64(t.countedBy))
	}
	if t.creator != 0 {
		b = append(b, tagHolderCreator)
		b = wire.AppendUint(b, uint64(t.creator))
	}
	return b
}

func (t *windowTail) readTag(tag byte, r *reader) {
	switch tag {
	case tagHolderIncomplete:
		t.incomplete = true
	case tagHolderCountedBy:
		t.countedBy = ID(r.Uint())
		if t.countedBy == 0 {
			r.Fail()
		}
	case tagHolderCreator:
		t.creator = ID(r.Uint())
		if t.creator == 0 {
			r.Fail()
		}
	default:
		t.kind.readTag(tag, r)
	}
}
