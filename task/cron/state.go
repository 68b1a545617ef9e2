package cron

import (
	"strings"
	"time"

	"github.com/rowlock/rowlock/task"
)

// Stored parses a spec from the replicated state, in the dialect with which it was stored.
func Stored(s *task.ScheduleSpec) (*Schedule, error) {
	spec := Spec{Expression: s.Expression, Dialect: s.Dialect, TimeZone: s.TimeZone, Jitter: time.Duration(s.Jitter) * time.Microsecond}
	if s.Start != 0 {
		spec.Start = time.UnixMicro(s.Start)
	}
	if s.End != 0 {
		spec.End = time.UnixMicro(s.End)
	}
	return Parse(spec)
}

// Tick returns the nominal and due times of the schedule's first tick after the given time. Both
// are 0 if there is no such tick.
func (s *Schedule) Tick(name string, after task.Time) (nominal, due task.Time) {
	next, ok := s.Next(time.UnixMicro(after))
	if !ok {
		return 0, 0
	}
	return next.UnixMicro(), s.Due(name, next).UnixMicro()
}

// Offset returns the UTC offset of the schedule's time zone at the given time. It returns 0 if the
// zone is unknown, or if commands cannot carry an offset at the feature level.
func Offset(s *task.ScheduleSpec, at task.Time, level uint32) task.ZoneOffset {
	zone, err := location(s.TimeZone)
	if err != nil || level < task.LevelScheduleCalendar {
		return 0
	}
	_, seconds := time.UnixMicro(at).In(zone).Zone()
	return task.ZoneOffset(seconds)
}

// Read parses a spec that a user wrote and sets s.Dialect to the oldest suitable dialect. It
// chooses task.DialectFirst, which members of every version understand, if the expression has the
// same meaning in it or if the feature level allows no other dialect. It chooses
// task.DialectCalendar only if the expression requires it.
func Read(s *task.ScheduleSpec, level uint32) (*Schedule, error) {
	s.Dialect = task.DialectCrond
	parsed, err := Stored(s)
	if err != nil {
		s.Dialect = task.DialectCalendar
		return Stored(s)
	}
	first := *s
	first.Dialect = task.DialectFirst
	if old, err := Stored(&first); err == nil && (level < task.LevelScheduleTerms || sameRule(parsed.rule, old.rule)) {
		*s = first
		return old, nil
	}
	return parsed, nil
}

func sameRule(a, b rule) bool {
	switch a := a.(type) {
	case every:
		return a == b
	case *calendar:
		b, ok := b.(*calendar)
		return ok && sameFields(a.fields, b.fields)
	}
	return false
}

// Shown returns a stored schedule's expression in the current dialect, so that putting the result
// does not change the schedule.
func Shown(stored *task.ScheduleSpec) string {
	s := new(*stored)
	s.Expression = withoutStrayCommas(s.Expression)
	if s.Dialect != task.DialectFirst || (!strings.Contains(s.Expression, "*/") && !strings.Contains(s.Expression, "?")) {
		return s.Expression
	}
	today := *s
	if _, err := Read(&today, task.LevelScheduleTerms); err == nil && today.Dialect == s.Dialect {
		return s.Expression
	}
	fields := strings.Fields(s.Expression)
	if len(fields) < 5 {
		return s.Expression
	}
	days := len(fields) - 3
	weekdays := len(fields) - 1
	for i, f := range fields {
		switch {
		case i == days && strings.HasPrefix(f, "*/"):
			fields[i] = "1-31" + f[1:]
		case i == weekdays && strings.HasPrefix(f, "*/"):
			fields[i] = "0-7" + f[1:]
		case i != days && i != weekdays:
			fields[i] = strings.ReplaceAll(f, "?", "*")
		}
	}
	return strings.Join(fields, " ")
}

// withoutStrayCommas removes commas at the ends of fields. Stored expressions ignore them, but
// Prepare would join or refuse the fields.
func withoutStrayCommas(expression string) string {
	if !strings.Contains(expression, ",") {
		return expression
	}
	lines := strings.Split(expression, "\n")
	for i, line := range lines {
		fields := strings.Fields(line)
		if IsExclusion(line) || len(joinLists(fields)) == len(fields) {
			continue
		}
		for j := range fields {
			fields[j] = strings.Trim(fields[j], ",")
		}
		lines[i] = strings.Join(fields, " ")
	}
	return strings.Join(lines, "\n")
}
