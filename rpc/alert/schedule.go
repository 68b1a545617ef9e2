package alert

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/rowlock/rowlock/task"
)

// Schedules reports on the cluster's schedules.
type Schedules interface {
	// Unhealthy returns the schedules with a lasting problem, by name.
	Unhealthy(ctx context.Context) ([]ScheduleProblem, error)
	// Evidence returns a task's last error and the end of its output. Either is empty if it is unavailable.
	Evidence(ctx context.Context, taskID string) (lastError, output string)
}

// ScheduleProblem is an unhealthy schedule. Its reason is stored, so it must not quote errors or output.
type ScheduleProblem struct {
	Name, Verdict, Reason, TaskID string
	Queues                        []string
}

const (
	// maxReason limits the stored reason of a cause, so that maxCauses of them fit in a document.
	maxReason = 500
	// A notification has the errors and output of up to maxQuoted causes, each with up to maxQuotedLines and maxQuotedBytes.
	maxQuoted, maxQuotedLines, maxQuotedBytes = 10, 10, 1000
	// evidenceTimeout is how long a notification waits for all of them.
	evidenceTimeout = 5 * time.Second
)

// WatchSchedules sets the source for the condition on schedules. Call it before Run.
func (k *Keeper) WatchSchedules(s Schedules) { k.schedules = s }

// lookAtSchedules reads the unhealthy schedules if any alert covers schedules. After an error, it keeps the previous result.
func (k *Keeper) lookAtSchedules(ctx context.Context, documents []task.Document) {
	wanted := slices.ContainsFunc(documents, func(d task.Document) bool {
		r, err := Parse(&d)
		return err == nil && len(r.Schedules) > 0
	})
	if !wanted || k.schedules == nil {
		k.problems = nil
	} else if problems, err := k.schedules.Unhealthy(ctx); err == nil {
		k.problems = problems
	}
}

// scheduleCauses returns a cause for each unhealthy schedule that an alert covers.
func (k *Keeper) scheduleCauses(r *Record, now time.Time) (found []Cause) {
	for i := range k.problems {
		p := &k.problems[i]
		if at := slices.IndexFunc(p.Queues, r.covers); at >= 0 && task.MatchAnyQueue(r.Schedules, p.Name) {
			found = append(found, Cause{
				Queue: p.Queues[at], Condition: Schedule, Value: 1, Since: now.UTC().Truncate(time.Second),
				Schedule: p.Name, Verdict: p.Verdict, TaskID: p.TaskID, Reason: clipReason(p.Reason),
			})
		}
	}
	return found
}

func clipReason(reason string) string {
	return strings.ToValidUTF8(reason[:min(len(reason), maxReason)], "")
}

// withEvidence returns a copy of r for a notification, with the errors and output of its newest causes. They are read for each
// notification and never stored, so they appear neither in backups nor in the list of alerts.
func (k *Keeper) withEvidence(ctx context.Context, r *Record) *Record {
	if r.OmitOutput || k.schedules == nil {
		return r
	}
	ctx, cancel := context.WithTimeout(ctx, evidenceTimeout)
	defer cancel()
	full := *r
	full.Causes = slices.Clone(r.Causes)
	for i, left := len(full.Causes)-1, maxQuoted; i >= 0 && left > 0; i-- {
		if c := &full.Causes[i]; c.TaskID != "" {
			lastError, output := k.schedules.Evidence(ctx, c.TaskID)
			c.Error, c.Output = quote(lastError, r.Format), quote(output, r.Format)
			left--
		}
	}
	return &full
}

// slackEscaper keeps a program's output from becoming a mention or a link.
var slackEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "@", "@\u200b")

// quote returns the last lines of a program's text, without control characters.
func quote(text, format string) string {
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\t' {
			return -1
		}
		return r
	}, text)
	text = strings.TrimSpace(text)
	lines := strings.Split(strings.ToValidUTF8(text[max(0, len(text)-maxQuotedBytes):], ""), "\n")
	text = strings.Join(lines[max(0, len(lines)-maxQuotedLines):], "\n")
	if format == FormatSlack {
		return slackEscaper.Replace(text)
	}
	return text
}

// scheduleText describes a cause whose condition is Schedule.
func (c *Cause) scheduleText() string {
	text := fmt.Sprintf("schedule %s: %s. %s", c.Schedule, strings.ReplaceAll(c.Verdict, "_", " "), c.Reason)
	if c.Error != "" {
		text += "\n  Error: " + c.Error
	}
	if c.Output != "" {
		text += "\n  Last output:\n    " + strings.ReplaceAll(c.Output, "\n", "\n    ")
	}
	return text
}
