package cli

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/render"
)

// TimeFlag parses the value of a time flag. It returns nil if the value is empty.
func TimeFlag(flag, value string) (*timestamppb.Timestamp, error) {
	if value == "" {
		return nil, nil
	}
	t, err := input.Time(value)
	if err != nil {
		return nil, Usagef("--%s %q: %s", flag, value, err)
	}
	return timestamppb.New(t), nil
}

// PastTime reads a flag that is a time, or a duration before now. It returns the zero time for
// empty text.
func PastTime(flag, text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if ago, err := input.Duration(text); err == nil && ago >= 0 {
		return now.Add(-ago), nil
	}
	t, err := input.Time(text)
	if err != nil {
		return time.Time{}, Usagef("--%s %q: want a time such as 2030-01-31T08:00:00Z, or a duration such as 12h", flag, text)
	}
	return t, nil
}

// RunTime reads --at, which may be at most 100 years ahead. It accepts any delay, because a
// negative one means now.
func (p *Program) RunTime(at string, _ time.Duration) (*timestamppb.Timestamp, error) {
	t, err := TimeFlag("at", at)
	if t != nil && t.AsTime().Sub(p.Now()) > maxDays {
		return nil, Usagef("--at %q is more than 100 years from now: check the year", at)
	}
	return t, err
}

// pastWarningThreshold is how far in the past a time must be to cause a warning. It allows for
// clock skew and slow scripts.
const pastWarningThreshold = time.Minute

// TellPast warns on stderr if the time given with a flag is well in the past, for example because
// of a mistyped year, and adds the consequence to the warning.
func (p *Program) TellPast(flag string, at *timestamppb.Timestamp, consequence string) {
	if ago := p.Now().Sub(at.AsTime()); at != nil && ago > pastWarningThreshold {
		fmt.Fprintf(p.Stderr, "--%s %s is in the past (%s ago): %s.\n", flag, at.AsTime().Format(time.RFC3339), render.Span(ago), consequence)
	}
}
