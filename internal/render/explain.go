package render

import (
	"fmt"
	"strings"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Explanation explains why a task is not running.
type Explanation struct {
	ID      string   `json:"id" api:"task.id"`
	Queue   string   `json:"queue" api:"task.queue"`
	State   string   `json:"state" api:"task.state"`
	Summary string   `json:"summary"`
	Reasons []Reason `json:"reasons"`
}

// Reason is one condition that prevents a task from running.
type Reason struct {
	Code     string     `json:"code"`
	Message  string     `json:"message"`
	Until    *time.Time `json:"until,omitempty"`
	Position uint64     `json:"position,omitempty"`
}

// NewExplanation converts an ExplainTask response.
func NewExplanation(e *rowlockv1.ExplainTaskResponse) Explanation { return one[Explanation](e) }

// Text returns one sentence for each reason, with the most important first.
func (x Explanation) Text(now time.Time) string {
	var text strings.Builder
	whose := "Task " + x.ID
	for _, r := range x.Reasons {
		sentence := whose + " " + Plain(r.text(now))
		if rest, ok := strings.CutPrefix(sentence, "It also is "); ok {
			sentence = "It is also " + rest
		}
		fmt.Fprintf(&text, "%s.\n", sentence)
		whose = "It also"
	}
	return text.String()
}

// text returns the message and, if it is known, the time until the task can start.
func (r *Reason) text(now time.Time) string {
	if r.Until == nil {
		return r.Message
	}
	when := r.Until.UTC().Format(time.DateTime) + " UTC"
	// matches text: only to avoid naming the time twice.
	if before, after, says := strings.Cut(r.Message, when); says {
		return fmt.Sprintf("%s%s (in %s)%s", before, when, Span(max(r.Until.Sub(now), 0)), after)
	}
	return fmt.Sprintf("%s, until %s", r.Message, Clock(r.Until, now))
}
