package task

import (
	"cmp"
	"encoding/binary"
	"math"
	"strconv"
)

// A mailbox is a named queue of the messages that clients have sent to a task (journal_signal.go).
// It has no structure of its own, and consists of entries in the task's journal (journal.go): the
// message entries with its name, and any signal with that name that arrived before its wait.
//
// A handler waits for a message with a pending signal entry. A message moves between entries:
//
//	message entry  --- match --->         signal entry, which has now received it
//	message entry  <-- returns.take ---   signal entry that is cancelled, as when it loses a race
//
// A signal entry receives the oldest message. The message's metadata, its envelope, moves with it.
// Its value stays under the entry number with which it arrived, its origin, because Apply cannot
// move a value that is only on disk.
//
// Invariant: no mailbox has both a message and a signal entry that can still receive one.
//
// An entry's number identifies it in the journal, and its position says when the handler reached it
// (0 if it has not). A race is an entry that waits for the first of several other entries. An
// entry's extension has the data that only some kinds of entry need.

// MaxMessages limits the unreceived messages of a task, and the message IDs that it remembers.
const MaxMessages = 1000

// Offsets in the envelope, which is the extension of a message or signal entry.
const (
	envelopeOrigin  = 0  // uint32: the number under which the message first arrived, or 0
	envelopeDigest  = 4  // uint64: of the message's ID, or 0
	envelopeFlags   = 12 // envelopeStarts and envelopeTold
	envelopeMailbox = 13 // the rest: the mailbox of a signal entry, if that is not its name
)

// The flags of an envelope.
const (
	// envelopeStarts: the message was sent with Signal.Start.
	envelopeStarts = 1 << iota
	// envelopeTold: the message has been sent to the worker, in the result of a write.
	envelopeTold
)

func newEnvelope(origin uint32, digest uint64, starts bool, mailbox string) []byte {
	var flags byte
	if starts {
		flags = envelopeStarts
	}

	b := binary.LittleEndian.AppendUint32(nil, origin)
	b = binary.LittleEndian.AppendUint64(b, digest)
	b = append(b, flags)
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
	if envelope := e.envelope(); envelope != nil {
		origin := binary.LittleEndian.Uint32(envelope[envelopeOrigin:])
		return cmp.Or(origin, e.number())
	}
	return e.number()
}

// digest returns the hash of the ID of the entry's message, or 0.
func (e entry) digest() uint64 {
	if envelope := e.envelope(); envelope != nil {
		return binary.LittleEndian.Uint64(envelope[envelopeDigest:])
	}
	return 0
}

func (e entry) envelopeHas(flag byte) bool {
	envelope := e.envelope()
	return envelope != nil && envelope[envelopeFlags]&flag != 0
}

// hasMailbox reports whether the entry is a signal entry whose mailbox differs from its name.
func (e entry) hasMailbox() bool { return len(e.envelope()) > envelopeMailbox }

// mailbox returns the name of the mailbox that a message is in, or that a signal entry waits on.
func (e entry) mailbox() []byte {
	if e.hasMailbox() {
		return e.envelope()[envelopeMailbox:]
	}
	return e.name()
}

// isReceived reports whether the entry is a signal entry that has its value.
func (e entry) isReceived() bool { return e.kind() == EntrySignal && e.state() == EntryDone }

// isUnreceived reports whether the entry holds a signal or message that the handler has not
// reached. A signal that arrived before its wait satisfies both this and isReceived.
func (e entry) isUnreceived() bool {
	return e.kind() == EntryMessage || (e.isReceived() && e.position() == 0)
}

// noteTold records that the worker has been told of a message, because the result of its write
// includes the entry that holds the message. The result of a decided race includes the message of
// its winner.
func (j journal) noteTold(written entry) {
	told := written
	if written.kind() == EntryRace && written.state() == EntryDone {
		for _, candidate := range j.all() {
			if candidate.isReceived() && candidate.won(written) {
				told = candidate
			}
		}
	}

	if envelope := told.envelope(); envelope != nil && told.state() == EntryDone {
		envelope[envelopeFlags] |= envelopeTold
	}
}

// mailboxView is the result of one scan for a mailbox. Offsets are 0 if there is no such entry.
type mailboxView struct {
	oldest   int  // the offset of the message to receive next
	receiver int  // the offset of the oldest signal entry that can receive one
	own      int  // the offset of the signal entry with the mailbox's name
	racing   bool // the journal has a pending race

	messages, messageBytes int // in all mailboxes
}

