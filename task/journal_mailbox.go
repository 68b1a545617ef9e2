package task

import (
	"encoding/binary"
	"math"
	"slices"
	"strconv"
)

// A mailbox consists of the message entries with its name, and of any signal with that name that
// arrived before its wait. A signal entry receives the oldest of them. A message's value stays
// under the entry number with which it arrived (its origin), because Apply cannot move a value that
// is only on disk.
//
// Invariant: no mailbox has both a message and a signal entry that can still receive one.

// MaxMessages is the number of unreceived messages of a task, and the number of message IDs that it
// remembers.
const MaxMessages = 1000

// Offsets in the envelope, which is the extension of a message or signal entry.
const (
	envelopeOrigin  = 0  // uint32: the number under which the message first arrived, or 0
	envelopeDigest  = 4  // uint64: of the message's ID, or 0
	envelopeFlags   = 12 // envelopeStarts and envelopeTold
	envelopeMailbox = 13 // the rest: the mailbox of a signal entry, if that is not its name
)

const (
	// envelopeStarts: the message was sent with Signal.Start.
	envelopeStarts = 1 << iota
	// envelopeTold: the message has been sent to the worker, in the result of a write.
	envelopeTold
)

func newEnvelope(origin uint32, digest uint64, starts bool, mailbox string) []byte {
	b := binary.LittleEndian.AppendUint32(nil, origin)
	b = binary.LittleEndian.AppendUint64(b, digest)
	b = append(b, byte(b2i(starts))*envelopeStarts)
	return append(b, mailbox...)
}

// envelope returns the entry's envelope, or nil.
func (e entry) envelope() []byte {
	if e.kind() != EntrySignal && e.kind() != EntryMessage {
		return nil
	}
	return e.extension()
}

// origin is the number in the key of the entry's value. It also orders the messages of a mailbox.
func (e entry) origin() uint32 {
	if v := e.envelope(); v != nil {
		return first(binary.LittleEndian.Uint32(v[envelopeOrigin:]), e.number())
	}
	return e.number()
}

func (e entry) digest() uint64 {
	if v := e.envelope(); v != nil {
		return binary.LittleEndian.Uint64(v[envelopeDigest:])
	}
	return 0
}

func (e entry) envelopeHas(flag byte) bool {
	v := e.envelope()
	return v != nil && v[envelopeFlags]&flag != 0
}

// noteTold records that the result of a write includes e and, if that is a race, its winner.
func (j journal) noteTold(e entry) {
	if race := e; race.kind() == EntryRace && race.state() == EntryDone {
		for _, candidate := range j.all() {
			if candidate.isReceived() && candidate.won(race) {
				e = candidate
			}
		}
	}
	if v := e.envelope(); v != nil && e.state() == EntryDone {
		v[envelopeFlags] |= envelopeTold
	}
}

func (e entry) hasMailbox() bool { return len(e.envelope()) > envelopeMailbox }

func (e entry) mailbox() []byte {
	if e.hasMailbox() {
		return e.envelope()[envelopeMailbox:]
	}
	return e.name()
}

func (e entry) isReceived() bool { return e.kind() == EntrySignal && e.state() == EntryDone }

// isUnreceived reports whether the entry holds a signal or message that the handler has not reached.
func (e entry) isUnreceived() bool {
	return e.kind() == EntryMessage || (e.isReceived() && e.position() == 0)
}

func (j journal) unreceived() (n uint32) {
	for _, e := range j.all() {
		n += uint32(b2i(e.isUnreceived()))
	}
	return n
}

