package task

import (
	"encoding/binary"
	"hash/crc32"
	"iter"
	"math"

	"github.com/rowlock/rowlock/task/internal/memory"
)

// A journal records the progress of a task's handler: one entry for each step, checkpoint, sleep,
// wait or child. When the task runs again, the handler finds its earlier results there. The
// commands are in journal_command.go, and journal_write.go applies a worker's writes.
//
// A journal is never decoded into structs. It is stored among the task's cold fields, the optional
// fields that are encoded together as one item of the arena, which is the machine's allocator for
// bytes. The types journal and entry are views of those bytes, with accessors for the fields. Any
// change of the cold fields can move the bytes and invalidate a view. The functions that resize a
// journal therefore return the new view, and callers keep an entry's offset instead of the entry.
//
// An entry's value is inline if it is stored in the entry, external if it is stored in a record of
// its own, and omitted if it exceeded a limit and was not stored.
//
// This file has the layout of journals and entries, the functions that add, change and remove
// entries, and the accounting for the limits.

// Limits of one journal. Apply depends on them, so changing one requires a feature level.
const (
	// MaxJournalEntries is the number of entries.
	MaxJournalEntries = 20_000
	// MaxJournalValueBytes is the total size of the values.
	MaxJournalValueBytes = 64 << 20
	// MaxEntryName is the length of a name in bytes.
	MaxEntryName = 256
	// MaxEntryValue is the size of one value.
	MaxEntryValue = maxPayload
	// maxJournalBytes bounds the encoded journal, so that the cold fields fit in one arena item.
	maxJournalBytes = 1792 << 10

	// A value is stored inline if it has at most maxInlineValue bytes and the journal has fewer than
	// maxInlineJournal bytes. The entries of a larger journal therefore keep their size when they
	// finish, and are updated without moving the other entries.
	maxInlineValue   = 256
	maxInlineJournal = 64 << 10
)

// EntryKind is the kind of a journal entry. The numbers are part of the on-disk formats.
type EntryKind uint8

// The kinds of entries.
const (
	NoEntry EntryKind = iota
	EntryStep
	EntryCheckpoint
	EntrySleep
	EntrySignal
	EntryChild
	EntryRace    // requires LevelStepRules
	EntryMessage // requires LevelStepRules

	entryKindCount
)

// EntryState is the state of a journal entry. The numbers are part of the on-disk formats.
type EntryState uint8

// The states of entries.
const (
	EntryPending EntryState = iota + 1
	EntryDone
	EntryFailed
	EntryTimedOut
	EntryCancelled

	entryStateCount
)

// journal is an encoded journal: a header, then the entries by ascending number. It is the last of
// a task's cold fields, and aliases the arena until the task changes. Fields have fixed widths, so
// that they can be updated in place.
//
//	journal:  | header | entry 1 | entry 2 | entry 5 |    (3 and 4 have been removed)
//
//	entry:    | fixed fields | name | length, extension | inline value |
//	                                  only if extended    only if inline
//
// An entry's size follows from its own fields, so the entries are found by walking from the header.
type journal []byte

// Offsets in the header of a journal.
const (
	// journalLastNumber is a uint32: the highest number that was assigned.
	journalLastNumber = 0
	// journalCount is a uint32: the number of entries.
	journalCount = 4
	// journalRemaining is a uint32: how many awaited entries must finish before the task resumes.
	journalRemaining = 8
	// journalValueBytes is a uint32: the size of all stored values.
	journalValueBytes = 12
	// journalWrittenAt is a Time: when a worker last added or changed an entry.
	journalWrittenAt = 16
	// journalWriterStart is a Time: the start of the last lease that added or changed an entry
	// without JournalWrite.ConfirmsFailures. Such a worker does not say which failed entries its
	// handler has acted on, so failures that ended by this time count as acted on; see
	// journal.unhandled.
	journalWriterStart = 24
	// journalFurthest is a uint32: the number at which the handler last reached a new entry or saved
	// a checkpoint.
	journalFurthest = 32

	journalHeader = 36 // the size of the header
)

