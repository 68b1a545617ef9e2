package input

import (
	"fmt"
	"time"
)

// LocalTime is a date, or a date and a time of day, without a time zone.
type LocalTime struct {
	clock    time.Time // in UTC
	dateOnly bool
}

// ParseLocalTime reads the forms that Time refuses only because they have no zone, such as
// 2030-01-31 and 2030-01-31 08:00.
func ParseLocalTime(s string) (local LocalTime, ok bool) {
	s = Trim(s)
	local.dateOnly = dateForm.MatchString(s)
	if local.dateOnly {
		s += " 00:00"
	}
	if parts := timeForm.FindStringSubmatch(s); parts == nil || parts[4] != "" {
		return LocalTime{}, false
	}
	var err error
	local.clock, err = Time(s + "Z")
	return local, err == nil
}

// First returns the time in a zone. For a date, this is the start of the day. A time of day that
// daylight saving skips or repeats is an error.
func (l LocalTime) First(zone *time.Location) (time.Time, error) {
	// Try the offsets before and after a possible change. time.Date does not define which one it
	// uses.
	var candidates, matches []time.Time
	for _, shift := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		_, offset := l.clock.Add(shift).In(zone).Zone()
		t := l.clock.Add(-time.Duration(offset) * time.Second).In(zone)
		candidates = append(candidates, t)
		if _, actual := t.Zone(); actual == offset {
			matches = append(matches, t)
		}
	}
	switch {
	case len(matches) == 0 && l.dateOnly: // the day starts at the change
		return candidates[0], nil
	case len(matches) == 0:
		return time.Time{}, fmt.Errorf("daylight saving skips this time in %s: write a time such as %s",
			zone, candidates[0].Format(time.RFC3339))
	case len(matches) == 2 && !matches[0].Equal(matches[1]) && !l.dateOnly:
		return time.Time{}, fmt.Errorf("this time occurs twice in %s: write %s or %s",
			zone, matches[0].Format(time.RFC3339), matches[1].Format(time.RFC3339))
	}
	return matches[0], nil
}

// Last is like First, but returns the last second of a date.
func (l LocalTime) Last(zone *time.Location) (time.Time, error) {
	if !l.dateOnly {
		return l.First(zone)
	}
	next, err := LocalTime{clock: l.clock.AddDate(0, 0, 1), dateOnly: true}.First(zone)
	return next.Add(-time.Second), err
}
