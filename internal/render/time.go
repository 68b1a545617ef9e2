package render

import (
	"fmt"
	"math"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/message"
)

// stamp converts a timestamp to a time in UTC. It returns nil if the timestamp is unset.
func stamp(ts *timestamppb.Timestamp) *time.Time {
	if ts == nil || (ts.GetSeconds() == 0 && ts.GetNanos() == 0) {
		return nil
	}
	t := message.ClampTime(ts.AsTime())
	return &t
}

// Clock formats a time together with its distance from now. It returns "" if t is nil.
func Clock(t *time.Time, now time.Time) string {
	if t == nil {
		return ""
	}
	if d := now.Sub(*t); d >= 0 {
		return fmt.Sprintf("%s (%s ago)", t.Format(time.RFC3339), Span(d))
	}
	return fmt.Sprintf("%s (in %s)", t.Format(time.RFC3339), Span(t.Sub(now)))
}

// age formats the time since t. It returns "-" if t is nil.
func age(t *time.Time, now time.Time) string {
	if t == nil {
		return "-"
	}
	return Span(max(now.Sub(*t), 0))
}

// Span formats a duration with at most two units, as in 45s, 3m12s, 5h20m or 3d4h.
func Span(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d == math.MaxInt64: // the difference of two times has overflowed
		return "over 292 years"
	case d < time.Second:
		return fmt.Sprintf("%dms", d.Milliseconds())
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm%ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < day:
		return fmt.Sprintf("%dh%dm", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%dd%dh", d/day, int(d.Hours())%24)
}

// seconds formats a configured duration as a user would type it, such as 1.5s, 1h30m or 14d. It
// returns "" for 0.
func seconds(s float64) string {
	if s == 0 {
		return ""
	}
	const day = 24 * time.Hour
	d := time.Duration(math.Round(s*1e3)) * time.Millisecond
	text := (d % day).String()
	for _, zero := range []string{"0s", "0m"} {
		if rest := strings.TrimSuffix(text, zero); strings.HasSuffix(rest, "m") || strings.HasSuffix(rest, "h") {
			text = rest
		}
	}
	switch days := d / day; {
	case days == 0:
		return text
	case d%day == 0:
		return fmt.Sprintf("%dd", days)
	default:
		return fmt.Sprintf("%dd%s", days, text)
	}
}
