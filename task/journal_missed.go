package task

import (
	"bytes"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// A missed step is a step that a task's journal (journal.go) has recorded, but that the handler did
// not reach in its last run. A handler that runs again should pass all its recorded steps, so a
// missed step suggests that a deploy has renamed or removed it. A renamed step repeats its work
// under the new name.
//
// Only the worker knows which steps the handler has reached. It lists the missed ones in
// Outcome.MissedSteps when the handler suspends or completes, and noteMissedSteps stores the list
// in stepState.missed. The list has two uses:
//
//   - Operators see it in Task.MissedSteps, and can search for the affected tasks.
//   - A missed step that has failed does not count as being retried; see cold.activeRetries.

// MaxMissedSteps is the number of missed steps that a task keeps.
const MaxMissedSteps = 10

// noteMissedSteps replaces a task's missed steps by those of a completion or suspension. It ignores
// names that the journal does not have.
func (d durableTask) noteMissedSteps(m *Machine, outcome *Outcome) {
	if !d.rec.hasJournal() || m.level < LevelStepRepairs {
		return
	}
	if outcome.Kind != OutcomeComplete && outcome.Kind != OutcomeSuspend {
		return // the other outcomes report no missed steps, so the old list stays
	}

	names := outcome.MissedSteps
	names = names[:min(len(names), MaxMissedSteps)]
	names = m.journalOf(d.rec).recorded(names)
	missed := newNameList(names)

	steps := m.stepStateOf(d.rec)
	if bytes.Equal(missed, steps.missed) {
		return
	}
	m.touch(d.slot, d.rec)
	steps.missed = missed
	d.setStepState(m, &steps)
}

// noteReached removes a step that the handler has reached from the task's missed steps. A new
// failure of the step then counts as being retried at once, and not only after the handler's next
// report of missed steps. The caller must have called touch.
func (d durableTask) noteReached(m *Machine, step string) {
	steps := m.stepStateOf(d.rec)
	names, _ := steps.missed.decode()
	index := slices.Index(names, step)
	if index < 0 {
		return
	}

	names = slices.Delete(names, index, index+1)
	steps.missed = newNameList(names)
	d.setStepState(m, &steps)
}

// recorded returns those of the names that belong to an entry of the journal.
func (j journal) recorded(names []string) (found []string) {
	for _, name := range names {
		if j.hasEntryNamed(name) {
			found = append(found, name)
		}
	}
	return found
}

// hasEntryNamed reports whether an entry of any kind has the name.
func (j journal) hasEntryNamed(name string) bool {
	for _, e := range j.all() {
		if string(e.name()) == name {
			return true
		}
	}
	return false
}

// nameList is an encoded list of entry names, each preceded by its length. The log and the
// stepState both store missed steps in this form.
type nameList []byte

func newNameList(names []string) (list nameList) {
	for _, name := range names {
		list = wire.AppendBytes(list, name)
	}
	return list
}

// decode returns copies of the names, and whether the encoding is valid.
func (l nameList) decode() (names []string, ok bool) {
	r := newReader(l)
	for r.Len() > 0 {
		names = append(names, strings.Clone(r.Text()))
	}
	return names, !r.Failed()
}

func (o Outcome) missesSteps() bool { return len(o.MissedSteps) > 0 }

// appendMissedSteps ends the encoding of a Finish with one nameList for each outcome. It adds
// nothing unless an outcome has missed steps, so that older versions can read the command.
func (c *Finish) appendMissedSteps(b []byte) []byte {
	if !slices.ContainsFunc(c.Outcomes, Outcome.missesSteps) {
		return b
	}
	for i := range c.Outcomes {
		missed := newNameList(c.Outcomes[i].MissedSteps)
		b = wire.AppendBytes(b, missed)
	}
	return b
}

// readMissedSteps decodes the output of appendMissedSteps. c.Outcomes must have been read already.
func (c *Finish) readMissedSteps(r *reader) {
	if r.Len() == 0 {
		return
	}
	for i := range c.Outcomes {
		missed := nameList(r.Bytes())
		names, ok := missed.decode()
		if !ok {
			r.Fail()
		}
		c.Outcomes[i].MissedSteps = names
	}
}