// openMailbox scans the journal for a mailbox, and changes nothing. A signal entry whose deadline
// has passed by now cannot receive a message.
func (j journal) openMailbox(name string, now Time) (view mailboxView) {
	for offset, e := range j.all() {
		if e.isOpenRace() {
			view.racing = true
		}
		switch e.kind() {
		case EntryMessage:
			view.messages++
			view.messageBytes += e.storedBytes()
		case EntrySignal:
			if string(e.name()) == name {
				view.own = offset
			}
		default:
			continue
		}
		if string(e.mailbox()) != name {
			continue
		}

		holdsMessage := e.isUnreceived() && !e.hasMailbox()
		canReceive := e.state() == EntryPending && e.endBy(now) == 0
		switch {
		case holdsMessage && (view.oldest == 0 || e.origin() < j.at(view.oldest).origin()):
			view.oldest = offset
		case canReceive && view.receiver == 0:
			view.receiver = offset
		}
	}
	return view
}

// carrying returns a copy of e with the message that the entry from holds. e is either the signal
// entry that receives the message, or a new message entry that returns it to its mailbox.
func (e entry) carrying(from entry) entry {
	mailbox := ""
	if e.hasMailbox() {
		mailbox = string(e.mailbox())
	}
	envelope := newEnvelope(from.origin(), from.digest(), from.envelopeHas(envelopeStarts), mailbox)
	out := e.withExtension(envelope)

	storage := from[entryFlags] & (entryExternal | entryOmitted)
	out[entryState] = byte(EntryDone)
	out[entryFlags] = entryExtended | storage

	// The entry ends when the message arrived, and must not start later than that.
	started := min(e.started(), from.ended())
	binary.LittleEndian.PutUint64(out[entryStarted:], uint64(started))
	copy(out[entryEnded:entryRef], from[entryEnded:])

	copy(out[entryValueLen:entryPosition], from[entryValueLen:]) // the length and the checksum
	return append(out, from.inlineValue()...)
}

// match gives the messages of a mailbox to the entries that wait for them, and reports whether it
// changed the journal. The caller calls resumeIfReady afterwards.
func (d durableTask) match(m *Machine, mailbox string) (changed bool) {
	for {
		view := m.journalOf(d.rec).openMailbox(mailbox, m.now)
		if view.oldest == 0 || view.receiver == 0 {
			return changed
		}

		d.receiveOldest(m, view)
		changed = true
		if view.racing {
			d.decideRaces(m)
		}
		if view.messages <= 1 && view.own == 0 {
			return true // that was the only message, so another scan is not needed
		}
	}
}

// receiveOldest moves the oldest message of a mailbox into its receiver, and removes the entry that
// held it.
func (d durableTask) receiveOldest(m *Machine, view mailboxView) {
	m.touch(d.slot, d.rec)
	journal := m.journalOf(d.rec)
	message := journal.at(view.oldest)
	receiver := journal.at(view.receiver)
	received := receiver.carrying(message)
	progress := journal.countEnd(d.rec, receiver, EntryDone)

	journal.add(journalCount, -1)
	journal = d.splice(m, journal, view.oldest, len(message), nil)
	receiverOffset := view.receiver
	if view.oldest < view.receiver {
		receiverOffset -= len(message)
	}
	d.splice(m, journal, receiverOffset, len(receiver), received)

	if progress {
		d.noteProgress(m, EntrySignal)
	}
}

// returns collects the messages of one task that go back to their mailboxes. The caller walks the
// journal and calls take, and then calls deliver once.
type returns struct {
	m        *Machine
	task     durableTask
	usage    journalUsage // includes the collected messages
	messages []entry      // new message entries, still without numbers
}

func (d durableTask) newReturns(m *Machine) returns {
	return returns{m: m, task: d, usage: m.journalOf(d.rec).usage()}
}

// take cancels the signal entry at an offset, collects its message, and returns the new journal.
//
// Returning the message needs a new entry, so take does nothing if the journal lacks room for that
// entry and for the largest race, which the caller may still add. If removed is set, the signal
// entry is about to be removed, which makes enough room.
func (r *returns) take(j journal, offset int, removed bool) journal {
	signal := j.at(offset)
	mailbox := string(signal.mailbox())
	message := newEntry(EntryMessage, mailbox, 0 /* number */, signal.ended(), 0 /* ref */)
	message = message.carrying(signal)

	size := len(message) + maxRaceBytes
	hasNumber := r.usage.lastNumber < math.MaxUint32
	hasRoom := removed || r.usage.fitsSizes(&r.m.bounds, size, 0 /* valueSize */)
	if !hasNumber || !hasRoom {
		return j
	}
	r.usage.entries++
	r.usage.bytes += len(message)
	r.usage.lastNumber++
	r.messages = append(r.messages, message)

	// The value now belongs to the message, so it is not released, and journalValueBytes does not
	// change. Of its envelope, the signal entry keeps only the mailbox.
	cancelled := signal.withOutcome(EntryCancelled, r.m.now, nil /* value */, 0 /* storage */)
	if envelope := cancelled.envelope(); envelope != nil {
		clear(envelope[:envelopeMailbox])
	}
	return r.task.splice(r.m, j, offset, len(signal), cancelled)
}