// get returns a uint32 of the header. It returns 0 for a task without a journal.
func (j journal) get(offset int) uint32 {
	if len(j) == 0 {
		return 0
	}
	return binary.LittleEndian.Uint32(j[offset:])
}

// time returns a Time of the header. It returns 0 for a task without a journal.
func (j journal) time(offset int) Time {
	if len(j) == 0 {
		return 0
	}
	return Time(binary.LittleEndian.Uint64(j[offset:]))
}

func (j journal) set(offset int, v uint32) { binary.LittleEndian.PutUint32(j[offset:], v) }
func (j journal) add(offset, change int)   { j.set(offset, uint32(int(j.get(offset))+change)) }

func (j journal) setTime(offset int, t Time) {
	binary.LittleEndian.PutUint64(j[offset:], uint64(t))
}

// hasRecordedWork reports whether a worker has added or changed an entry.
func (j journal) hasRecordedWork() bool { return j.time(journalWrittenAt) != 0 }

// all yields each entry with its offset. The journal must not be resized meanwhile.
func (j journal) all() iter.Seq2[int, entry] {
	return func(yield func(int, entry) bool) {
		for offset := journalHeader; offset < len(j); {
			e := j.at(offset)
			if !yield(offset, e) {
				return
			}
			offset += len(e)
		}
	}
}

// at returns the entry that starts at an offset.
func (j journal) at(offset int) entry {
	e := entry(j[offset:])
	return e[:e.size()]
}

// findByName returns the offset and the entry with the given kind and name. The entry is nil if
// there is none.
func (j journal) findByName(kind EntryKind, name string) (int, entry) {
	for offset, e := range j.all() {
		if e.kind() == kind && string(e.name()) == name {
			return offset, e
		}
	}
	return 0, nil
}

// valid reports whether bytes from the disk are a consistent journal.
func (j journal) valid() bool {
	if len(j) < journalHeader {
		return false
	}

	var count, last uint32
	values := 0
	for rest := entry(j[journalHeader:]); len(rest) > 0; rest = rest[rest.size():] {
		// Each check makes it safe to read the fields that the next one needs.
		if len(rest) < entryHeader || !rest.valid() || !rest.validExtension() {
			return false
		}
		if rest.size() > len(rest) || rest.number() <= last {
			return false
		}
		count++
		last = rest.number()
		values += rest.storedBytes()
	}

	return count == j.get(journalCount) &&
		last <= j.get(journalLastNumber) &&
		values == int(j.get(journalValueBytes))
}

// entry is one encoded journal entry: fixed fields, the name, an optional extension, and the value
// if it is inline. The extension is data that only some entries need; see entryExtended.
type entry []byte

// Offsets in an entry.
const (
	entryKind    = 0
	entryState   = 1
	entryFlags   = 2
	entryNameLen = 3 // the length of the name, minus one
	entryNumber  = 4 // uint32
	entryStarted = 8 // Time

	// entryEnded is a Time. For a pending child, it is the deadline for importing the child, or 0.
	entryEnded = 16
	// entryRef is a uint64: the deadline of a sleep or signal, the ID of a child, the revision of a
	// checkpoint, or the failureRef of a failed step.
	entryRef = 24
	// entryValueLen is a uint32: the size of the value. The value of a failed entry is the error
	// text, followed by its detail. That of a step, checkpoint or child can end with its types.
	entryValueLen = 32

	entryValueSum = 36 // uint32: the CRC-32C of the value
	entryPosition = 40 // uint32: the order in which the handler reached it; see entry.position

	entryHeader = 44 // the size of the fixed fields
)

// The flags of an entry.
const (
	// entryAwaited: the task is suspended and waits for this pending entry.
	entryAwaited = 1 << iota
	// entryExternal: the value is a record of KindJournalValue.
	entryExternal
	// entryOmitted: the value did not fit in the journal.
	entryOmitted
	// entryReopened: a retry wants this failed step to run again. durableTask.undoChildFailure also uses
	// the flag for the entry of a child.
	entryReopened
	// entryExtended: a uint32 length and an extension follow the name. The extension depends on the
	// kind of the entry. A signal or message can have an envelope, which is its delivery metadata. A
	// race has its candidates, which are the entries that it waits for. A sleep can have
	// plainSleepExtension, and a checkpoint, or a step or child that is done, a valueExtension. A step
	// whose error has a detail has the beginning of its error text, which the history keeps even if
	// the detail is large.
	entryExtended

	// The remaining bits hold an entryMark, which adds detail to the state, for example that a
	// cancellation interrupted the entry.
	entryMarkShift = 5
	entryMarkBits  = 7 << entryMarkShift
)

