package message

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/task"
)

// Requests are limited to the times and durations below, but values derived from them are not: a
// run time plus a TTL may be later than any time that JSON can express. The state keeps the exact
// value. The conversions in this file clamp it, so that every response can be encoded and every
// value in it is accepted in a request.
const (
	// maxTime is the last microsecond of the year 9999.
	maxTime task.Time = 253_402_300_800e6 - 1
	// maxDurationSeconds is the longest accepted duration, 100 years.
	maxDurationSeconds               = 100 * 365 * 24 * 3600.0
	maxDuration        task.Duration = maxDurationSeconds * 1e6
)

// Timestamp converts a task.Time to a timestamp between the years 1970 and 9999. It returns nil for 0.
func Timestamp(t task.Time) *timestamppb.Timestamp {
	if t == 0 {
		return nil
	}
	return TimestampOf(time.UnixMicro(t))
}

// TimestampOf converts a time to a timestamp between the years 1970 and 9999. It returns nil for
// the zero time.
func TimestampOf(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(ClampTime(t))
}

// ClampTime returns the time between the years 1970 and 9999 that is nearest to t, in UTC.
func ClampTime(t time.Time) time.Time {
	switch {
	case t.Unix() < 0:
		t = time.UnixMicro(1) // 0 means unset
	case t.Unix() > maxTime/1e6:
		t = time.UnixMicro(maxTime)
	}
	return t.UTC()
}

// Seconds converts a task.Duration to seconds, between 0 and 100 years.
func Seconds(d task.Duration) float64 { return float64(min(max(d, 0), maxDuration)) / 1e6 }

// FormatTime formats a task.Time for a message, in UTC and to the second.
func FormatTime(t task.Time) string { return time.UnixMicro(t).UTC().Format(time.RFC3339) }
