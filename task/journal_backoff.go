package task

import (
	"bytes"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/internal/base/protocol"
)

// A step that waits for its retry has two entries: its failure, and a sleep named "NAME (retry)",
// which is its backoff. The write that records the step's result or its final failure removes both.
// A sleep with such a name is a backoff unless its worker said otherwise.

// plainSleep is the extension of a sleep that is named like a backoff, but is not one.
const plainSleep = "p"

// NamesBackoff reports whether an entry with this kind and name is a step's backoff, unless it is
// marked as a plain sleep.
func NamesBackoff(kind EntryKind, name string) bool {
	return kind == EntrySleep && strings.HasSuffix(name, protocol.RetrySuffix)
}

// BackoffName returns the name of the sleep between the attempts of a step.
func BackoffName(step string) string { return step + protocol.RetrySuffix }

// BackoffOf reports whether the entry is the backoff of a step.
func (e *JournalEntry) BackoffOf(step string) bool {
	return e.Kind == EntrySleep && !e.PlainSleep && e.Name == step+protocol.RetrySuffix
}

// delayedStep returns the name of the step whose backoff e is, or false if e is not a backoff.
func (e entry) delayedStep() (name []byte, ok bool) {
	if e.kind() != EntrySleep || e.has(entryExtended) {
		return nil, false
	}
	return bytes.CutSuffix(e.name(), []byte(protocol.RetrySuffix))
}

func (e entry) isBackoff() bool {
	_, ok := e.delayedStep()
	return ok
}

// backoffOf returns the backoff of a step, or nil.
func (j journal) backoffOf(step string) entry {
	if _, e := j.named(EntrySleep, step+protocol.RetrySuffix); e != nil && e.isBackoff() {
		return e
	}
	return nil
}

// retrying returns the names of the steps that have a backoff. The failure of any other step is final.
func (j journal) retrying() map[string]bool {
	names := map[string]bool{}
	for _, e := range j.all() {
		if name, ok := e.delayedStep(); ok {
			names[string(name)] = true
		}
	}
	return names
}

// stepRetry is a failed step that will run again once its backoff has ended.
type stepRetry struct{ step, backoff entry }

// retries returns the steps that are being retried, in the order in which they failed. The entries
// alias the journal.
func (j journal) retries() (retries []stepRetry) {
	backoffs := map[string]entry{}
	for _, e := range j.all() {
		if name, ok := e.delayedStep(); ok && e.state() != EntryCancelled {
			backoffs[string(name)] = e
		}
	}
	if len(backoffs) == 0 {
		return nil
	}
	for _, e := range j.all() {
		if backoff := backoffs[string(e.name())]; backoff != nil && e.kind() == EntryStep && e.state() == EntryFailed {
			retries = append(retries, stepRetry{e, backoff})
		}
	}
	return retries
}

// activeRetries returns the retries of the steps that the handler has not missed. A missed step
// keeps its entries, because a later deploy may reach it again, but nothing is retrying it.
func (c *cold) activeRetries() []stepRetry {
	retries := c.journal.retries()
	if len(retries) == 0 {
		return nil
	}
	missed, _ := c.stepState().missed.decode()
	return slices.DeleteFunc(retries, func(r stepRetry) bool { return slices.Contains(missed, string(r.step.name())) })
}

func (m *Machine) activeRetries(r *record) []stepRetry {
	if r.flags&flagJournal == 0 {
		return nil
	}
	c := m.coldOf(r)
	return c.activeRetries()
}

// nextRetry returns when the earliest backoff that a suspended task waits for ends, or 0.
func nextRetry(retries []stepRetry) (at Time) {
	for _, r := range retries {
		if d := r.backoff.deadline(); r.backoff.has(entryAwaited) && (at == 0 || d < at) {
			at = d
		}
	}
	return at
}

func (*Retry) opcode() opcode    { return opRetry }
func (c *Retry) level() uint32   { return keepLevel(c.KeepDependencies) }
func (*Retry) creates() creation { return creation{} }

func (c *Retry) needs(w *needWalk) {
	for _, id := range c.IDs {
		w.change(&Correct{ID: id, Retry: true})
	}
}

func (c *Retry) apply(m *Machine) Result {
	return m.applyToTasks(c.IDs, None, func(s slot, r *record) Code {
		if c.KeepDependencies && m.hasFailedParent(r.id) {
			return DependencyFailed
		}
		return m.retryNow(s, r)
	})
}

// retryNow is an operator's retry, which also ends the backoffs of the task's steps. Other sleeps
// and waits continue: the handler suspends on them again after it has run the steps.
func (m *Machine) retryNow(s slot, r *record) Code {
	waitsForParents := r.state == Blocked && !m.isSuspended(r)
	if r.state == Running || waitsForParents || !m.retriesStep(r) {
		return m.retry(s, r)
	}
	m.touch(s, r)
	for _, retry := range m.journalOf(r).retries() {
		if e := retry.backoff; e.state() == EntryPending {
			e.setRef(uint64(min(e.deadline(), m.now)))
		}
	}
	m.expireEntries(s, r)
	if m.isSuspended(r) {
		m.toPending(s, r)
	}
	return m.retry(s, r)
}

// retriesStep reports whether a task has a step that retryNow would run.
func (m *Machine) retriesStep(r *record) bool {
	return m.level >= LevelStepRepairs && len(m.activeRetries(r)) > 0
}