// awaitedMailboxes returns the sorted names of the signals and mailboxes that a suspended task
// waits for.
func (j journal) awaitedMailboxes() (names []string) {
	for e := range j.watched() {
		if e.kind() == EntrySignal {
			names = append(names, string(e.mailbox()))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// mailboxView is the result of one scan for a mailbox. Offsets are 0 if there is no such entry.
type mailboxView struct {
	oldest   int // the message to receive next
	receiver int // the oldest signal entry that can receive one
	own      int // the signal entry with the mailbox's name
	racing   bool

	messages, messageBytes int // in all mailboxes
}

func (j journal) openMailbox(name string, now Time) (v mailboxView) {
	for offset, e := range j.all() {
		v.racing = v.racing || e.isOpenRace()
		if e.kind() == EntryMessage {
			v.messages++
			v.messageBytes += e.storedBytes()
		} else if e.kind() != EntrySignal {
			continue
		} else if string(e.name()) == name {
			v.own = offset
		}
		switch {
		case string(e.mailbox()) != name:
		case e.isUnreceived() && !e.hasMailbox() && (v.oldest == 0 || e.origin() < j.at(v.oldest).origin()):
			v.oldest = offset
		case e.state() == EntryPending && e.endBy(now) == 0 && v.receiver == 0:
			v.receiver = offset
		}
	}
	return v
}

// carrying returns a copy of e with the message that the entry from holds. e is either the signal
// entry that receives the message, or a new message entry that returns it to its mailbox.
func (e entry) carrying(from entry) entry {
	mailbox := ""
	if e.hasMailbox() {
		mailbox = string(e.mailbox())
	}
	out := e.withExtension(newEnvelope(from.origin(), from.digest(), from.envelopeHas(envelopeStarts), mailbox))
	out[entryState] = byte(EntryDone)
	out[entryFlags] = entryExtended | from[entryFlags]&(entryExternal|entryOmitted)
	binary.LittleEndian.PutUint64(out[entryStarted:], uint64(min(e.started(), from.ended())))
	copy(out[entryEnded:entryRef], from[entryEnded:])
	copy(out[entryValueLen:entryPosition], from[entryValueLen:])
	return append(out, from.inlineValue()...)
}

// match gives the messages of a mailbox to the entries that wait for them, and reports whether it
// changed the journal. The caller calls resumeIfReady afterwards.
func (m *Machine) match(s slot, r *record, mailbox string) (changed bool) {
	for {
		j := m.journalOf(r)
		v := j.openMailbox(mailbox, m.now)
		if v.oldest == 0 || v.receiver == 0 {
			return changed
		}
		m.touch(s, r)
		message := j.at(v.oldest)
		receiver := j.at(v.receiver)
		received := receiver.carrying(message)
		progress := j.countEnd(r, receiver, EntryDone)
		j.add(journalCount, -1)
		j = m.spliceJournal(r, j, v.oldest, len(message), nil)
		if v.oldest < v.receiver {
			v.receiver -= len(message)
		}
		m.spliceJournal(r, j, v.receiver, len(receiver), received)
		changed = true
		if progress {
			m.noteProgress(s, r, EntrySignal)
		}
		if v.racing {
			m.decideRaces(s, r)
		}
		if v.messages <= 1 && v.own == 0 { // that was the only message
			return true
		}
	}
}

// returns collects messages that go back to their mailboxes.
type returns struct {
	m        *Machine
	r        *record
	usage    journalUsage
	messages []entry
}

func (m *Machine) newReturns(r *record) returns {
	return returns{m: m, r: r, usage: m.journalOf(r).usage()}
}

// take cancels the signal entry at an offset, and collects its message. Returning the message needs
// a new entry, so take does nothing if the journal lacks room for that entry and for the largest
// race, which the caller may still add. If removed is set, the signal entry is about to be removed,
// which makes enough room.
func (t *returns) take(j journal, offset int, removed bool) journal {
	e := j.at(offset)
	message := newEntry(EntryMessage, string(e.mailbox()), 0, e.ended(), 0).carrying(e)
	if t.usage.lastNumber == math.MaxUint32 || (!removed && !t.usage.fitsSizes(&t.m.bounds, len(message)+maxRaceBytes, 0)) {
		return j
	}
	t.usage.entries++
	t.usage.bytes += len(message)
	t.usage.lastNumber++
	t.messages = append(t.messages, message)
	cancelled := e.withOutcome(EntryCancelled, t.m.now, nil, 0)
	if v := cancelled.envelope(); v != nil {
		clear(v[:envelopeMailbox])
	}
	return t.m.spliceJournal(t.r, j, offset, len(e), cancelled) // the value stays, and so does journalValueBytes
}

// deliver adds the messages to the journal again.
func (t *returns) deliver(s slot) {
	if len(t.messages) == 0 {
		return
	}
	j := t.m.journalOf(t.r)
	var encoded []byte
	var mailboxes []string
	for _, e := range t.messages {
		j.add(journalLastNumber, 1)
		binary.LittleEndian.PutUint32(e[entryNumber:], j.get(journalLastNumber))
		encoded = append(encoded, e...)
		mailboxes = append(mailboxes, string(e.name()))
	}
	j.add(journalCount, len(t.messages))
	j = t.m.spliceJournal(t.r, j, len(j), 0, encoded)
	waiting := map[string]bool{}
	for _, e := range j.all() {
		if e.kind() == EntrySignal && e.state() == EntryPending {
			waiting[string(e.mailbox())] = true
		}
	}
	for _, name := range mailboxes {
		if waiting[name] {
			waiting[name] = false
			t.m.match(s, t.r, name)
		}
	}
}

const neverReceived = "the handler completed without receiving any of the messages for which it was started: " +
	"check the names of its mailboxes, and see 'rowlock task steps'"

// keepForMessages is called when a handler completes. If a message that was sent with Start is
// unreceived, it runs the task again with an empty journal and returns true. A run that received
// none of the messages for which it began would repeat forever, so it fails instead.
func (m *Machine) keepForMessages(s slot, r *record) bool {
	m.returnUntold(s, r)
	st := m.stepStateOf(r)
	var held, heldUpTo, left uint32
	starts := false
	for _, e := range m.journalOf(r).all() {
		if e.isUnreceived() {
			starts = starts || e.envelopeHas(envelopeStarts)
			held++
			heldUpTo = max(heldUpTo, e.origin())
			left += uint32(b2i(e.origin() <= st.lastMessageAtStart))
		}
	}
	switch {
	case !starts:
		return false
	case st.messagesAtStart != 0 && left >= st.messagesAtStart:
		m.fail(s, r, CausePermanent, neverReceived, 0)
		return true
	}
	m.leave(s, r)
	st = m.stepStateOf(r)
	prefix := r.id.String() + "-" + strconv.FormatUint(uint64(m.journalOf(r).get(journalLastNumber)), 10)
	m.setStepState(r, &stepState{keyPrefix: prefix, digests: st.digests, cancel: st.cancel, messagesAtStart: held, lastMessageAtStart: heldUpTo})
	m.removeEntries(r, func(e entry) bool { return !e.isUnreceived() })
	m.clearLostLeases(r)
	x := m.tasks.extend(r)
	x.attempt = 0
	x.deaths = 0
	m.resetFailures(r)
	m.placeBegun(r)
	m.transit(s, r, Pending)
	return true
}

// returnUntold returns messages to their mailboxes if pending entries received them during the
// attempt, but the worker never saw them.
func (m *Machine) returnUntold(s slot, r *record) {
	j := m.journalOf(r)
	returns := m.newReturns(r)
	for offset := journalHeader; offset < len(j); offset += len(j.at(offset)) {
		e := j.at(offset)
		if e.isReceived() && e.position() != 0 && e.envelope() != nil && !e.envelopeHas(envelopeTold) && e.ended() > m.tasks.extra(r).started {
			m.touch(s, r)
			j = returns.take(j, offset, false)
		}
	}
	if len(returns.messages) > 0 { // no other entry may receive them
		m.finishEntries(s, r, func(e entry) (EntryState, string) {
			if e.kind() == EntrySignal || e.kind() == EntryRace {
				return EntryCancelled, ""
			}
			return EntryPending, ""
		})
		returns.deliver(s)
	}
}
