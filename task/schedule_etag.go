package task

import (
	"bytes"
	"cmp"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// A put is built from state that was read earlier, and the schedule may change before the put is
// applied. This file has the checks that keep such a put from doing harm:
//
//   - Someone else has edited or paused the schedule. The put's ETag (etag.go) detects that.
//   - The schedule has fired the tick with which the put starts. repeatsTick detects that.

// etag returns the tag of a schedule, which may be nil.
func (s *schedule) etag() ETag {
	if s == nil {
		return NoETag
	}
	b := appendTerms(nil, &s.spec, &s.policy, s.groupSize > 0)
	b = wire.AppendBytes(b, s.template)
	b = wire.AppendBytes(b, string(s.declared))
	b = append(b, byte(b2i(s.paused)))
	return ETagOf(b)
}

// dropDeclaredPause records that someone has ended a file's pause, or has taken it over.
func (s *schedule) dropDeclaredPause(m *Machine) {
	if s.declaredPause {
		s.declaredPause = false
		s.touchDefinition(m)
	}
}

// storedPolicy returns the policy that the command stores.
func (c *PutSchedule) storedPolicy() SchedulePolicy {
	policy := c.Policy
	policy.Ledger = cmp.Or(policy.Ledger, DefaultScheduleLedger)
	return policy
}

// keeps reports whether the command leaves a schedule as it is, apart from its declaration. stored
// may be nil.
func (c *PutSchedule) keeps(stored *schedule) bool {
	if stored == nil {
		return false
	}
	keepsPauseState := stored.paused || !c.Paused
	sameTemplateKind := (stored.groupSize > 0) == (c.Group != nil)
	return stored.spec == c.Spec && stored.policy == c.storedPolicy() && keepsPauseState &&
		sameTemplateKind && bytes.Equal(stored.template, c.appendTemplate(nil))
}

// overwrites reports whether the command's condition refuses it, by the rule of ETag.Refuses. stored
// may be nil.
func (c *PutSchedule) overwrites(stored *schedule) bool {
	if c.If == AnyETag || c.If == stored.etag() {
		return false
	}
	return !c.keeps(stored) || c.Declared != stored.declared
}

// repeatsTick reports whether the command would set a schedule back to a tick that it may have
// handled since the proposer computed c.Next. stored may be nil.
func (c *PutSchedule) repeatsTick(m *Machine, stored *schedule) bool {
	if m.level < levelEditsRepeatNoTick || stored == nil || stored.paused || c.Paused {
		return false
	}
	keepsTicks := stored.spec == c.Spec && stored.progress.ended == NotEnded
	hasPassed := c.Next != 0 && c.Next <= m.now
	isBehind := stored.next == 0 || c.Next < stored.next
	return !keepsTicks && hasPassed && isBehind
}

func (c *PutSchedule) level() uint32 {
	if c.Declared != "" {
		return LevelETags
	}
	return c.If.level()
}

func (c *DeleteSchedule) level() uint32 { return c.If.level() }
