package cron

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rowlock/rowlock/task"
)

// MaxJitter is the largest valid Spec.Jitter.
const MaxJitter = 24 * time.Hour

// Spec specifies when a schedule fires, in the form that the user wrote.
type Spec struct {
	Expression string // one expression per line; the schedule fires at the times of all lines
	Dialect    task.ScheduleDialect
	TimeZone   string        // an IANA name; empty means UTC
	Jitter     time.Duration // the maximum delay of a tick after its nominal time
	Start      time.Time     // the earliest time of a tick; zero means no bound
	End        time.Time     // the latest time of a tick; zero means no bound
}

// FieldError reports which field of a Spec is invalid and how to fix it.
type FieldError struct {
	Field   string // expression, expression.except, time_zone, jitter, start or end
	Problem string
	// NeverFires is set if the expression is well formed, but matches no day.
	NeverFires bool
}

func (e *FieldError) Error() string { return e.Field + " " + e.Problem }

func fieldErrorf(field, format string, args ...any) error {
	return &FieldError{Field: field, Problem: fmt.Sprintf(format, args...)}
}

// rule computes the times of a schedule. next returns the first time after its argument, or the
// zero time if there is none.
type rule interface {
	next(after time.Time) time.Time
	describe() string
}

// Schedule is a parsed Spec. It is safe for concurrent use.
type Schedule struct {
	spec Spec
	rule rule
	zone *time.Location
}

// Parse validates and parses a Spec. Errors are *FieldError.
func Parse(spec Spec) (*Schedule, error) {
	zone, err := location(spec.TimeZone)
	if err != nil {
		return nil, err
	}
	switch {
	case spec.Jitter < 0 || spec.Jitter > MaxJitter:
		return nil, fieldErrorf("jitter", "must be 0 to 24 hours")
	case !spec.End.IsZero() && spec.End.Before(spec.Start):
		return nil, fieldErrorf("end", "is before start: no tick would ever fire")
	}
	r, err := parseRule(spec, zone)
	if err != nil {
		return nil, err
	}
	return &Schedule{spec: spec, rule: r, zone: zone}, nil
}

// Next returns the first nominal time after the given time, in UTC and in whole seconds. It returns
// false if there is none.
func (s *Schedule) Next(after time.Time) (time.Time, bool) {
	if first := s.spec.Start.Add(-time.Nanosecond); !s.spec.Start.IsZero() && after.Before(first) {
		after = first
	}
	at := s.rule.next(after)
	if at.IsZero() || (!s.spec.End.IsZero() && at.After(s.spec.End)) {
		return time.Time{}, false
	}
	return at.UTC(), true
}

// Due returns the time at which a tick fires: its nominal time plus jitter, but always before the
// next tick. The jitter is derived from the schedule's name and the nominal time, so every member
// computes the same result.
func (s *Schedule) Due(name string, nominal time.Time) time.Time {
	bound := s.spec.Jitter.Microseconds()
	if bound == 0 {
		return nominal
	}
	if next, ok := s.Next(nominal); ok {
		bound = min(bound, next.Sub(nominal).Microseconds()-1)
	}
	h := xxhash.Sum64(binary.BigEndian.AppendUint64([]byte(name), uint64(nominal.Unix())))
	return nominal.Add(time.Duration(h%uint64(bound+1)) * time.Microsecond)
}

// NextTimes returns up to n nominal times after the given time.
func (s *Schedule) NextTimes(after time.Time, n int) []time.Time {
	var times []time.Time
	for len(times) < n {
		at, ok := s.Next(after)
		if !ok {
			break
		}
		times = append(times, at)
		after = at
	}
	return times
}
