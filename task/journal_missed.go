package task

import (
	"bytes"
	"slices"
	"strings"
)

// MaxMissedSteps is the number of missed steps that a task keeps.
const MaxMissedSteps = 10

// nameList is an encoded list of entry names.
type nameList []byte

func newNameList(names []string) (l nameList) {
	for _, name := range names {
		l = appendBytes(l, name)
	}
	return l
}

// decode returns copies of the names, and whether the encoding is valid.
func (l nameList) decode() (names []string, ok bool) {
	r := reader{b: l}
	for len(r.b) > 0 {
		names = append(names, strings.Clone(r.string()))
	}
	return names, !r.bad
}

func (o Outcome) missesSteps() bool { return len(o.MissedSteps) > 0 }

// appendMissedSteps ends the encoding of a Finish. It adds nothing unless an outcome has missed
// steps.
func (c *Finish) appendMissedSteps(b []byte) []byte {
	if !slices.ContainsFunc(c.Outcomes, Outcome.missesSteps) {
		return b
	}
	for i := range c.Outcomes {
		b = appendBytes(b, newNameList(c.Outcomes[i].MissedSteps))
	}
	return b
}

func (c *Finish) readMissedSteps(r *reader) {
	if len(r.b) == 0 {
		return
	}
	for i := range c.Outcomes {
		names, ok := nameList(r.bytes()).decode()
		if !ok {
			r.fail()
		}
		c.Outcomes[i].MissedSteps = names
	}
}

// noteMissedSteps replaces a task's missed steps by those of a completion or suspension. It ignores
// names that the journal does not have.
func (m *Machine) noteMissedSteps(s slot, r *record, o *Outcome) {
	if r.flags&flagJournal == 0 || m.level < LevelStepRepairs || (o.Kind != OutcomeComplete && o.Kind != OutcomeSuspend) {
		return
	}
	st := m.stepStateOf(r)
	missed := newNameList(m.journalOf(r).recorded(o.MissedSteps[:min(len(o.MissedSteps), MaxMissedSteps)]))
	if !bytes.Equal(missed, st.missed) {
		m.touch(s, r)
		st.missed = missed
		m.setStepState(r, &st)
	}
}

// noteReached removes a step from a task's missed steps, so that its new failure counts before the
// handler next suspends. The caller must have called touch.
func (m *Machine) noteReached(r *record, step string) {
	st := m.stepStateOf(r)
	names, _ := st.missed.decode()
	if i := slices.Index(names, step); i >= 0 {
		st.missed = newNameList(slices.Delete(names, i, i+1))
		m.setStepState(r, &st)
	}
}

// recorded returns the names that an entry has.
func (j journal) recorded(names []string) (found []string) {
	for _, name := range names {
		for _, e := range j.all() {
			if string(e.name()) == name {
				found = append(found, name)
				break
			}
		}
	}
	return found
}
