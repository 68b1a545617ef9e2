package cron

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	netcron "github.com/netresearch/go-cron"

	"github.com/rowlock/rowlock/task"
)

// This file parses the fields of a native cron expression:
//
//	[second]  minute  hour  day of the month  month  day of the week
//
// A field is a comma-separated list of items. An item is *, a value or a range, with an optional
// step, as in 9-17/2. The two day fields also accept special items, whose day depends on the month,
// such as L for the last day or tue#1 for the first Tuesday.
//
// The result is go-cron's SpecSchedule, which has a bit set of values for each field, and a
// constraint for each special item. go-cron finds the times that match it (rule.go).

const (
	// fieldsFromMinute and fieldsFromSecond are the numbers of fields in an expression without and
	// with the second.
	fieldsFromMinute = 5
	fieldsFromSecond = 6
	// weekdayCount is the number of days in a week.
	weekdayCount = 7
	// shortName is the minimum length of an abbreviated name of a month or weekday.
	shortName = 3
)

// field describes one field of a cron expression.
type field struct {
	name     string
	min, max int
	words    []string // full names of the values, from min; abbreviations match too (shortName)
	day      bool     // a day field, in which ? means *
	anyStep  bool     // a step may exceed its range, and then selects the first value
}

var (
	secondField = field{name: "second", max: 59}
	minuteField = field{name: "minute", max: 59}
	hourField   = field{name: "hour", max: 23}
	dayField    = field{name: "day of the month", min: 1, max: 31, day: true}
	monthField  = field{name: "month", min: 1, max: 12, words: months()}
	yearField   = field{name: "year", min: 1970, max: 2199, anyStep: true}

	// Both 0 and 7 are Sunday.
	weekdayField = field{name: "day of the week", max: 7, words: weekdays(), day: true}
)

func months() (names []string) {
	for m := time.January; m <= time.December; m++ {
		names = append(names, strings.ToLower(m.String()))
	}
	return names
}

func weekdays() (names []string) {
	for d := time.Sunday; d <= time.Saturday; d++ {
		names = append(names, strings.ToLower(d.String()))
	}
	return names
}

// star is the bit with which go-cron marks a day field that begins with *. If either day field has
// it, a day must match both fields. Otherwise one is enough.
const star = 1 << 63

// descriptors maps shorthands to their expressions.
var descriptors = map[string]string{
	"@hourly":   "0 * * * *",
	"@daily":    "0 0 * * *",
	"@midnight": "0 0 * * *",
	"@weekly":   "0 0 * * 0",
	"@monthly":  "0 0 1 * *",
	"@yearly":   "0 0 1 1 *",
	"@annually": "0 0 1 1 *",
}

// dashes replaces the typographic dashes that word processors substitute for a hyphen.
var dashes = strings.NewReplacer("–", "-", "—", "-", "‑", "-", "−", "-")

// bothDays is a prefix of the day-of-week field that requires both day fields to match. Only
// task.DialectCalendar, the newest version of the syntax, accepts it.
const bothDays = "&"

// parseFields parses an expression of five or six fields, or a shorthand. Its errors do not quote
// the expression; the caller adds it.
func parseFields(text string, dialect task.ScheduleDialect) (*netcron.SpecSchedule, error) {
	list, err := splitFields(text)
	if err != nil {
		return nil, err
	}

	// With time.Local, go-cron uses the location of the time that is passed to Next.
	parsed := &netcron.SpecSchedule{Location: time.Local, MaxSearchYears: searchYears, DowOrDom: true}
	weekday, requiresBoth := strings.CutPrefix(list[atWeekday], bothDays)
	if requiresBoth && weekday != "" && dialect == task.DialectCalendar {
		list[atWeekday] = weekday
		parsed.Dow = star // makes go-cron require both day fields
	}

	sets := [...]*uint64{
		atSecond:  &parsed.Second,
		atMinute:  &parsed.Minute,
		atHour:    &parsed.Hour,
		atDay:     &parsed.Dom,
		atMonth:   &parsed.Month,
		atWeekday: &parsed.Dow,
	}
	for i, f := range nativeFields {
		if err := f.parse(list[i], sets[i], parsed); err != nil {
			return nil, err
		}
	}
	parsed.Dow = netcron.NormalizeDOW(parsed.Dow) // Sunday as 7 becomes 0
	return parsed, nil
}

