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

// field describes one field of a cron expression.
type field struct {
	name     string
	min, max int
	words    []string // full names of the values, starting at min; a three-letter prefix also matches
	day      bool     // a day field, in which ? means *
	anyStep  bool     // a step may exceed its range, and then selects the first value
}

var (
	secondField  = field{name: "second", max: 59}
	minuteField  = field{name: "minute", max: 59}
	hourField    = field{name: "hour", max: 23}
	dayField     = field{name: "day of the month", min: 1, max: 31, day: true}
	monthField   = field{name: "month", min: 1, max: 12, words: months()}
	yearField    = field{name: "year", min: 1970, max: 2199, anyStep: true}
	weekdayField = field{name: "day of the week", max: 7, words: weekdays(), day: true} // 0 and 7 are Sunday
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

// star is the bit with which go-cron marks a day field that begins with *.
const star = 1 << 63

// descriptors maps shorthands to their expressions.
var descriptors = map[string]string{
	"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0", "@monthly": "0 0 1 * *",
	"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *",
}

// dashes replaces the typographic dashes that word processors substitute for a hyphen.
var dashes = strings.NewReplacer("–", "-", "—", "-", "‑", "-", "−", "-")

// bothDays is a prefix of the day-of-week field that requires both day fields to match. It is part
// of task.DialectCalendar.
const bothDays = "&"

// parseFields parses an expression of five or six fields, or a shorthand. Its errors do not quote
// the expression; the caller adds it.
func parseFields(text string, dialect task.ScheduleDialect) (*netcron.SpecSchedule, error) {
	if strings.HasPrefix(text, "@") {
		known, ok := descriptors[strings.ToLower(text)]
		if !ok {
			return nil, errors.New(grammar)
		}
		text = known
	}
	list := strings.Fields(dashes.Replace(text))
	switch len(list) {
	case 5:
		list = slices.Insert(list, 0, "0")
	case 6:
	case 1:
		return nil, fmt.Errorf("it has one field: %s", grammar)
	default:
		return nil, fmt.Errorf("it has %d fields: %s", len(list), grammar)
	}
	// With time.Local, go-cron uses the location of the time that is passed to Next.
	s := &netcron.SpecSchedule{Location: time.Local, MaxSearchYears: searchYears, DowOrDom: true}
	if rest, ok := strings.CutPrefix(list[5], bothDays); ok && rest != "" && dialect == task.DialectCalendar {
		list[5] = rest
		s.Dow = star
	}
	for i, x := range []struct {
		field field
		set   *uint64
	}{{secondField, &s.Second}, {minuteField, &s.Minute}, {hourField, &s.Hour}, {dayField, &s.Dom}, {monthField, &s.Month}, {weekdayField, &s.Dow}} {
		if err := x.field.parse(list[i], x.set, s); err != nil {
			return nil, err
		}
	}
	s.Dow = netcron.NormalizeDOW(s.Dow)
	return s, nil
}

// parse parses a field, which is a comma-separated list of items, into set. Days that depend on the
// month are added to s.
func (f field) parse(text string, set *uint64, s *netcron.SpecSchedule) error {
	// Like crond, check only the first character. With */2 in one day field, both day fields must
	// therefore match.
	if f.day && (text[0] == '*' || text[0] == '?') {
		*set = star
	}
	special := len(s.DomConstraints) + len(s.DowConstraints)
	for item := range strings.SplitSeq(strings.ToLower(text), ",") {
		if item == "" {
			continue
		}
		if done, err := f.parseSpecial(item, s); err != nil {
			return err
		} else if done {
			continue
		}
		values, err := f.parseItem(item)
		if err != nil {
			return err
		}
		*set |= values
	}
	if *set&^star == 0 && special == len(s.DomConstraints)+len(s.DowConstraints) {
		return fmt.Errorf("%s %q is empty", f.name, text)
	}
	return nil
}

// parseSpecial parses the items that are valid only in day fields: L, L-3, LW, 15W, tue#1, fri#L
// and friL. It reports whether item has one of these forms.
func (f field) parseSpecial(item string, s *netcron.SpecSchedule) (bool, error) {
	switch {
	case !f.day:
		return false, nil
	case f.words == nil:
		c, ok, err := f.parseDay(item)
		if ok {
			s.DomConstraints = append(s.DomConstraints, c)
		}
		return ok, err
	}
	name, nth, ok := strings.Cut(item, "#")
	if last, isLast := strings.CutSuffix(item, "l"); !ok && isLast {
		if last == "" {
			return false, errors.New(`day of the week "L" is ambiguous: use sat for every Saturday, or fri#L for the month's last Friday`)
		}
		name = last
		nth = "l"
		ok = true
	}
	if !ok {
		return false, nil
	}
	c := netcron.DowConstraint{N: -1}
	weekday, err := f.value(name)
	if err != nil {
		return false, err
	}
	c.Weekday = weekday % 7
	if nth != "l" {
		if c.N, err = strconv.Atoi(nth); err != nil || c.N < 1 || c.N > 5 {
			return false, fmt.Errorf("day of the week %q: # must be followed by 1 to 5, or by L for the last in the month", item)
		}
	}
	s.DowConstraints = append(s.DowConstraints, c)
	return true, nil
}

// parseDay parses a day of the month that depends on the month, such as L or 15W.
func (f field) parseDay(item string) (c netcron.DomConstraint, ok bool, err error) {
	before, isL := strings.CutPrefix(item, "l-")
	number, isW := strings.CutSuffix(item, "w")
	switch {
	case item == "l":
		return netcron.DomConstraint{Type: netcron.DomLast}, true, nil
	case item == "lw":
		return netcron.DomConstraint{Type: netcron.DomLastWeekday}, true, nil
	case isL:
		c.Type = netcron.DomLastOffset
		if c.N, err = strconv.Atoi(before); err != nil || c.N < 1 || c.N > 30 {
			return c, false, fmt.Errorf("day of the month %q: L- must be followed by 1 to 30, the number of days before the last", item)
		}
		return c, true, nil
	case isW:
		c.Type = netcron.DomNearestWeekday
		if c.N, err = strconv.Atoi(number); err != nil || c.N < 1 || c.N > 31 {
			return c, false, fmt.Errorf("day of the month %q: W must follow 1 to 31, or L for the last weekday of the month", item)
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
		return 0, fmt.Errorf("%s %q: a step of %d exceeds the field's %d values: use an interval such as @every 90m",
			f.name, item, s.step, s.count)
	}
	for _, v := range f.values(s) {
		set |= 1 << v
	}
	return set, nil
}

func (f field) stride(item string) (s stride, err error) {
	body, stepText, stepped := strings.Cut(item, "/")
	from, to, isRange := strings.Cut(body, "-")
	first := f.min
	last := f.max
	switch {
	case body == "?" && !f.day:
		return s, fmt.Errorf("%s %q: ? is only allowed in the two day fields: use *", f.name, item)
	case body == "*" || body == "?":
	default:
		if first, err = f.value(from); err != nil {
			return s, err
		}
		if isRange {
			if last, err = f.value(to); err != nil {
				return s, err
			}
		} else if !stepped {
			last = first
		}
	}
	s = stride{first: first, count: last - first + 1, step: 1}
	if s.count <= 0 { // the range wraps around, as in 22-2
		s.count += f.cycle()
	}
	if stepped {
		if s.step, err = strconv.Atoi(stepText); err != nil || s.step < 1 {
			return s, fmt.Errorf("%s %q: / must be followed by a positive integer", f.name, item)
		}
	}
	return s, nil
}

// cycle is the number of distinct values of the field.
func (f field) cycle() int {
	if f.words != nil {
		return len(f.words)
	}
	return f.max - f.min + 1
}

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
	if len(text) >= 3 {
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
		return 0, fmt.Errorf("%s %q: want %d to %d, or a name such as %s", f.name, text, f.min, f.max, f.words[1][:3])
	}
	return 0, fmt.Errorf("%s %q: want %d to %d", f.name, text, f.min, f.max)
}

// sameFields reports whether two expressions match the same times.
func sameFields(a, b *netcron.SpecSchedule) bool {
	plain := func(s *netcron.SpecSchedule) [6]uint64 {
		return [6]uint64{s.Second &^ star, s.Minute &^ star, s.Hour &^ star, s.Dom &^ star, s.Month &^ star, s.Dow &^ star}
	}
	special := len(a.DomConstraints) + len(a.DowConstraints) + len(b.DomConstraints) + len(b.DowConstraints)
	return special == 0 && plain(a) == plain(b) && (a.Dom|a.Dow)&star == (b.Dom|b.Dow)&star
}
