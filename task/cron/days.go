package cron

import (
	"strconv"
	"strings"
	"time"
)

// everyDays fires at the same local time every few calendar days.
type everyDays struct {
	anchor time.Time // the zone's wall clock time, represented as UTC
	days   int
	zone   *time.Location
}

// cutDays parses an interval such as 3d or 2w and returns its length in days.
func cutDays(text string) (days int, ok bool) {
	text = strings.TrimSpace(text)
	for suffix, unit := range map[string]int{"d": 1, "w": 7} {
		if number, found := strings.CutSuffix(text, suffix); found {
			n, err := strconv.ParseUint(number, 10, 16)
			return int(n) * unit, err == nil
		}
	}
	return 0, false
}

func newEveryDays(days int, start time.Time, zone *time.Location) (rule, error) {
	if days < 1 || days > int(maxEvery/day) {
		return nil, fieldErrorf("expression", "@every %dd must be from 1 to %d days", days, maxEvery/day)
	}
	anchor := time.Unix(0, 0).UTC()
	if !start.IsZero() {
		anchor = wall(start.Add(time.Second - 1).Truncate(time.Second).In(zone))
	}
	return &everyDays{anchor: anchor, days: days, zone: zone}, nil
}

func (e *everyDays) next(after time.Time) time.Time {
	readings := every{anchor: e.anchor.Unix(), period: int64(e.days) * int64(day/time.Second)}
	reading := wall(after.In(e.zone))
	for {
		reading = readings.next(reading)
		if at := firstInstantAt(reading, e.zone); at.After(after) { // otherwise the clock was set back, and this wall time has already fired
			return at
		}
	}
}