// splitFields returns the six fields of an expression or shorthand. An omitted second is 0.
func splitFields(text string) ([]string, error) {
	if strings.HasPrefix(text, "@") {
		expansion, ok := descriptors[strings.ToLower(text)]
		if !ok {
			return nil, errors.New(grammar)
		}
		text = expansion
	}

	list := strings.Fields(dashes.Replace(text))
	switch len(list) {
	case fieldsFromMinute:
		return slices.Insert(list, atSecond, "0"), nil
	case fieldsFromSecond:
		return list, nil
	case 1:
		return nil, fmt.Errorf("it has one field: %s", grammar)
	}
	return nil, fmt.Errorf("it has %d fields: %s", len(list), grammar)
}

// parse parses a field, which is a comma-separated list of items, into set. Special items are added
// to the constraints of parsed.
func (f field) parse(text string, set *uint64, parsed *netcron.SpecSchedule) error {
	// Like crond, check only the first character. With */2 in one day field, both day fields must
	// therefore match.
	if f.day && (text[0] == '*' || text[0] == '?') {
		*set = star
	}

	hasSpecial := false
	for item := range strings.SplitSeq(strings.ToLower(text), ",") {
		if item == "" {
			continue
		}

		isSpecial, err := f.parseSpecial(item, parsed)
		if err != nil {
			return err
		}
		if isSpecial {
			hasSpecial = true
			continue
		}

		values, err := f.parseItem(item)
		if err != nil {
			return err
		}
		*set |= values
	}

	if *set&^star == 0 && !hasSpecial {
		return fmt.Errorf("%s %q is empty", f.name, text)
	}
	return nil
}

// parseSpecial parses the items that are valid only in day fields: L, L-3, LW, 15W, tue#1, fri#L
// and friL. It reports whether item has one of these forms, and if so adds a constraint to parsed.
func (f field) parseSpecial(item string, parsed *netcron.SpecSchedule) (bool, error) {
	if !f.day {
		return false, nil
	}

	// Of the two day fields, only the day of the week has names for its values.
	if isDayOfMonth := f.words == nil; isDayOfMonth {
		constraint, ok, err := f.parseDay(item)
		if ok {
			parsed.DomConstraints = append(parsed.DomConstraints, constraint)
		}
		return ok, err
	}

	constraint, ok, err := f.parseNthWeekday(item)
	if ok {
		parsed.DowConstraints = append(parsed.DowConstraints, constraint)
	}
	return ok, err
}

// parseNthWeekday parses one occurrence of a weekday in the month, such as tue#1, fri#L or friL. It
// reports whether item is valid and has such a form.
func (f field) parseNthWeekday(item string) (c netcron.DowConstraint, ok bool, err error) {
	name, nth, hasNth := strings.Cut(item, "#")
	if !hasNth {
		beforeL, endsWithL := strings.CutSuffix(item, "l")
		if !endsWithL {
			return c, false, nil
		}
		if beforeL == "" {
			return c, false, errors.New(
				`day of the week "L" is ambiguous: use sat for every Saturday, or fri#L for the month's last Friday`)
		}
		name = beforeL
		nth = "l"
	}

	weekday, err := f.value(name)
	if err != nil {
		return c, false, err
	}
	c.Weekday = weekday % weekdayCount

	if nth == "l" {
		c.N = -1 // go-cron's number for the last occurrence
		return c, true, nil
	}
	c.N, err = strconv.Atoi(nth)
	if err != nil || c.N < 1 || c.N > 5 {
		return c, false, fmt.Errorf(
			"day of the week %q: # must be followed by 1 to 5, or by L for the last in the month", item)
	}
	return c, true, nil
}

// parseDay parses a day of the month that depends on the month, such as L or 15W. It reports
// whether item is valid and has such a form.
func (f field) parseDay(item string) (c netcron.DomConstraint, ok bool, err error) {
	switch item {
	case "l":
		return netcron.DomConstraint{Type: netcron.DomLast}, true, nil
	case "lw":
		return netcron.DomConstraint{Type: netcron.DomLastWeekday}, true, nil
	}

	if offset, found := strings.CutPrefix(item, "l-"); found {
		c.Type = netcron.DomLastOffset
		c.N, err = strconv.Atoi(offset)
		if err != nil || c.N < 1 || c.N > 30 {
			return c, false, fmt.Errorf(
				"day of the month %q: L- must be followed by 1 to 30, the number of days before the last",
				item)
		}
		return c, true, nil
	}

	if monthDay, found := strings.CutSuffix(item, "w"); found {
		c.Type = netcron.DomNearestWeekday
		c.N, err = strconv.Atoi(monthDay)
		if err != nil || c.N < 1 || c.N > 31 {
			return c, false, fmt.Errorf(
				"day of the month %q: W must follow 1 to 31, or L for the last weekday of the month",
				item)
		}
		return c, true, nil
	}
	return c, false, nil
}

