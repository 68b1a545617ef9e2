package diagnosis

import (
	"fmt"
	"strings"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// isolated is the reason code for a pending task that may not share a worker with tasks that are
// running.
const isolated = "isolated"

// isolation returns a reason if any of a pending task's workers holds a task that it is kept apart
// from. It also returns the number of the other workers that could take the task.
func (e explainer) isolation(t *task.Task) (why *pb.Reason, others int) {
	var history []string
	if t.WorkerDeaths > 0 {
		history = append(history, "has had "+CountOf(uint32(t.WorkerDeaths), "worker death"))
	}
	if t.LostLeases > 0 {
		history = append(history, "has lost "+CountOf(uint32(t.LostLeases), "lease"))
	}
	if len(history) == 0 {
		return nil, 0
	}
	var closed []string
	for _, s := range e.View.Sessions() {
		switch {
		case !canLease(&s, t):
		case e.View.KeptApart(t.ID, s.ID):
			closed = append(closed, s.Worker)
		default:
			others++
		}
	}
	if len(closed) == 0 {
		return nil, others
	}
	where := "worker " + closed[0] + " holds"
	if len(closed) > 1 {
		where = fmt.Sprintf("%d workers, such as %s, each hold", len(closed), closed[0])
	}
	return &pb.Reason{Code: isolated, Message: fmt.Sprintf(
		"is waiting because it %s, and %s another task that has had a worker death or lost a lease; "+
			"isolation keeps them apart in case one of them crashes its workers", strings.Join(history, " and "), where)}, others
}
