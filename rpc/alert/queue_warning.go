package alert

import (
	"context"
	"slices"
	"time"

	"github.com/rowlock/rowlock/task"
)

// QueueWarning is a warning in a queue's health. Its reason is stored, so it must not quote errors
// or output.
type QueueWarning struct {
	Condition string // Failing, Hung, BreakerOpen or FailedBatch
	Reason    string
	Since     task.Time
	Task      task.ID // the task to look at, if any
}

// QueueWarnings returns the warnings of the given queues, by name.
type QueueWarnings func(ctx context.Context, queues []string) (map[string][]QueueWarning, error)

// WatchQueues sets the source for the condition on queue warnings. Call it before Run.
func (k *Keeper) WatchQueues(w QueueWarnings) { k.queueWarnings = w }

// lookAtWarnings reads the queues' warnings if any alert has that condition. After an error, it
// keeps the previous result.
func (k *Keeper) lookAtWarnings(ctx context.Context, records []*Record, queues []task.QueueMeter) {
	wanted := slices.ContainsFunc(records, func(r *Record) bool { return r.QueueWarnings })
	if !wanted || k.queueWarnings == nil {
		k.warnings = nil
		return
	}
	names := make([]string, len(queues))
	for i := range queues {
		names[i] = queues[i].Name
	}
	if warnings, err := k.queueWarnings(ctx, names); err == nil {
		k.warnings = warnings
	}
}

// warningCauses returns a cause for each warning of a queue.
func (k *Keeper) warningCauses(queue string, now time.Time) (found []Cause) {
	for _, w := range k.warnings[queue] {
		c := Cause{
			Queue:     queue,
			Condition: w.Condition,
			Value:     now.Sub(time.UnixMicro(w.Since)).Truncate(time.Second).Seconds(),
			Since:     now.UTC().Truncate(time.Second),
			Reason:    clipReason(w.Reason),
		}
		if w.Task != 0 {
			c.TaskID = w.Task.String()
		}
		found = append(found, c)
	}
	return found
}

// warningText describes a cause that is a queue's warning.
func (c *Cause) warningText() string {
	text := c.Queue + ": " + c.Reason
	if c.Error != "" {
		text += " Last error: " + c.Error
	}
	return text + c.outputText()
}