// newEntry encodes a pending entry without a value.
func newEntry(kind EntryKind, name string, number uint32, started Time, ref uint64) entry {
	created := make(entry, entryHeader, entryHeader+len(name))
	created = append(created, name...)
	created[entryKind] = byte(kind)
	created[entryState] = byte(EntryPending)
	created[entryNameLen] = byte(len(name) - 1)
	binary.LittleEndian.PutUint32(created[entryNumber:], number)
	binary.LittleEndian.PutUint64(created[entryStarted:], uint64(started))
	created.setRef(ref)
	return created
}

func (e entry) kind() EntryKind    { return EntryKind(e[entryKind]) }
func (e entry) state() EntryState  { return EntryState(e[entryState]) }
func (e entry) has(flag byte) bool { return e[entryFlags]&flag != 0 }
func (e entry) number() uint32     { return binary.LittleEndian.Uint32(e[entryNumber:]) }
func (e entry) started() Time      { return Time(binary.LittleEndian.Uint64(e[entryStarted:])) }
func (e entry) ended() Time        { return Time(binary.LittleEndian.Uint64(e[entryEnded:])) }
func (e entry) ref() uint64        { return binary.LittleEndian.Uint64(e[entryRef:]) }
func (e entry) setRef(v uint64)    { binary.LittleEndian.PutUint64(e[entryRef:], v) }
func (e entry) valueLen() int      { return int(binary.LittleEndian.Uint32(e[entryValueLen:])) }
func (e entry) valueSum() uint32   { return binary.LittleEndian.Uint32(e[entryValueSum:]) }
func (e entry) nameEnd() int       { return entryHeader + int(e[entryNameLen]) + 1 }
func (e entry) name() []byte       { return e[entryHeader:e.nameEnd()] }

// position returns the entry's place in the order in which the handler reached the entries.
// Positions and entry numbers come from the same counter, and are equal unless the entry replaces
// an earlier one or is a signal that arrived early. The position of such a signal is 0 until the
// handler reaches it.
func (e entry) position() uint32     { return binary.LittleEndian.Uint32(e[entryPosition:]) }
func (e entry) setPosition(p uint32) { binary.LittleEndian.PutUint32(e[entryPosition:], p) }

// size returns the length of the encoded entry. e may include later entries.
func (e entry) size() int {
	if e.has(entryExternal | entryOmitted) {
		return e.valueStart()
	}
	return e.valueStart() + e.valueLen()
}

// extensionHeader is the size of the length that precedes an extension.
const extensionHeader = 4

// valueStart returns the offset at which an inline value starts.
func (e entry) valueStart() int {
	n := e.nameEnd()
	if e.has(entryExtended) {
		n += extensionHeader + int(binary.LittleEndian.Uint32(e[n:]))
	}
	return n
}

// inlineValue returns the value, or nothing if it is stored elsewhere.
func (e entry) inlineValue() []byte { return e[e.valueStart():] }

// extension returns the entry's extension, or nil.
func (e entry) extension() []byte {
	if !e.has(entryExtended) {
		return nil
	}
	return e[e.nameEnd()+extensionHeader : e.valueStart()]
}

// withExtension returns a copy of e up to its name, followed by the extension unless that is empty.
func (e entry) withExtension(extension []byte) entry {
	out := make(entry, 0, e.nameEnd()+extensionSize(len(extension)))
	out = append(out, e[:e.nameEnd()]...)
	out[entryFlags] &^= entryExtended
	if len(extension) == 0 {
		return out
	}

	out[entryFlags] |= entryExtended
	out = binary.LittleEndian.AppendUint32(out, uint32(len(extension)))
	return append(out, extension...)
}

