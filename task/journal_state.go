package task

import (
	"bytes"
	"encoding/binary"
	"math"
	"strings"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// stepState is what a task remembers about its steps besides the journal. It holds what must
// outlive the entries that caused it, because entries can be removed: a handler's checkpoint can
// forget earlier entries, and an operator can repair the journal. It is one of the task's cold
// fields, which are kept encoded, and is decoded only when it is needed. Its strings and slices
// alias the encoding, so they are valid only until the task changes.
//
// Invariant: the zero value is not stored, and the fields that a later feature level added are
// encoded only if one of them, or a later one, is set. A state therefore has one encoding, which is
// the same in every version that can represent it, and so is the state hash.
type stepState struct {
	// keyPrefix starts the idempotency keys of the task's steps. If it is empty, the task's ID does.
	// A rerun has the original's prefix, so that a service recognizes a repeated step.
	keyPrefix string

	// iterations numbers the passes of the handler's loops. The steps of each pass have the same
	// names, so the number is part of their idempotency keys, to make the keys differ.
	iterations iterationTable

	// replaced has the key prefixes of the children that a repair removed, for the children that take
	// their places.
	replaced replacedChildren

	// digests identifies recent messages, so that a duplicate is recognized after the first one's
	// entry has been forgotten.
	digests digestList

	// cancel is the graceful cancellation, if any. Invariant: while cancel.At is set and the task is
	// not a dead letter, it has an alarm.
	cancel Cancellation

	// attemptBaseline is the number of attempts before the task last made progress, such as
	// completing a step. Those attempts do not count towards the limit. For example, a task that
	// allows 3 attempts and records a step in attempt 3 has the baseline 2, and may run until
	// attempt 5.
	attemptBaseline uint16

	// childFailureUndone means that the running handler may have seen the failure of a child, and
	// that this failure has since been undone in the journal; see durableTask.undoChildFailure.
	// Invariant: it is set only while the task is running.
	childFailureUndone bool

	// mayRepeatEntries means that a checkpoint has forgotten entries without changing its value.
	// New entries may repeat the forgotten ones, so they are not progress until a checkpoint
	// changes.
	mayRepeatEntries bool

	// shielded means that a graceful cancellation does not interrupt the last suspension. It has no
	// meaning unless the task is suspended.
	shielded bool

	// compensated means that the handler has completed after the cancellation was delivered. Only a
	// finished task has it.
	compensated bool

	// A task whose handler completes without receiving all its messages can be run again for them;
	// see durableTask.keepForMessages. messagesAtStart is the number of messages that were waiting when
	// the current run began, or 0 if the run was not started for messages. lastMessageAtStart is
	// the highest entry.origin, or order of arrival, among those messages.
	//
	// If all those messages are still waiting when the handler completes, the task would run again
	// forever, so it fails instead.
	messagesAtStart, lastMessageAtStart uint32

	// These fields require LevelRun.

	// tokenAtCancel is the token of the lease during which the cancellation was requested. That
	// attempt began without knowing of the cancellation, and may have had an effect that the
	// journal does not show. If it fails, the task therefore runs again to compensate, unless the
	// failure is final.
	tokenAtCancel uint64
	// keptKey is the uniqueKey under which a dead letter receives messages. Invariant: only a dead
	// letter has it.
	keptKey []byte

	// usedSteps means that an attempt has reported a step that the journal does not show. It requires
	// LevelKnownSteps.
	usedSteps bool

	// missed has the entries that the handler had not reached when it last suspended or completed. It
	// requires LevelStepRepairs.
	missed nameList

	// onlyRepeatedSaves means that the last lease that changed the journal only saved checkpoints
	// again, without getting further than an earlier attempt; see change.repeatsSave. It requires
	// levelRepeatedSaves.
	onlyRepeatedSaves bool
}

// emptyStepState is the encoding of the zero value, which is never stored.
var emptyStepState = new(stepState).append(nil)

func (st *stepState) append(b []byte) []byte {
	b = wire.AppendBytes(b, st.keyPrefix)
	b = wire.AppendBytes(b, st.iterations)
	b = wire.AppendBytes(b, st.replaced)
	b = wire.AppendBytes(b, st.digests)
	b = st.cancel.append(b)
	b = wire.AppendUint(b, uint64(st.attemptBaseline))
	b = wire.AppendBool(b, st.childFailureUndone)
	b = wire.AppendBool(b, st.mayRepeatEntries)
	b = wire.AppendUint(b, uint64(st.messagesAtStart))
	b = wire.AppendUint(b, uint64(st.lastMessageAtStart))
	b = wire.AppendBool(b, st.shielded)
	b = wire.AppendBool(b, st.compensated)

	// The remaining fields have no tags, so each is written if it or a later one is set.
	withMissed := len(st.missed) > 0 || st.onlyRepeatedSaves
	withUsedSteps := st.usedSteps || withMissed
	if st.tokenAtCancel != 0 || len(st.keptKey) > 0 || withUsedSteps {
		b = wire.AppendUint(b, st.tokenAtCancel)
		b = wire.AppendBytes(b, st.keptKey)
	}
	if withUsedSteps {
		b = wire.AppendBool(b, st.usedSteps)
	}
	if withMissed {
		b = wire.AppendBytes(b, st.missed)
	}
	if st.onlyRepeatedSaves {
		b = wire.AppendBool(b, true)
	}
	return b
}

func (r *reader) stepState() stepState {
	steps := stepState{
		keyPrefix:          r.Text(),
		iterations:         r.Bytes(),
		replaced:           r.Bytes(),
		digests:            r.Bytes(),
		cancel:             r.cancellation(),
		attemptBaseline:    r.Uint16(),
		childFailureUndone: r.Bool(),
		mayRepeatEntries:   r.Bool(),
		messagesAtStart:    r.Uint32(),
		lastMessageAtStart: r.Uint32(),
		shielded:           r.Bool(),
		compensated:        r.Bool(),
	}

	if r.Len() > 0 {
		steps.tokenAtCancel = r.Uint()
		steps.keptKey = r.Bytes()
	}
	if r.Len() > 0 {
		steps.usedSteps = r.Bool()
	}
	if r.Len() > 0 {
		steps.missed = r.Bytes()
	}
	if r.Len() > 0 {
		steps.onlyRepeatedSaves = r.Bool()
	}
	return steps
}

// stepState decodes the field, which validStepState has accepted or the machine has encoded.
func (c *cold) stepState() stepState { return decodeStepState(c.steps) }

func decodeStepState(b []byte) stepState {
	if len(b) == 0 {
		return stepState{}
	}
	r := newReader(b)
	return r.stepState()
}

// validStepState reports whether bytes from the disk are a stepState or empty.
func validStepState(b []byte) bool {
	if len(b) == 0 {
		return true
	}

	r := newReader(b)
	steps := r.stepState()
	_, namesValid := steps.missed.decode()
	validKey := len(steps.keptKey) == 0 || len(steps.keptKey) == len(uniqueKey{})
	return r.Done() == nil && namesValid && validKey &&
		steps.iterations.valid() &&
		steps.replaced.valid() &&
		len(steps.digests)%digestSize == 0
}

// stepStateOf returns a task's stepState. A change to it must be stored with setStepState.
func (m *Machine) stepStateOf(rec *record) stepState {
	if rec.cold == 0 || m.level < LevelStepRules {
		return stepState{}
	}
	cold := m.coldOf(rec)
	return cold.stepState()
}

// setStepState stores a task's stepState. The caller must have called touch. The journal moves in
// the arena, but its offsets stay valid.
func (d durableTask) setStepState(m *Machine, steps *stepState) {
	cold := m.coldOf(d.rec)
	encoded := steps.append(nil)
	if bytes.Equal(encoded, emptyStepState) {
		encoded = nil
	}

	// An encoding of the same length is overwritten in place, which avoids copying the journal.
	if len(encoded) == len(cold.steps) {
		copy(cold.steps, encoded)
		return
	}
	cold.steps = encoded
	m.setCold(d.rec, cold)
}

// noteProgress restarts the count of failures that max_attempts and the backoff use. The visible
// attempt number keeps increasing. kind is that of the entry that has succeeded. While
// stepState.mayRepeatEntries is set, only a signal counts as progress. Otherwise a loop that
// repeats the same entries could fail forever.
func (d durableTask) noteProgress(m *Machine, kind EntryKind) {
	extra := m.tasks.extra(d.rec)

	// The attempt that is running has not ended, so it is not part of the baseline.
	endedAttempts := extra.attempt
	if d.rec.state == Running {
		endedAttempts -= min(endedAttempts, 1)
	}

	nothingToRestart := extra.failures == 0 && endedAttempts == 0
	if m.level < LevelStepRules || nothingToRestart {
		return
	}
	if kind != EntrySignal && m.stepStateOf(d.rec).mayRepeatEntries {
		return
	}

	d.setBaseline(m, endedAttempts)
	m.resetFailures(d.rec)
	m.updateSummary(d.slot, d.rec, d.rec.state)
}

// setMayRepeatEntries records whether new entries may repeat forgotten ones; see
// stepState.mayRepeatEntries.
func (d durableTask) setMayRepeatEntries(m *Machine, repeats bool) {
	steps := m.stepStateOf(d.rec)
	if steps.mayRepeatEntries == repeats || m.level < LevelStepRules {
		return
	}

	steps.mayRepeatEntries = repeats
	if repeats {
		// The forgotten entries were not progress, so the earlier attempts count again.
		extra := m.tasks.extend(d.rec)
		extra.failures = uint16(min(int(extra.failures)+int(steps.attemptBaseline), math.MaxUint16))
		steps.attemptBaseline = 0
	}
	d.setStepState(m, &steps)
	m.updateSummary(d.slot, d.rec, d.rec.state)
}

func (d durableTask) setBaseline(m *Machine, attempts uint16) {
	if steps := m.stepStateOf(d.rec); steps.attemptBaseline != attempts {
		steps.attemptBaseline = attempts
		d.setStepState(m, &steps)
	}
}

// lastAttempt returns the number of the attempt whose failure would exhaust the limit, unless there
// is further progress.
func lastAttempt(maxAttempts, baseline uint16) uint16 {
	return uint16(min(uint32(maxAttempts)+uint32(baseline), math.MaxUint16))
}

// LastAttempt returns MaxAttempts plus the attempts that preceded the task's last progress.
func (t *Task) LastAttempt() uint16 { return lastAttempt(t.MaxAttempts, t.AttemptBaseline) }

// Inheritance is what a rerun or an imported task takes over from the original besides its journal.
// It requires LevelStepRules.
type Inheritance struct {
	KeyPrefix  string
	Iterations []Iteration // least recently used first
	Digests    []uint64    // of the IDs of recent messages, oldest first
	Replaced   []ReplacedChild
	Cancel     Cancellation // Delivered is lowered to the end of the journal if it is beyond that
}

func (in *Inheritance) append(b []byte) []byte {
	b = wire.AppendBytes(b, in.KeyPrefix)
	b = wire.AppendBytes(b, newIterationTable(in.Iterations))
	b = wire.AppendBytes(b, newDigestList(in.Digests))
	b = wire.AppendBytes(b, newReplacedChildren(in.Replaced))
	return in.Cancel.append(b)
}

func (in *Inheritance) read(r *reader) {
	in.KeyPrefix = r.Text()
	iterations := iterationTable(r.Bytes())
	digests := digestList(r.Bytes())
	replaced := replacedChildren(r.Bytes())
	in.Cancel = r.cancellation()
	if !iterations.valid() || len(digests)%digestSize != 0 || !replaced.valid() {
		r.Fail()
		return
	}

	in.Iterations = iterations.list()
	in.Digests = digests.list()
	in.Replaced = replaced.list()
}

// valid reports whether the inheritance is within the limits of a task's own stepState.
func (in *Inheritance) valid() bool {
	for _, iteration := range in.Iterations {
		if len(iteration.Prefix) > MaxEntryName {
			return false
		}
	}
	for _, child := range in.Replaced {
		if len(child.KeyPrefix) > MaxKeyPrefix {
			return false
		}
	}

	return len(in.KeyPrefix) <= MaxKeyPrefix &&
		len(in.Iterations) <= MaxIterations &&
		len(in.Digests) <= MaxMessages &&
		len(in.Replaced) <= maxReplacedChildren &&
		in.Cancel.valid()
}

// Size approximates the encoded size. It is 0 for nil.
func (in *Inheritance) Size() int {
	if in == nil {
		return 0
	}
	return len(in.append(nil))
}

// inherit gives a task that is being created the state of its original, once its journal has been
// set.
func (d durableTask) inherit(m *Machine, inheritance *Inheritance) {
	if inheritance == nil || m.level < LevelStepRules {
		return
	}

	steps := stepState{
		keyPrefix:  inheritance.KeyPrefix,
		iterations: newIterationTable(inheritance.Iterations),
		digests:    newDigestList(inheritance.Digests),
		replaced:   newReplacedChildren(inheritance.Replaced),
		cancel:     inheritance.Cancel,
	}

	if steps.cancel.Delivered != 0 {
		steps.cancel.Delivered = min(steps.cancel.Delivered, d.openJournal(m).deliveryPoint())
	}
	d.setStepState(m, &steps)
	m.armCancellation(d.rec.id, steps.cancel)
}

// describeSteps fills in the fields of t that come from the task's stepState and journal. t.Reason
// must already be set.
func (t *Task) describeSteps(cold *cold) {
	steps := cold.stepState()
	t.KeyPrefix = strings.Clone(steps.keyPrefix)
	t.AttemptBaseline = steps.attemptBaseline
	t.Cancellation = steps.cancel
	t.MissedSteps, _ = steps.missed.decode()

	t.retried = failedStepAttempt{}
	t.StepRetryAt = 0
	if len(cold.errors) > 0 {
		retries := cold.activeRetries()
		t.retried = lastFailedAttempt(retries)
		t.StepRetryAt = earliestBackoffEnd(retries)
	}

	// The iterations normally come with a page of the journal. No page is read for an empty journal,
	// so they are set here.
	if t.Journal.Total == 0 {
		t.Journal.Iterations = steps.iterations.list()
	}

	t.WaitingFor = nil
	if t.Reason == ReasonWaitingForSignal {
		t.WaitingFor = cold.journal.awaitedMailboxes()
	}
}

// digestList holds the digests of the IDs of a task's most recent messages, oldest first.
type digestList []byte

const digestSize = 8

func newDigestList(digests []uint64) (list digestList) {
	for _, digest := range digests {
		list = binary.BigEndian.AppendUint64(list, digest)
	}
	return list
}

func (l digestList) list() (digests []uint64) {
	for ; len(l) > 0; l = l[digestSize:] {
		digests = append(digests, binary.BigEndian.Uint64(l))
	}
	return digests
}

func (l digestList) has(digest uint64) bool {
	for ; len(l) > 0; l = l[digestSize:] {
		if binary.BigEndian.Uint64(l) == digest {
			return true
		}
	}
	return false
}

// with returns a copy that ends with digest, and has at most limit digests.
func (l digestList) with(digest uint64, limit int) digestList {
	kept := l[max(0, len(l)-(limit-1)*digestSize):]
	return binary.BigEndian.AppendUint64(bytes.Clone(kept), digest)
}
