package operation

import (
	"time"

	"github.com/rowlock/rowlock/client"
)

const (
	// delayGrace is how long canary tasks may take to start before the command says why they wait.
	delayGrace = 2 * time.Second
	// delayReminder is how often it repeats that.
	delayReminder = time.Minute
)

// canaryDelay decides when a command that follows an operation prints why its canary tasks have not
// started. The reason can change at every poll, as a task moves up in its queue.
type canaryDelay struct {
	nextAt time.Time // zero while the operation is not delayed
}

// isNews reports whether the operation's message is to be printed now.
func (d *canaryDelay) isNews(op *client.OperationInfo, now time.Time) bool {
	switch {
	case op.State != client.OperationWaiting || op.Message == "":
		d.nextAt = time.Time{}
	case d.nextAt.IsZero():
		d.nextAt = now.Add(delayGrace)
	case !now.Before(d.nextAt):
		d.nextAt = now.Add(delayReminder)
		return true
	}
	return false
}
