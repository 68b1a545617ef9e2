package alert

import (
	"context"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/task"
)

// Schedules reports on the cluster's schedules.
type Schedules interface {
	// Unhealthy returns the schedules that have or had a lasting problem, by name.
	Unhealthy(ctx context.Context) ([]ScheduleProblem, error)
	// Evidence returns a task's last error and the end of its output. Either is empty if it is
	// unavailable.
	Evidence(ctx context.Context, taskID string) (lastError, output string)
}

// ScheduleProblem is an unhealthy schedule. Its reason is stored, so it must not quote errors or
// output.
type ScheduleProblem struct {
	Name, Verdict, Reason, TaskID string
	Queues                        []string
	// Latest is the state time at which the newest problem began, such as the failure of another run.
	Latest task.Time
	// Until is the state time at which the problem ended, or 0. A problem that began and ended
	// between two evaluations is still reported.
	Until task.Time
	// Fingerprint is the same for errors that differ only in details. It is empty if the problem
	// has no error.
	Fingerprint string
	// Acknowledged is set if an operator has acknowledged all current problems. The other fields
	// then describe an earlier problem, or are empty. Through is the time of the newest problem
	// that was ever acknowledged, and Latest is greater for any other problem.
	Acknowledged bool
	Through      task.Time
	// Acknowledgement is set while the schedule is unhealthy and all of its problems are
	// acknowledged.
	Acknowledgement *Acknowledgement
}

// Acknowledgement says who acknowledged a problem that continues, and why. By is empty if the
// cluster does not authenticate callers.
type Acknowledgement struct {
	By      string `json:"by,omitempty"`
	Reason  string `json:"reason,omitempty"`
	Problem string `json:"problem"`
}

func (a *Acknowledgement) text() string {
	text := "Acknowledged"
	if a.By != "" {
		text += " by " + a.By
	}
	if a.Reason != "" {
		text += " (" + a.Reason + ")"
	}
	return strings.Join(strings.Fields(quote(text+": "+clipReason(a.Problem))), " ")
}

const (
	// maxReason limits the stored reason of a cause.
	maxReason = 500
	// A notification has the output of up to maxQuoted causes, each with up to maxQuotedLines and
	// maxQuotedBytes.
	maxQuoted, maxQuotedLines, maxQuotedBytes = 10, 10, 1000
	// evidenceTimeout is how long a notification waits for all of them.
	evidenceTimeout = 5 * time.Second
)

// WatchSchedules sets the source for the condition on schedules. Call it before Run.
func (k *Keeper) WatchSchedules(s Schedules) { k.schedules = s }

// lookAtSchedules reads the unhealthy schedules if any alert covers schedules. After an error, it
// keeps the previous result.
func (k *Keeper) lookAtSchedules(ctx context.Context, documents []task.Document) {
	wanted := slices.ContainsFunc(documents, func(d task.Document) bool {
		r, err := Parse(&d)
		return err == nil && len(r.Schedules) > 0
	})
	var checked task.Time
	k.node.Inspect(func(state task.View) { checked = state.Now() })
	if !wanted || k.schedules == nil {
		k.scheduleProblems = nil
		k.acknowledged = nil
	} else if problems, err := k.schedules.Unhealthy(ctx); err == nil {
		k.scheduleProblems = problems
		k.problemsReadAt = checked
		k.acknowledged = map[string]bool{}
		for i := range problems {
			if problems[i].Acknowledged {
				k.acknowledged[problems[i].Name] = true
			}
		}
	}
}

// scheduleCauses returns a cause for each schedule that an alert covers, and that has been
// unhealthy since r.Checked.
func (k *Keeper) scheduleCauses(r *Record, now time.Time) (found []Cause) {
	for i := range k.scheduleProblems {
		p := &k.scheduleProblems[i]
		if at := slices.IndexFunc(p.Queues, r.covers); at >= 0 && task.MatchAnyQueue(r.Schedules, p.Name) && (p.Until == 0 || p.Until > r.Checked) {
			found = append(found, Cause{
				Queue: p.Queues[at], Condition: Schedule, Value: 1, Since: now.UTC().Truncate(time.Second),
				Schedule: p.Name, Verdict: p.Verdict, TaskID: p.TaskID, Reason: clipReason(p.Reason), Latest: p.Latest, endedAt: p.Until,
				fingerprint: p.Fingerprint, acknowledgedThrough: p.Through,
			})
		}
	}
	return found
}

func clipReason(reason string) string {
	return excerpt.Head(reason, maxReason)
}

// addAcknowledgements marks the causes that an acknowledgement has resolved, in the copy of a
// record for a notification.
func (k *Keeper) addAcknowledgements(r *Record) {
	for i := range r.Causes {
		c := &r.Causes[i]
		if at := slices.IndexFunc(k.scheduleProblems, func(p ScheduleProblem) bool { return p.Name == c.Schedule }); c.Over && at >= 0 {
			c.Acknowledgement = k.scheduleProblems[at].Acknowledgement
		}
	}
}

// addEvidence adds the errors of the causes, and the output of the newest causes, to the copy of a
// record for a notification. They are never stored, so they appear neither in backups nor in the
// list of alerts.
func (k *Keeper) addEvidence(ctx context.Context, r *Record) {
	if r.OmitOutput || k.schedules == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, evidenceTimeout)
	defer cancel()
	for i, left := len(r.Causes)-1, maxQuoted; i >= 0; i-- {
		if c := &r.Causes[i]; c.TaskID != "" && !c.Over {
			lastError, output := k.schedules.Evidence(ctx, c.TaskID)
			c.Error = quote(lastError)
			if left > 0 {
				c.Output = quote(output)
				left--
			}
		}
	}
}

// quote returns the last lines of a program's text, without control characters.
func quote(text string) string {
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\t' {
			return -1
		}
		return r
	}, text)
	text = strings.TrimSpace(text)
	lines := strings.Split(excerpt.Tail(text, maxQuotedBytes), "\n")
	return strings.Join(lines[max(0, len(lines)-maxQuotedLines):], "\n")
}

// scheduleText describes a cause whose condition is Schedule.
func (c *Cause) scheduleText() string {
	text := "schedule " + c.Schedule + ": " + strings.ReplaceAll(c.Verdict, "_", " ") + ". "
	if c.Acknowledgement != nil {
		return text + c.Acknowledgement.text()
	}
	if c.Error != "" {
		text += c.Error + "\n  "
	}
	return text + strings.Join(strings.Fields(c.Reason), " ") + c.outputText()
}

func (c *Cause) outputText() string {
	if c.Output == "" {
		return ""
	}
	return "\n  Last output:\n    " + strings.ReplaceAll(c.Output, "\n", "\n    ")
}
