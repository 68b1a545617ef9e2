package task

import "slices"

// LevelScheduleCalendar is the feature level of DialectCalendar, SchedulePolicy.ExpandAll and ZoneOffset.
const LevelScheduleCalendar = level5

func (c *PutSchedule) level() uint32 {
	switch {
	case c.Spec.Dialect == DialectCalendar || c.Policy.ExpandAll || c.Offset != 0:
		return LevelScheduleCalendar
	case termsPresence(&c.Spec, &c.Policy, c.Group != nil) != 0:
		return LevelScheduleTerms
	}
	return max(LevelFeatures, c.Template.level())
}

// levelOfTicks is the feature level of a command that fires a schedule.
func levelOfTicks(c Command) uint32 {
	offsets := false
	switch c := c.(type) {
	case *TriggerSchedule:
		offsets = c.Offset != 0
	case *BackfillSchedule:
		offsets = len(c.Offsets) > 0
	case *FireSchedules:
		offsets = slices.ContainsFunc(c.Ticks, func(t ScheduleTick) bool { return t.Offset != 0 })
	}
	if offsets {
		return LevelScheduleCalendar
	}
	return LevelFeatures
}
