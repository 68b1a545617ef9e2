package cron

import (
	"errors"
	"strings"
	"time"
	"unicode"

	"github.com/rowlock/rowlock/task"
)

const (
	// exceptWord starts a line of excluded dates.
	exceptWord = "except"
	// anyYear starts a date that is excluded every year.
	anyYear = "*-"
	// leapYear represents "every year" in yearly ranges, because it contains every possible date.
	leapYear = 2000
)

// dateRange is a range of local dates, including both ends. Dates are midnights in UTC.
type dateRange struct {
	first, last time.Time
	yearly      bool // the dates are in leapYear, and last may be before first
}

// exclusions are the local dates on which a schedule does not fire.
type exclusions struct {
	ranges []dateRange
	yearly [367]bool // indexed by day of the year in leapYear
}

// IsExclusion reports whether a line of an expression lists excluded dates.
func IsExclusion(line string) bool {
	words := strings.Fields(line)
	return len(words) > 0 && strings.EqualFold(strings.TrimSuffix(words[0], ":"), exceptWord)
}

// cutExclusions separates an expression's excluded dates from its other lines. x is nil if no dates
// are excluded.
func cutExclusions(expression string) (rest string, x *exclusions, err error) {
	if len(expression) > task.MaxCalendarText {
		return "", nil, fieldErrorf("expression", "has %d bytes, but may have at most %d in all its lines, or %d with excluded dates",
			len(expression), maxExpressions, task.MaxCalendarText)
	}
	var lines []string
	for line := range strings.Lines(expression) {
		if !IsExclusion(line) {
			lines = append(lines, line)
			continue
		}
		if x == nil {
			x = &exclusions{}
		}
		items := strings.FieldsFunc(dashes.Replace(line), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })[1:]
		if len(items) == 0 {
			return "", nil, fieldErrorf("expression", "has no dates after %q", exceptWord)
		}
		for _, item := range items {
			r, err := parseDateRange(item)
			if err != nil {
				return "", nil, fieldErrorf("expression", "excludes %.40q: %v", item, err)
			}
			x.add(r)
		}
	}
	rest = strings.TrimSpace(strings.Join(lines, ""))
	if rest == "" {
		return "", nil, fieldErrorf("expression", "has only excluded dates: add a line with the times")
	}
	return rest, x, nil
}

func parseDateRange(item string) (r dateRange, err error) {
	from, to, isRange := strings.Cut(item, "..")
	if !isRange {
		to = from
	}
	r.yearly = strings.HasPrefix(from, anyYear)
	parse := func(text string) (time.Time, error) {
		if rest, ok := strings.CutPrefix(text, anyYear); ok {
			text = "2000-" + rest // 2000 is the constant leapYear
		}
		return time.Parse("2006-1-2", text)
	}
	var firstErr, lastErr error
	r.first, firstErr = parse(from)
	r.last, lastErr = parse(to)
	switch {
	case firstErr != nil || lastErr != nil || r.yearly != strings.HasPrefix(to, anyYear):
		return r, errors.New("want a date such as 2030-12-25, *-12-25 for every year, or a range such as 2030-12-24..2031-01-02")
	case !r.yearly && r.last.Before(r.first):
		return r, errors.New("the range ends before it starts")
	}
	return r, nil
}

func (x *exclusions) add(r dateRange) {
	x.ranges = append(x.ranges, r)
	for d := r.first.YearDay(); r.yearly; d = d%366 + 1 {
		x.yearly[d] = true
		if d == r.last.YearDay() {
			break
		}
	}
}

// dated returns the last day of a non-yearly range that contains date.
func (x *exclusions) dated(date time.Time) (last time.Time, found bool) {
	for _, r := range x.ranges {
		if !r.yearly && !date.Before(r.first) && !date.After(r.last) {
			return r.last, true
		}
	}
	return last, false
}

// except drops the ticks of a rule that fall on excluded dates.
type except struct {
	rule  rule
	zone  *time.Location
	dates *exclusions
}

// exceptYears limits the search for a tick that no yearly exclusion covers. Weekdays and leap years
// repeat within this many years.
const exceptYears = 40

func (e *except) next(after time.Time) time.Time {
	var limit time.Time
	for {
		at := e.rule.next(after)
		if at.IsZero() {
			return at
		}
		year, month, monthDay := at.In(e.zone).Date()
		date := time.Date(year, month, monthDay, 0, 0, 0, 0, time.UTC)
		last, dated := e.dates.dated(date)
		switch {
		case dated:
			date = last
			limit = time.Time{}
		case !e.dates.yearly[time.Date(leapYear, month, monthDay, 0, 0, 0, 0, time.UTC).YearDay()]:
			return at
		case limit.IsZero():
			limit = date.AddDate(exceptYears, 0, 0)
		case date.After(limit):
			return time.Time{}
		}
		after = skipTo(date.Add(day), e.zone, at)
	}
}
