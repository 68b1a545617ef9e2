package diagnosis

import (
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/task"
)

// expiryCause says why a task expired. It completes a sentence about the task.
func expiryCause(t *task.Task) string {
	if gaveUpAfterStart(t) {
		return "did not finish before " + passedLimit(t)
	}
	return "did not start before " + passedLimit(t)
}

// passedLimit says which limit an expired task reached.
func passedLimit(t *task.Task) string {
	if t.GaveUp() {
		return "its give_up_after period ended"
	}
	return "its time to live expired"
}

// gaveUpAfterStart reports whether a task has run and then given up. An import keeps a task's
// errors and journal, but not its start time.
func gaveUpAfterStart(t *task.Task) bool {
	return t.GaveUp() && (t.StartedAt != 0 || len(t.Errors) > 0 || t.Journal.Total > 0)
}

const givesUpInBackoff = "will give up before its backoff ends"

// givesUpFirst reports whether a scheduled task reaches its limit before its run time.
func givesUpFirst(t *task.Task) bool {
	return t.GiveUpAt != 0 && t.GiveUpAt <= t.RunAt
}

// comingGiveUp reports when an unfinished task gives up, if it has such a limit.
func comingGiveUp(t *task.Task) []*Reason {
	if t.GiveUpAt == 0 || t.State.Finished() || t.State == task.DeadLetter {
		return nil
	}

	limit := timeText(t.GiveUpAt) + " (give_up_after)"
	text := "gives up if it is waiting at " + limit
	if t.State == task.Running {
		text = "may finish this attempt, but is not started again after " + limit
	}
	return []*Reason{{Code: "gives_up", Message: text, Until: message.Timestamp(t.GiveUpAt)}}
}
