package cron

import (
	"errors"
	"strings"
	"time"
	"unicode"

	"github.com/rowlock/rowlock/task"
)

// An expression can exclude dates, such as holidays, on lines that start with "except":
//
//	0 9 * * mon-fri
//	except *-12-25, 2030-08-01..2030-08-14
//
// A date with * as its year is yearly: it is excluded every year. The dates are local to the
// schedule's time zone, and apply to all other lines. parseRule (rule.go) removes them from the
// expression with cutExclusions, and wraps the rule of each remaining line in an except.

const (
	// exceptWord starts a line of excluded dates.
	exceptWord = "except"
	// exceptField names those lines in a FieldError. Forms and flags take them apart from the times.
	exceptField = "expression." + exceptWord
	// anyYear starts a date that is excluded every year.
	anyYear = "*-"
	// leapYear represents "every year" in yearly ranges, because it contains every possible date.
	leapYear = 2000
	// leapYearDays is the number of days in leapYear.
	leapYearDays = 366
)

// dateRange is a range of local dates, including both ends. Dates are midnights in UTC.
type dateRange struct {
	first, last time.Time
	yearly      bool // the dates are in leapYear, and last may be before first
}

// exclusions are the local dates on which a schedule does not fire.
type exclusions struct {
	ranges []dateRange
	yearly [leapYearDays + 1]bool // indexed by day of the year in leapYear, from 1
}

// IsExclusion reports whether a line of an expression lists excluded dates.
func IsExclusion(line string) bool {
	words := strings.Fields(line)
	if len(words) == 0 {
		return false
	}
	keyword := strings.TrimSuffix(words[0], ":")
	return strings.EqualFold(keyword, exceptWord)
}

// cutExclusions separates an expression's excluded dates from its other lines. dates is nil if no
// dates are excluded.
func cutExclusions(expression string) (rest string, dates *exclusions, err error) {
	if len(expression) > task.MaxCalendarText {
		return "", nil, fieldErrorf("expression",
			"has %d bytes, but may have at most %d in all its lines, or %d with excluded dates",
			len(expression), maxExpressions, task.MaxCalendarText)
	}

	var lines []string
	for line := range strings.Lines(expression) {
		if !IsExclusion(line) {
			lines = append(lines, line)
			continue
		}
		if dates == nil {
			dates = &exclusions{}
		}
		if err := dates.addLine(line); err != nil {
			return "", nil, err
		}
	}

	rest = strings.TrimSpace(strings.Join(lines, ""))
	if rest == "" {
		return "", nil, fieldErrorf("expression", "has only excluded dates: add a line with the times")
	}
	return rest, dates, nil
}

// addLine adds the dates of a line for which IsExclusion is true.
func (x *exclusions) addLine(line string) error {
	isSeparator := func(r rune) bool { return r == ',' || unicode.IsSpace(r) }
	words := strings.FieldsFunc(dashes.Replace(line), isSeparator)
	items := words[1:] // without exceptWord
	if len(items) == 0 {
		return fieldErrorf(exceptField, "has no dates")
	}

	for _, item := range items {
		dates, err := parseDateRange(item)
		if err != nil {
			return fieldErrorf(exceptField, "has %.40q: %v", item, err)
		}
		x.add(dates)
	}
	return nil
}

// parseDateRange parses a date, or two dates that are joined by "..". Either both or neither must
// be yearly.
func parseDateRange(item string) (dateRange, error) {
	from, to, isRange := strings.Cut(item, "..")
	if !isRange {
		to = from
	}

	first, firstErr := parseDate(from)
	last, lastErr := parseDate(to)
	yearly := strings.HasPrefix(from, anyYear)
	mixed := yearly != strings.HasPrefix(to, anyYear)
	if firstErr != nil || lastErr != nil || mixed {
		return dateRange{}, errors.New(
			"want a date such as 2030-12-25, *-12-25 for every year, or a range such as 2030-12-24..2031-01-02")
	}
	if !yearly && last.Before(first) {
		return dateRange{}, errors.New("the range ends before it starts")
	}
	return dateRange{first: first, last: last, yearly: yearly}, nil
}

// parseDate parses a date. It places a yearly date in leapYear.
func parseDate(text string) (time.Time, error) {
	if monthAndDay, ok := strings.CutPrefix(text, anyYear); ok {
		text = "2000-" + monthAndDay // 2000 is the constant leapYear
	}
	return time.Parse("2006-1-2", text)
}

func (x *exclusions) add(r dateRange) {
	x.ranges = append(x.ranges, r)
	if !r.yearly {
		return
	}

	// A yearly range can continue past the end of the year, as in *-12-24..*-01-02.
	yearDay := r.first.YearDay()
	x.yearly[yearDay] = true
	for yearDay != r.last.YearDay() {
		yearDay = yearDay%leapYearDays + 1
		x.yearly[yearDay] = true
	}
}

// excludesYearly reports whether a yearly range contains date.
func (x *exclusions) excludesYearly(date time.Time) bool {
	inLeapYear := time.Date(leapYear, date.Month(), date.Day(), 0, 0, 0, 0, time.UTC)
	return x.yearly[inLeapYear.YearDay()]
}

// endOfDatedRange returns the last day of a range that contains date and is not yearly.
func (x *exclusions) endOfDatedRange(date time.Time) (last time.Time, found bool) {
	for _, r := range x.ranges {
		if !r.yearly && !date.Before(r.first) && !date.After(r.last) {
			return r.last, true
		}
	}
	return last, false
}

// except wraps a rule, and drops those of its ticks (scheduled times) that fall on excluded dates.
type except struct {
	rule  rule
	zone  *time.Location
	dates *exclusions
}

// exceptYears limits the search for a tick that no yearly exclusion covers. Weekdays and leap years
// repeat within this many years.
const exceptYears = 40

// next returns the rule's first tick on a date that is not excluded. After an excluded tick, it
// continues on the next day, or after the non-yearly range that contains the tick.
func (e *except) next(after time.Time) time.Time {
	// Yearly ranges can exclude every tick, and the search would then never end. It therefore stops
	// at limit, which is exceptYears after the first tick that a yearly range has excluded. limit is
	// zero until then, and is reset whenever a range that is not yearly excludes a tick.
	var limit time.Time
	for {
		at := e.rule.next(after)
		if at.IsZero() {
			return at
		}

		year, month, monthDay := at.In(e.zone).Date()
		date := time.Date(year, month, monthDay, 0, 0, 0, 0, time.UTC)
		endOfRange, inRange := e.dates.endOfDatedRange(date)
		switch {
		case inRange:
			date = endOfRange
			limit = time.Time{}
		case !e.dates.excludesYearly(date):
			return at
		case limit.IsZero():
			limit = date.AddDate(exceptYears, 0, 0)
		case date.After(limit):
			return time.Time{}
		}
		after = skipTo(date.Add(day), e.zone, at)
	}
}
