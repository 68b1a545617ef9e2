package cron

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// fieldsWithYear is the number of fields of an expression that starts with the second and ends with
// the year.
const fieldsWithYear = 7

// inYears restricts a rule to some years.
type inYears struct {
	rule  rule
	years []int // ascending
	zone  *time.Location
}

func parseWithYear(list []string, spec Spec, zone *time.Location) (rule, error) {
	last := len(list) - 1
	years, err := parseYears(list[last])
	if err != nil {
		return nil, fieldErrorf("expression", "%q can't be read: it has 7 fields, so the last is the %v", strings.Join(list, " "), err)
	}
	r, err := parseLine(strings.Join(list[:last], " "), spec, zone)
	if err != nil {
		return nil, err
	}
	return &inYears{rule: r, years: years, zone: zone}, nil
}

func parseYears(text string) (years []int, err error) {
	for item := range strings.SplitSeq(dashes.Replace(text), ",") {
		s, err := yearField.stride(item)
		if err != nil {
			return nil, err
		}
		if s.first+s.count-1 > yearField.max {
			return nil, fmt.Errorf("year %q: the range ends before it starts", item)
		}
		years = append(years, yearField.values(s)...)
	}
	slices.Sort(years)
	return slices.Compact(years), nil
}

func (y *inYears) next(after time.Time) time.Time {
	for {
		at := y.rule.next(after)
		if at.IsZero() {
			return at
		}
		i, found := slices.BinarySearch(y.years, at.In(y.zone).Year())
		switch {
		case found:
			return at
		case i == len(y.years):
			return time.Time{}
		}
		after = skipTo(time.Date(y.years[i], time.January, 1, 0, 0, 0, 0, time.UTC), y.zone, at)
	}
}

// skipTo returns the time from which to search for ticks on or after a local date. The result is
// never before the rejected tick, so the search always advances.
func skipTo(date time.Time, zone *time.Location, rejected time.Time) time.Time {
	if before := firstInstantAt(date, zone).Add(-time.Nanosecond); before.After(rejected) {
		return before
	}
	return rejected
}
