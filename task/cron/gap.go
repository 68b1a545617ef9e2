package cron

import (
	"time"

	"github.com/rowlock/rowlock/task"
)

var errLongGap = fieldErrorf("expression", "has a gap of more than %d years", searchYears)

// LongestGap returns the longest time between two consecutive ticks of one line that has no year.
// It measures by the wall clock, on which every day has 24 hours, so it needs no time zone.
func LongestGap(line string) (time.Duration, error) {
	schedule, err := Read(&task.ScheduleSpec{Expression: line})
	if err != nil {
		return 0, err
	}
	if interval, ok := schedule.rule.(every); ok {
		return time.Duration(interval.period) * time.Second, nil
	}

	// Within a century, dates and weekdays repeat after 28 years.
	start := time.Date(2001, time.January, 1, 0, 0, 0, 0, time.UTC)
	first := schedule.rule.next(start.Add(-time.Second))
	if first.IsZero() {
		return 0, errLongGap
	}
	end := first.AddDate(28, 0, 0)

	// Every matching day has the same times, so one day shows all gaps within a day.
	var longest time.Duration
	last := first
	for at := first; at.Truncate(day).Equal(first.Truncate(day)); at = schedule.rule.next(at) {
		longest = max(longest, at.Sub(last))
		last = at
	}

	// The other gaps are between the last tick of a day and the first tick of a later one.
	firstToLast := last.Sub(first)
	for last.Before(end) {
		next := schedule.rule.next(last)
		if next.IsZero() {
			return 0, errLongGap
		}
		longest = max(longest, next.Sub(last))
		last = next.Add(firstToLast)
	}
	return longest, nil
}
