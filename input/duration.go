package input

import (
	"errors"
	"math"
	"strings"
	"time"
	"unicode"
)

// units maps unit names to durations. "M" is omitted because it could mean months.
var units = map[string]time.Duration{
	"ns": time.Nanosecond, "us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond,
	"ms": time.Millisecond, "msec": time.Millisecond, "millisecond": time.Millisecond,
	"s": time.Second, "S": time.Second, "sec": time.Second, "second": time.Second,
	"m": time.Minute, "min": time.Minute, "minute": time.Minute,
	"h": time.Hour, "H": time.Hour, "hr": time.Hour, "hour": time.Hour,
	"d": day, "D": day, "day": day,
	"w": 7 * day, "W": 7 * day, "wk": 7 * day, "week": 7 * day,
}

// day is always 24 hours, regardless of daylight saving time.
const day = 24 * time.Hour

// unit looks up a unit by its singular or plural name.
func unit(name string) (time.Duration, bool) {
	if length, ok := units[name]; ok || len([]rune(name)) < 2 {
		return length, ok
	}
	name = strings.ToLower(name)
	if length, ok := units[name]; ok {
		return length, true
	}
	length, ok := units[strings.TrimSuffix(name, "s")]
	return length, ok && len(name) > len("ms")
}

var (
	errDuration = errors.New("want a duration such as 90s, 5m, 2h or 7d")
	errUnitless = errors.New("want a duration with its unit, such as 90s, 5m, 2h or 7d")
)

// Duration parses a duration like time.ParseDuration. It also accepts forms such as 7d, 2w, 1d12h,
// "90 s", "5 min" and "2 hours".
func Duration(s string) (time.Duration, error) {
	rest := Trim(s)
	negative := strings.HasPrefix(rest, "-")
	rest = strings.TrimPrefix(strings.TrimPrefix(rest, "-"), "+")
	if rest == "0" {
		return 0, nil
	}
	if rest == "" {
		return 0, errDuration
	}
	var sum time.Duration
	for rest != "" {
		part, after, err := durationPart(rest)
		if err != nil {
			return 0, err
		}
		sum += part
		if sum < 0 {
			return 0, errDuration
		}
		rest = strings.TrimLeft(after, " ")
	}
	if negative {
		sum = -sum
	}
	return sum, nil
}

// durationPart parses one number and its unit, and returns the remaining text.
func durationPart(s string) (part time.Duration, rest string, err error) {
	end := strings.IndexFunc(s, func(r rune) bool { return r != '.' && (r < '0' || r > '9') })
	if end < 0 {
		return 0, "", errUnitless
	}
	number := s[:end]
	rest = strings.TrimLeft(s[end:], " ")
	end = strings.IndexFunc(rest, func(r rune) bool { return !unicode.IsLetter(r) })
	if end < 0 {
		end = len(rest)
	}
	length, ok := unit(rest[:end])
	if !ok {
		return 0, "", errDuration
	}
	// Let time.ParseDuration scale the number, because it handles fractions without rounding
	// errors. It has no days or weeks, so parse those as hours and multiply.
	base := strings.TrimLeft(length.String(), "0123456789")
	factor := time.Duration(1) // "1s" gives "s".
	switch {
	case length >= time.Hour:
		base = "h"
		factor = length / time.Hour
	case length == time.Minute: // A minute prints as "1m0s".
		base = "m"
	}
	one, err := time.ParseDuration(number + base)
	if err != nil || one > math.MaxInt64/factor {
		return 0, "", errDuration
	}
	return one * factor, rest[end:], nil
}
