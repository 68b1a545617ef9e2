package cron

import (
	"errors"
	"fmt"
	"strings"
	"time"

	netcron "github.com/netresearch/go-cron"

	"github.com/rowlock/rowlock/task"
)

// A rule computes the ticks of a schedule, the times at which it fires. parseRule turns each line
// of an expression into one of these rules:
//
//	calendar   the local times that match cron fields, as in "30 9 * * mon-fri"
//	every      an interval of elapsed time, as in "@every 90s"
//	everyDays  an interval of calendar days, as in "@every 3d" (days.go)
//
// inYears (year.go) and except (except.go) restrict another rule, and a ruleUnion combines the
// rules of several lines.
//
// A wall time, or reading, is what a clock in the schedule's time zone shows. It is represented as
// a time.Time in UTC with the same date and time of day, so that arithmetic on it is not affected
// by daylight saving time. The functions at the end of this file convert between wall times and
// instants.

const (
	// maxExpression is the maximum length of one line of an expression, in bytes.
	maxExpression = 256
	// maxExpressions is the maximum total length of an expression's lines, in bytes, not counting
	// excluded dates.
	maxExpressions = 1024
	// maxEvery is the longest duration of @every.
	maxEvery = 366 * 24 * time.Hour
	// searchYears limits the search for the next tick. The next 29 February can be eight years away.
	searchYears = 9
	// maxSegments limits the number of changes of a zone's UTC offset that one search examines.
	maxSegments = 64

	day = 24 * time.Hour
	// everyHour is the bit set of an hour field that matches all 24 hours.
	everyHour = 1<<24 - 1
)

// grammar summarizes the valid expressions for error messages.
const grammar = `want 5 or 6 fields such as "30 9 * * mon-fri", or @hourly, @daily, @weekly, @monthly, @yearly or "@every 90s"`

// parseRule parses the expression of a spec. spec.Dialect is the version of the syntax. The oldest,
// task.DialectFirst, allows only one line, and only the newest, task.DialectCalendar, has excluded
// dates.
func parseRule(spec Spec, zone *time.Location) (rule, error) {
	text := strings.TrimSpace(spec.Expression)
	switch {
	case text == "":
		return nil, fieldErrorf("expression", "is required: %s", grammar)
	case spec.Dialect == task.DialectFirst:
		return parseLine(text, spec, zone)
	}

	var excluded *exclusions
	if spec.Dialect == task.DialectCalendar {
		var err error
		text, excluded, err = cutExclusions(spec.Expression)
		if err != nil {
			return nil, err
		}
	}
	if len(text) > maxExpressions {
		return nil, fieldErrorf("expression", "has %d bytes, but may have at most %d in all its lines",
			len(text), maxExpressions)
	}

	var rules ruleUnion
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" {
			continue
		}
		parsed, err := parseLine(line, spec, zone)
		if err != nil {
			return nil, err
		}
		if excluded != nil {
			parsed = &except{rule: parsed, zone: zone, dates: excluded}
		}
		rules = append(rules, parsed)
	}

	if len(rules) == 1 {
		return rules[0], nil
	}
	return rules, nil
}

// parseLine parses one line of an expression.
func parseLine(text string, spec Spec, zone *time.Location) (rule, error) {
	switch {
	case len(text) > maxExpression:
		return nil, fieldErrorf("expression", "has %d bytes, but may have at most %d",
			len(text), maxExpression)
	case strings.Contains(text, "TZ="):
		return nil, fieldErrorf("expression", "%q names a time zone: set time_zone instead", text)
	}

	calendarDialect := spec.Dialect == task.DialectCalendar
	if period, ok := strings.CutPrefix(text, "@every"); ok {
		if days, ok := cutDays(period); ok && calendarDialect {
			return newEveryDays(days, spec.Start, zone)
		}
		return parseEvery(strings.TrimSpace(period), spec.Start)
	}
	if list := strings.Fields(text); len(list) == fieldsWithYear && calendarDialect {
		return parseWithYear(list, spec, zone)
	}
	return parseCalendar(text, spec.Dialect, zone)
}

// parseCalendar parses a line of five or six fields, or a shorthand such as @daily.
func parseCalendar(text string, dialect task.ScheduleDialect, zone *time.Location) (rule, error) {
	var fields *netcron.SpecSchedule
	var err error
	if dialect == task.DialectFirst {
		fields, err = parseFirstDialect(text)
	} else {
		fields, err = parseFields(text, dialect)
	}
	if err != nil {
		return nil, fieldErrorf("expression", "%q can't be read: %v", text, err)
	}

	epoch := time.Unix(0, 0).UTC()
	if fields.Next(epoch).IsZero() {
		problem := fmt.Sprintf("%q never fires: no matching day occurs within %d years", text, searchYears)
		return nil, &FieldError{Field: "expression", Problem: problem, NeverFires: true}
	}

	allHours := fields.Hour&everyHour == everyHour
	return &calendar{fields: fields, zone: zone, elapsed: allHours}, nil
}

// parseFirstDialect parses an expression in task.DialectFirst, exactly as the versions that stored
// that dialect did.
func parseFirstDialect(text string) (*netcron.SpecSchedule, error) {
	const options = netcron.SecondOptional | netcron.Minute | netcron.Hour |
		netcron.Dom | netcron.Month | netcron.Dow |
		netcron.Descriptor | netcron.DowOrDom
	parser := netcron.MustNewParser(options).WithMaxSearchYears(searchYears)
	parsed, err := parser.Parse(text)
	if err != nil {
		return nil, err
	}

	fields, ok := parsed.(*netcron.SpecSchedule)
	if !ok {
		return nil, errors.New(grammar)
	}
	fields.MaxSearchYears = searchYears
	fields.DowOrDom = true
	return fields, nil
}

