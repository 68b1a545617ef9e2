package client

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// ScheduleOption configures a schedule. The servers validate the values.
type ScheduleOption func(*rowlockv1.PutScheduleRequest) error

// applyScheduleOptions applies the options to a request that has its expression and its tasks.
func applyScheduleOptions(req *rowlockv1.PutScheduleRequest, options []ScheduleOption) error {
	for _, option := range options {
		if err := option(req); err != nil {
			return err
		}
	}

	// The option InDialect only marks the expression with the name of another scheduler's syntax.
	// That name must prefix the expression's lines, and later options can add lines, so this step
	// comes last.
	req.Spec.Expression = withDialect(req.GetSpec().GetExpression())
	return nil
}

// InZone evaluates the expression in an IANA time zone, such as Europe/Berlin. The default is UTC.
func InZone(zone string) ScheduleOption {
	return func(r *rowlockv1.PutScheduleRequest) error { r.Spec.TimeZone = zone; return nil }
}

// AlsoAt adds further expressions at whose times the schedule fires.
func AlsoAt(expressions ...string) ScheduleOption {
	return func(r *rowlockv1.PutScheduleRequest) error {
		for _, e := range expressions {
			r.Spec.Expression += "\n" + e
		}
		return nil
	}
}

// InDialect reads the expressions in the syntax of another scheduler: quartz, spring, eventbridge,
// jenkins, crontab or kubernetes. The server stores their translation.
func InDialect(dialect string) ScheduleOption {
	return func(r *rowlockv1.PutScheduleRequest) error {
		r.Spec.Expression = dialectMark + dialect + "\n" + r.GetSpec().GetExpression()
		return nil
	}
}

// dialectMark starts the first line of an expression between InDialect and withDialect, so that the
// order of options does not matter.
const dialectMark = "\x00"

// withDialect prefixes the lines of an expression with the dialect of InDialect, if any.
func withDialect(expression string) string {
	marked, ok := strings.CutPrefix(expression, dialectMark)
	if !ok {
		return expression
	}
	lines := strings.Split(marked, "\n")
	dialect := lines[0]
	lines = slices.DeleteFunc(lines[1:], func(line string) bool { return strings.HasPrefix(line, dialectMark) })
	for i, line := range lines {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "except ") {
			lines[i] = dialect + ": " + line
		}
	}
	return strings.Join(lines, "\n")
}

// ExceptOn excludes dates in the schedule's time zone: "2030-12-25", "*-12-25" for every year, or a
// range such as "*-12-24..*-01-01".
func ExceptOn(dates ...string) ScheduleOption {
	if len(dates) == 0 {
		return AlsoAt()
	}
	return AlsoAt("except " + strings.Join(dates, ", "))
}

// WithJitter delays each tick by up to most, but never to the next tick. The maximum is 24 h.
func WithJitter(most time.Duration) ScheduleOption {
	return func(r *rowlockv1.PutScheduleRequest) error { r.Spec.JitterSeconds = most.Seconds(); return nil }
}

// StartingAt sets the earliest tick time.
func StartingAt(start time.Time) ScheduleOption {
	return func(r *rowlockv1.PutScheduleRequest) error { r.Spec.StartAt = timestamppb.New(start); return nil }
}

// EndingAt sets the latest tick time.
func EndingAt(end time.Time) ScheduleOption {
	return func(r *rowlockv1.PutScheduleRequest) error { r.Spec.EndAt = timestamppb.New(end); return nil }
}

// OnMisfire sets the policy for missed ticks. The default is MisfireFireOnce. For MisfireCatchUp,
// use CatchUp.
func OnMisfire(m Misfire) ScheduleOption {
	return func(r *rowlockv1.PutScheduleRequest) error {
		p, ok := rowlockv1.Misfire_Policy_value[string(m)]
		if !ok {
			return fmt.Errorf("%w: misfire policy %q is unknown: fire_once, skip or catch_up", ErrInvalid, string(m))
		}
		r.Misfire.Policy = rowlockv1.Misfire_Policy(p)
		return nil
	}
}

// CatchUp fires the latest n missed ticks, 1 to 1,000.
func CatchUp(n int) ScheduleOption {
	return func(r *rowlockv1.PutScheduleRequest) error {
		r.Misfire.Policy = rowlockv1.Misfire_catch_up
		r.Misfire.CatchUpTicks = bounded(n)
		return nil
	}
}

// MisfireGrace sets how late a tick may be before it counts as missed. The default is 60 s, and the
// minimum is 1 s.
func MisfireGrace(d time.Duration) ScheduleOption {
	return func(r *rowlockv1.PutScheduleRequest) error { r.Misfire.GraceSeconds = d.Seconds(); return nil }
}

// OnOverlap sets the policy for a tick while an earlier task is unfinished. The default is
// OverlapSkip.
func OnOverlap(o Overlap) ScheduleOption {
	return func(r *rowlockv1.PutScheduleRequest) error {
		p, ok := rowlockv1.Overlap_Policy_value[string(o)]
		if !ok {
			return fmt.Errorf("%w: overlap policy %q is unknown: skip, allow, queue_one, replace_waiting, terminate or cancel", ErrInvalid, string(o))
		}
		r.Overlap = rowlockv1.Overlap_Policy(p)
		return nil
	}
}

// KeepTicks sets the minimum number of ticks kept in the history. The default is 100, and the
// maximum is 1,000.
func KeepTicks(n int) ScheduleOption {
	return func(r *rowlockv1.PutScheduleRequest) error { r.HistoryTicks = bounded(n); return nil }
}

// EndAfterRuns stops the schedule after n ticks have enqueued a task. A Put keeps the count. Once
// the schedule has stopped, Resume or a Put with new times counts from zero.
func EndAfterRuns(n int) ScheduleOption {
	return func(r *rowlockv1.PutScheduleRequest) error { r.MaxRuns = bounded(n); return nil }
}

// EndAfterFailures stops the schedule after n consecutive dead letters. Resume restarts it, as does
// a Put that changes anything.
func EndAfterFailures(n int) ScheduleOption {
	return func(r *rowlockv1.PutScheduleRequest) error { r.MaxFailures = bounded(n); return nil }
}

// StartPaused also pauses the schedule. Call Resume to start it.
func StartPaused() ScheduleOption {
	return func(r *rowlockv1.PutScheduleRequest) error { r.Paused = true; return nil }
}

// PreviewOnly validates the schedule and returns its next times without storing it.
func PreviewOnly() ScheduleOption {
	return func(r *rowlockv1.PutScheduleRequest) error { r.DryRun = true; return nil }
}

// TaskOptions sets the options of each tick's task. RunAt and DependsOn are not allowed.
func TaskOptions(options ...Option) ScheduleOption {
	options = slices.Clone(options)
	return func(r *rowlockv1.PutScheduleRequest) error {
		if r.Task == nil {
			return fmt.Errorf("%w: TaskOptions apply only to single-task schedules: "+
				"set options on the tasks of the workflow or batch", ErrInvalid)
		}
		for _, o := range options {
			o(r.Task)
		}
		return nil
	}
}