// stride is one item of a field: every step-th of count values, starting at first.
type stride struct{ first, count, step int }

// parseItem parses *, a value or a range, with an optional step, and returns the selected values as
// a bit set.
func (f field) parseItem(item string) (set uint64, err error) {
	s, err := f.stride(item)
	if err != nil {
		return 0, err
	}
	if s.step > 1 && s.step >= s.count && !f.anyStep {
		return 0, fmt.Errorf(
			"%s %q: a step of %d exceeds the field's %d values: use an interval such as @every 90m",
			f.name, item, s.step, s.count)
	}

	for _, v := range f.values(s) {
		set |= 1 << v
	}
	return set, nil
}

// stride parses an item that is not special. Unlike parseItem, it accepts a step that exceeds the
// range.
func (f field) stride(item string) (s stride, err error) {
	body, stepText, stepped := strings.Cut(item, "/")
	if body == "?" && !f.day {
		return s, fmt.Errorf("%s %q: ? is only allowed in the two day fields: use *", f.name, item)
	}
	first, last, err := f.bounds(body, stepped)
	if err != nil {
		return s, err
	}

	s = stride{first: first, count: last - first + 1, step: 1}
	if s.count <= 0 { // the range wraps around, as in 22-2
		s.count += f.cycle()
	}

	if stepped {
		s.step, err = strconv.Atoi(stepText)
		if err != nil || s.step < 1 {
			return s, fmt.Errorf("%s %q: / must be followed by a positive integer", f.name, item)
		}
	}
	return s, nil
}

// bounds parses the part of an item before its step. A single value with a step, as in 5/15, starts
// a range that ends with the field's last value.
func (f field) bounds(body string, stepped bool) (first, last int, err error) {
	if body == "*" || body == "?" {
		return f.min, f.max, nil
	}

	from, to, isRange := strings.Cut(body, "-")
	first, err = f.value(from)
	switch {
	case err != nil:
		return 0, 0, err
	case isRange:
		last, err = f.value(to)
		return first, last, err
	case stepped:
		return first, f.max, nil
	}
	return first, first, nil
}

// cycle is the number of distinct values of the field. A field with names is counted by its names,
// because the day of the week has two numbers for Sunday.
func (f field) cycle() int {
	if f.words != nil {
		return len(f.words)
	}
	return f.max - f.min + 1
}

// values lists the values that a stride selects. After the field's last value, it wraps around.
func (f field) values(s stride) (values []int) {
	for i := 0; i < s.count; i += s.step {
		v := s.first + i
		if v > f.max {
			v -= f.cycle()
		}
		values = append(values, v)
	}
	return values
}

// value parses a number or a name.
func (f field) value(text string) (int, error) {
	if len(text) >= shortName {
		for i, word := range f.words {
			if strings.HasPrefix(word, text) {
				return f.min + i, nil
			}
		}
	}

	n, err := strconv.Atoi(text)
	switch {
	case err == nil && n >= f.min && n <= f.max:
		return n, nil
	case f.words != nil:
		example := f.words[1][:shortName]
		return 0, fmt.Errorf("%s %q: want %d to %d, or a name such as %s",
			f.name, text, f.min, f.max, example)
	}
	return 0, fmt.Errorf("%s %q: want %d to %d", f.name, text, f.min, f.max)
}

// sameFields reports whether two expressions match the same times. It returns false if either has a
// special item.
func sameFields(a, b *netcron.SpecSchedule) bool {
	if hasConstraints(a) || hasConstraints(b) {
		return false
	}
	return valueSets(a) == valueSets(b) && requiresBothDays(a) == requiresBothDays(b)
}

func hasConstraints(fields *netcron.SpecSchedule) bool {
	return len(fields.DomConstraints) > 0 || len(fields.DowConstraints) > 0
}

// requiresBothDays reports whether a day must match both day fields, and not only one.
func requiresBothDays(fields *netcron.SpecSchedule) bool {
	return (fields.Dom|fields.Dow)&star != 0
}

// valueSets returns the bit sets of all fields, without their star bits.
func valueSets(fields *netcron.SpecSchedule) [fieldsFromSecond]uint64 {
	return [...]uint64{
		fields.Second &^ star,
		fields.Minute &^ star,
		fields.Hour &^ star,
		fields.Dom &^ star,
		fields.Month &^ star,
		fields.Dow &^ star,
	}
}