// parseEvery parses the duration of an @every line. The intervals are counted from start, rounded
// up to a second, or from the Unix epoch if start is zero.
func parseEvery(text string, start time.Time) (rule, error) {
	period, err := time.ParseDuration(text)
	if err != nil {
		return nil, fieldErrorf("expression",
			"@every needs a duration such as 30s, 15m or 1h30m, not %q", text)
	}
	if period < time.Second || period > maxEvery || period%time.Second != 0 {
		return nil, fieldErrorf("expression",
			"@every %s must be whole seconds, from 1s to %s", text, maxEvery)
	}

	anchor := time.Unix(0, 0)
	if !start.IsZero() {
		anchor = start.Add(time.Second - 1).Truncate(time.Second)
	}
	return every{anchor: anchor.Unix(), period: int64(period / time.Second)}, nil
}

// ruleUnion fires whenever one of its rules does.
type ruleUnion []rule

func (s ruleUnion) next(after time.Time) (first time.Time) {
	for _, r := range s {
		at := r.next(after)
		if at.IsZero() {
			continue
		}
		if first.IsZero() || at.Before(first) {
			first = at
		}
	}
	return first
}

// every fires at the multiples of a period since an anchor, both in seconds.
type every struct{ anchor, period int64 }

func (e every) next(after time.Time) time.Time {
	// Both the seconds and the periods are rounded down, so the end of the next period is strictly
	// later than after.
	passed := after.Unix() - e.anchor
	periods := passed / e.period
	if passed < 0 && passed%e.period != 0 {
		periods-- // the division has rounded toward zero
	}
	return time.Unix(e.anchor+(periods+1)*e.period, 0)
}

// calendar fires at the wall clock times that match fields.
//
// The fields are matched against wall times, one segment at a time. A segment is a period in which
// the zone's UTC offset is constant. go-cron therefore never sees a change of offset, and next
// alone determines the behavior at daylight saving transitions.
type calendar struct {
	fields *netcron.SpecSchedule
	zone   *time.Location

	// elapsed is set if every hour matches. The rule then follows elapsed time when the clock is
	// changed: a skipped wall time does not fire, and a repeated one fires twice. Otherwise, a
	// skipped wall time fires at the transition, and a repeated one fires only the first time.
	elapsed bool
}

func (c *calendar) next(after time.Time) time.Time {
	at := after.In(c.zone) // an instant in the segment that is searched
	reading := wall(at)    // a match must be later than this wall time
	for range maxSegments {
		// If the clock was set back at the start of the segment, its first wall times have already
		// occurred, so skip them unless repeated times fire twice.
		start, end := zoneBounds(at)
		if seen := repeatedUntil(start); !c.elapsed && reading.Before(seen) {
			reading = seen.Add(-time.Nanosecond)
		}

		match := c.fields.Next(reading)
		if match.IsZero() {
			return match
		}
		found := match.Add(wallCorrection(at))
		if end.IsZero() || found.Before(end) {
			return found
		}

		// The match is beyond the segment, where its offset is not valid. Continue in the next one.
		at = end.In(c.zone)
		reading = wall(at)
		if !c.elapsed && match.Before(reading) { // the transition skips the matching time
			return at
		}
		reading = reading.Add(-time.Nanosecond) // so that the segment's first wall time can match
	}
	return time.Time{}
}

// zoneBounds is t.ZoneBounds with an end that is after t. Where a zone is described by a recurring
// rule, the standard library ends the last period of a year after 365 days, also for times on the
// last day of a leap year.
func zoneBounds(t time.Time) (start, end time.Time) {
	start, end = t.ZoneBounds()
	if !end.IsZero() && !end.After(t) {
		end = end.Add(day)
	}
	return start, end
}

// firstInstantAt returns the first instant at which the wall clock in zone shows reading or later.
// reading is represented as UTC.
func firstInstantAt(reading time.Time, zone *time.Location) time.Time {
	at := reading.Add(-day).In(zone)
	for range maxSegments {
		found := reading.Add(wallCorrection(at))
		if found.Before(at) { // a transition skipped this wall time
			break
		}
		_, end := zoneBounds(at)
		if end.IsZero() || found.Before(end) {
			return found
		}
		at = end.In(zone)
	}
	return at
}

// wall returns the wall clock time of t, represented as UTC.
func wall(t time.Time) time.Time {
	year, month, monthDay := t.Date()
	hour, minute, second := t.Clock()
	return time.Date(year, month, monthDay, hour, minute, second, t.Nanosecond(), time.UTC)
}

// wallCorrection returns the duration to add to wall(t) to obtain t. It is the negated UTC offset.
func wallCorrection(t time.Time) time.Duration {
	_, offset := t.Zone()
	return -time.Duration(offset) * time.Second
}

// repeatedUntil returns the wall time that the clock had reached just before the offset changed at
// start. If the clock was set back, the wall times before the result occur for the second time.
func repeatedUntil(start time.Time) time.Time {
	if start.IsZero() {
		return start
	}
	before := start.Add(-time.Nanosecond)
	return start.UTC().Add(-wallCorrection(before))
}
