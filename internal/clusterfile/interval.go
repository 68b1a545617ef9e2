package clusterfile

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/rowlock/rowlock/input"
)

const day = 24 * time.Hour

// Interval is the duration of "@every", and the value of --every. It remembers whether it was given in
// days or weeks, which follow the schedule's time zone.
type Interval struct {
	Length time.Duration
	inDays bool
}

var daysOrWeeks = regexp.MustCompile(`(?i)^(\d+\s*(d|days?|w|wks?|weeks?)\s*)+$`)

// Set implements pflag.Value.
func (i *Interval) Set(text string) (err error) {
	text = input.Trim(text)
	if !strings.ContainsAny(text, "0123456789") { // --every day
		text = "1 " + text
	}
	i.Length, err = input.Duration(text)
	i.inDays = i.Length > 0 && daysOrWeeks.MatchString(text)
	return err
}

// Type implements pflag.Value.
func (*Interval) Type() string { return "interval" }

// String implements pflag.Value.
func (i *Interval) String() string {
	switch {
	case i.Length == 0:
		return ""
	case !i.inDays:
		return i.Length.String()
	case i.Length%(7*day) == 0:
		return fmt.Sprintf("%dw", i.Length/(7*day))
	}
	return fmt.Sprintf("%dd", i.Length/day)
}

// CutInterval reads a line of the form "@every DURATION".
func CutInterval(line string) (every Interval, ok bool) {
	text, ok := strings.CutPrefix(line, "@every")
	ok = ok && every.Set(text) == nil && every.Length > 0
	return every, ok
}

// normalizeIntervals rewrites @every durations that only the flags accept, such as 5min.
func normalizeIntervals(expression string) string {
	lines := strings.Split(expression, "\n")
	for i, line := range lines {
		if every, ok := CutInterval(line); ok {
			if _, err := time.ParseDuration(strings.TrimSpace(strings.TrimPrefix(line, "@every"))); err != nil {
				lines[i] = "@every " + every.String()
			}
		}
	}
	return strings.Join(lines, "\n")
}