// valueExtension returns the extension of a checkpoint or of a step that is done: the save number,
// and then the size of the value's types if it has any. It returns nil if both are 0.
func valueExtension(saveNumber uint64, typesLen uint32) (b []byte) {
	if saveNumber != 0 || typesLen != 0 {
		b = binary.AppendUvarint(b, saveNumber)
	}
	if typesLen != 0 {
		b = binary.AppendUvarint(b, uint64(typesLen))
	}
	return b
}

// saveNumber returns the save number of a checkpoint, or 0 if it has none.
func (e entry) saveNumber() uint64 {
	n, _ := binary.Uvarint(e.extension())
	return n
}

// typesLen returns the size of the types at the end of the value.
func (e entry) typesLen() uint32 {
	if !e.kind().hasTypes() || e.state() != EntryDone {
		return 0
	}
	extension := e.extension()
	_, skipped := binary.Uvarint(extension) // the save number
	size, _ := binary.Uvarint(extension[max(skipped, 0):])
	return uint32(min(size, uint64(e.valueLen())))
}

// hasTypes reports whether the values of this kind can have types.
func (k EntryKind) hasTypes() bool { return k == EntryStep || k == EntryCheckpoint || k == EntryChild }

// extensionSize returns how much an extension of n bytes adds to an entry.
func extensionSize(n int) int {
	if n == 0 {
		return 0
	}
	return extensionHeader + n
}

// validExtension reports whether the extension of an entry from the disk is complete. e may include
// later entries.
func (e entry) validExtension() bool {
	if !e.has(entryExtended) {
		return e.kind() != EntryRace && e.kind() != EntryMessage
	}

	if len(e) < e.nameEnd()+extensionHeader {
		return false
	}
	length := binary.LittleEndian.Uint32(e[e.nameEnd():])
	if length > maxJournalBytes || len(e) < e.valueStart() {
		return false
	}

	envelope := e.envelope()
	if envelope == nil {
		return true
	}
	return len(envelope) >= envelopeMailbox && len(envelope) <= envelopeMailbox+MaxEntryName
}

// detailLen returns the size of the error detail at the end of a failed step's value.
func (e entry) detailLen() int {
	if !e.isFailedStep() || !e.has(entryExtended) {
		return 0
	}
	size := e.ref() & math.MaxUint32 // see failureRef
	return int(min(size, uint64(e.valueLen())))
}

// refRun is set in the ref of a step whose failure was written with JournalWrite.Run. That option
// means that the handler sees only the final failure.
const refRun = 1 << 32

func (e entry) isFailedStep() bool { return e.kind() == EntryStep && e.state() == EntryFailed }

// failedInRun reports whether the entry is a step whose failure was written with JournalWrite.Run.
func (e entry) failedInRun() bool { return e.isFailedStep() && e.ref()&refRun != 0 }

// storedBytes is how much the value counts towards MaxJournalValueBytes.
func (e entry) storedBytes() int {
	if e.has(entryOmitted) {
		return 0
	}
	return e.valueLen()
}

// deadline returns when a sleep ends, a wait times out, or a child that has not been imported
// counts as lost. It returns 0 if there is no deadline.
func (e entry) deadline() Time {
	switch {
	case e.kind() == EntrySleep || e.kind() == EntrySignal:
		return Time(e.ref())
	case e.kind() == EntryChild && e.state() == EntryPending:
		return e.ended()
	}
	return 0
}

// setDeadline sets the deadline of a sleep, or of a wait for a signal.
func (e entry) setDeadline(t Time) { e.setRef(uint64(t)) }

// setImportDeadline sets the deadline of a pending child.
func (e entry) setImportDeadline(t Time) {
	binary.LittleEndian.PutUint64(e[entryEnded:], uint64(t))
}

// child returns the task of a child entry, or 0 for other kinds.
func (e entry) child() ID {
	if e.kind() == EntryChild {
		return ID(e.ref())
	}
	return 0
}