// deliver adds the collected messages to the journal again, where other signal entries may receive
// them.
func (r *returns) deliver() {
	if len(r.messages) == 0 {
		return
	}

	journal := r.m.journalOf(r.task.rec)
	var encoded []byte
	for _, message := range r.messages {
		journal.add(journalLastNumber, 1)
		binary.LittleEndian.PutUint32(message[entryNumber:], journal.get(journalLastNumber))
		encoded = append(encoded, message...)
	}
	journal.add(journalCount, len(r.messages))
	journal = r.task.splice(r.m, journal, len(journal), 0 /* length */, encoded)

	// Match each mailbox that has a receiver once, in the order of the messages.
	hasReceiver := map[string]bool{}
	for _, e := range journal.all() {
		if e.kind() == EntrySignal && e.state() == EntryPending {
			hasReceiver[string(e.mailbox())] = true
		}
	}
	for _, message := range r.messages {
		if mailbox := string(message.name()); hasReceiver[mailbox] {
			hasReceiver[mailbox] = false
			r.task.match(r.m, mailbox)
		}
	}
}

// neverReceived is the error of a task that would otherwise run again forever.
const neverReceived = "the handler completed without receiving any of the messages for which it was started: " +
	"check the names of its mailboxes, and see 'rowlock task steps'"

// keepForMessages is called when a handler completes. It returns true if it has restarted or
// failed the task, which must then not be completed.
//
// A message that was sent with Signal.Start would have started a new task if it had arrived a
// moment later. If such a message is unreceived, the task therefore runs again. A run that received
// none of the messages for which it began would repeat forever, so it fails instead.
func (d durableTask) keepForMessages(m *Machine) bool {
	d.returnUntold(m)

	steps := m.stepStateOf(d.rec)
	var (
		mustRunAgain bool
		unreceived   uint32
		lastOrigin   uint32 // of the newest unreceived message
		sinceStart   uint32 // how many of them were already waiting when this run began
	)
	for _, e := range m.journalOf(d.rec).all() {
		if !e.isUnreceived() {
			continue
		}
		mustRunAgain = mustRunAgain || e.envelopeHas(envelopeStarts)
		unreceived++
		lastOrigin = max(lastOrigin, e.origin())
		if e.origin() <= steps.lastMessageAtStart {
			sinceStart++
		}
	}
	if !mustRunAgain {
		return false
	}

	receivedNone := steps.messagesAtStart != 0 && sinceStart >= steps.messagesAtStart
	if receivedNone {
		m.fail(d.slot, d.rec, AttemptError{Cause: CausePermanent, Message: neverReceived}, 0 /* minDelay */)
		return true
	}
	d.restartForMessages(m, unreceived, lastOrigin)
	return true
}

// restartForMessages makes a running task pending, with new counts of attempts and a journal that
// has only its unreceived messages. count is how many there are, and lastOrigin is the origin of
// the newest.
func (d durableTask) restartForMessages(m *Machine, count, lastOrigin uint32) {
	m.leave(d.slot, d.rec)

	// The new run repeats the names of the steps, so it needs other idempotency keys.
	lastNumber := m.journalOf(d.rec).get(journalLastNumber)
	keyPrefix := d.rec.id.String() + "-" + strconv.FormatUint(uint64(lastNumber), 10)
	old := m.stepStateOf(d.rec)
	d.setStepState(m, &stepState{
		keyPrefix:          keyPrefix,
		digests:            old.digests,
		cancel:             old.cancel,
		messagesAtStart:    count,
		lastMessageAtStart: lastOrigin,
	})
	d.removeEntries(m, func(e entry) bool { return !e.isUnreceived() })

	m.clearLostLeases(d.rec)
	extra := m.tasks.extend(d.rec)
	extra.attempt = 0
	extra.deaths = 0
	m.resetFailures(d.rec)

	m.placeBegun(d.rec)
	m.transit(d.slot, d.rec, Pending)
}

// returnUntold returns messages to their mailboxes if pending entries received them during the
// attempt, but the worker never saw them.
func (d durableTask) returnUntold(m *Machine) {
	journal := m.journalOf(d.rec)
	returns := d.newReturns(m)
	for offset := journalHeader; offset < len(journal); offset += len(journal.at(offset)) {
		e := journal.at(offset)
		if e.isUntold() && e.ended() > m.tasks.extra(d.rec).started {
			m.touch(d.slot, d.rec)
			journal = returns.take(journal, offset, false /* removed */)
		}
	}
	if len(returns.messages) == 0 {
		return
	}

	// No other entry may receive the messages, so the remaining waits are cancelled first.
	d.finishEntries(m, func(e entry) (EntryState, string) {
		if e.kind() == EntrySignal || e.kind() == EntryRace {
			return EntryCancelled, ""
		}
		return EntryPending, ""
	})
	returns.deliver()
}

// isUntold reports whether the entry is a wait that has received a message, and no result of a
// write has included that message.
func (e entry) isUntold() bool {
	waitHasReceived := e.isReceived() && e.position() != 0
	return waitHasReceived && e.envelope() != nil && !e.envelopeHas(envelopeTold)
}