// hasValue reports whether the entry's value has the size and checksum of the given one.
func (e entry) hasValue(value []byte) bool {
	return e.valueLen() == len(value) && e.valueSum() == crc32.Checksum(value, castagnoli)
}

// withOutcome returns a copy of e that has the given state, end time and value, and is neither
// awaited nor marked. storage is entryExternal, entryOmitted, or 0 for an inline value.
func (e entry) withOutcome(state EntryState, ended Time, value []byte, storage byte) entry {
	out := append(entry(nil), e[:e.valueStart()]...)
	out[entryState] = byte(state)
	out[entryFlags] = storage | e[entryFlags]&entryExtended
	binary.LittleEndian.PutUint64(out[entryEnded:], uint64(ended))
	out.setValueLen(len(value))
	binary.LittleEndian.PutUint32(out[entryValueSum:], crc32.Checksum(value, castagnoli))
	if storage == 0 {
		out = append(out, value...)
	}
	return out
}

// omitValue marks a value that is not inline as missing.
func (e entry) omitValue() {
	e[entryFlags] = e[entryFlags]&^(entryAwaited|entryExternal) | entryOmitted
}

func (e entry) setValueLen(n int) { binary.LittleEndian.PutUint32(e[entryValueLen:], uint32(n)) }

// valid reports whether the fixed fields of an entry from the disk are consistent.
func (e entry) valid() bool {
	knownKind := e.kind() != NoEntry && e.kind() < entryKindCount
	knownState := e.state() != 0 && e.state() < entryStateCount
	if !knownKind || !knownState || e.mark() >= entryMarkCount {
		return false
	}

	switch e[entryFlags] & (entryExternal | entryOmitted) {
	case 0: // inline
		return e.valueLen() <= MaxEntryValue
	case entryExternal:
		return e.valueLen() > 0 && e.valueLen() <= MaxEntryValue
	case entryOmitted:
		return true
	}
	return false // both flags are set
}

func (r *record) hasJournal() bool { return r.flags&flagJournal != 0 }

// The following functions change a task's journal, and the caller must have called touch for the
// task. Each may move the journal in the arena.

// journalOf returns a task's journal, or nil.
func (m *Machine) journalOf(rec *record) journal {
	if !rec.hasJournal() {
		return nil
	}
	return m.coldOf(rec).journal
}

// openJournal returns a task's journal, which it creates if necessary.
func (d durableTask) openJournal(m *Machine) journal {
	if !d.rec.hasJournal() {
		cold := m.coldOf(d.rec)
		cold.journal = make(journal, journalHeader)
		m.setCold(d.rec, cold)
		d.rec.flags |= flagJournal
	}
	return m.journalOf(d.rec)
}

// splice replaces length bytes at an offset of the task's journal, and returns the new
// journal.
func (d durableTask) splice(
	m *Machine, journal journal, offset, length int, replacement []byte,
) journal {
	old := m.coldBytes(d.rec)
	journalStart := len(old) - len(journal) // the journal is the last of the cold fields
	at := journalStart + offset
	size := len(old) + len(replacement) - length

	// The arena item starts with its length. Most changes keep the width of that prefix and the
	// item's size class, and are made in place.
	var frame [binary.MaxVarintLen64]byte
	prefix := binary.PutUvarint(frame[:], uint64(len(old)))
	newPrefix := binary.PutUvarint(frame[:], uint64(size))
	fitsInPlace := newPrefix == prefix && memory.SizeFor(prefix+size) == d.rec.cold.Size()
	if fitsInPlace {
		item := m.arena.Get(d.rec.cold, d.rec.cold.Size())
		copy(item, frame[:prefix])
		if len(replacement) != length {
			copy(item[prefix+at+len(replacement):], old[at+length:])
		}
		copy(item[prefix+at:], replacement)
	} else {
		spliced := make([]byte, 0, size)
		spliced = append(spliced, old[:at]...)
		spliced = append(spliced, replacement...)
		spliced = append(spliced, old[at+length:]...)
		m.setColdBytes(d.rec, spliced)
	}

	m.dirty.bytes += max(len(replacement)-length, 0)
	return m.coldBytes(d.rec)[journalStart:]
}

// appendEntry adds a pending entry, and returns the journal and the entry's offset.
func (d durableTask) appendEntry(
	m *Machine, kind EntryKind, name string, started Time, ref uint64, extension []byte,
) (journal, int) {
	journal := d.openJournal(m)
	journal.add(journalLastNumber, 1)
	journal.add(journalCount, 1)

	entry := newEntry(kind, name, journal.get(journalLastNumber), started, ref)
	if len(extension) > 0 {
		entry = entry.withExtension(extension)
	}
	offset := len(journal)
	return d.splice(m, journal, offset, 0, entry), offset
}

// setEntry gives the entry at an offset a state and a value. A value beyond the journal's limit is
// omitted, except a race's.
func (d durableTask) setEntry(
	m *Machine, journal journal, offset int, state EntryState, ended Time, value []byte,
) journal {
	old := journal.at(offset)
	d.dropValue(m, journal, old)

	overLimit := int(journal.get(journalValueBytes))+len(value) > m.bounds.journalValueBytes
	var storage byte // 0 for an inline value
	switch {
	case len(value) == 0:
		// An empty value is always inline.
	case len(value) > MaxEntryValue || (overLimit && old.kind() != EntryRace):
		storage = entryOmitted
	case len(value) > maxInlineValue || len(journal) >= maxInlineJournal:
		storage = entryExternal
		m.journals.putValue(m, valueKey{d.rec.id, old.origin()}, value)
	}

	entry := old.withOutcome(state, ended, value, storage)
	journal.add(journalValueBytes, entry.storedBytes())
	return d.splice(m, journal, offset, len(old), entry)
}

// dropValue releases the value of an entry that is about to be replaced or removed, and updates the
// journal's size.
func (d durableTask) dropValue(m *Machine, journal journal, entry entry) {
	journal.add(journalValueBytes, -entry.storedBytes())
	if entry.has(entryExternal) {
		m.journals.deleteValue(m, valueKey{d.rec.id, entry.origin()})
	}
}

// removeEntries removes the entries for which remove returns true. None of them may be awaited.
func (d durableTask) removeEntries(m *Machine, remove func(entry) bool) {
	journal := m.journalOf(d.rec)
	first := 0      // the offset of the first removed entry, or 0
	var kept []byte // the retained entries that follow the first removed one
	for offset, entry := range journal.all() {
		switch {
		case remove(entry):
			d.dropValue(m, journal, entry)
			journal.add(journalCount, -1)
			if first == 0 {
				first = offset
			}
		case first != 0:
			kept = append(kept, entry...)
		}
	}

	if first != 0 {
		d.splice(m, journal, first, len(journal)-first, kept)
	}
}

// journalUsage holds the quantities that the limits of a journal apply to.
type journalUsage struct {
	entries, bytes, valueBytes int
	lastNumber                 uint32 // the highest number that was assigned
}

func (j journal) usage() journalUsage {
	return journalUsage{
		entries:    int(j.get(journalCount)),
		bytes:      len(j),
		valueBytes: int(j.get(journalValueBytes)),
		lastNumber: j.get(journalLastNumber),
	}
}

func (u *journalUsage) remove(e entry) {
	u.entries--
	u.bytes -= len(e)
	u.valueBytes -= e.storedBytes()
}

// fitsEntry reports whether one more entry fits in the journal.
func (u journalUsage) fitsEntry(limits *bounds, name string, value []byte) bool {
	return u.fitsSizes(limits, entryHeader+len(name), len(value))
}

// fitsSizes reports whether one more entry fits in the journal. size is the length of the entry
// without its value, and valueSize is the length of the value.
func (u journalUsage) fitsSizes(limits *bounds, size, valueSize int) bool {
	return u.entries < limits.journalEntries &&
		u.bytes+size <= maxJournalBytes &&
		u.valueBytes+valueSize <= limits.journalValueBytes &&
		u.lastNumber < math.MaxUint32
}

// validEntry reports whether a name and a value are within the limits of one entry.
func validEntry(name string, value []byte) bool {
	return name != "" && len(name) <= MaxEntryName && len(value) <= MaxEntryValue
}
