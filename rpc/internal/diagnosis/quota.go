package diagnosis

import (
	"context"
	"fmt"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// Quota returns the reason why a quota delays the steps and children of a task, if it does.
func Quota(ctx context.Context, n node.State, t *task.Task) []*pb.Reason {
	if t.State != task.Scheduled || t.Reason.Suspended() || (t.Attempt == 0 && t.Token == 0) {
		return nil
	}
	var full task.QuotaError
	var limited bool
	n.Inspect(func(state task.View) { full, limited = state.FullestQuota(t.Queue) })
	if !limited || !raftfsm.StepsTakeTurnsIn(&full) {
		return nil
	}
	text := "is snoozed at each new step, child or follow-up until it gets a turn, because " + full.Usage() + ": " + full.Remedy()
	if id, bytes := largestTurnHolder(ctx, n, &full, t.ID); bytes > 0 {
		text += fmt.Sprintf("; of the tasks that have a turn, %s has the largest journal (%d bytes)", id, bytes)
	}
	return []*pb.Reason{{Code: "quota_full", Message: text}}
}

// largestTurnHolder returns the other task that is most likely to keep a quota full, among those
// that the caller may see.
func largestTurnHolder(ctx context.Context, n node.State, full *task.QuotaError, except task.ID) (largest task.ID, bytes int) {
	holders := node.StepTurnHolders(n, full)
	n.Inspect(func(state task.View) {
		for _, id := range holders {
			if size := state.JournalFootprint(id); id != except && size > bytes && permit.From(ctx).Views(state.LiveQueue(id)) {
				largest = id
				bytes = size
			}
		}
	})
	return largest, bytes
}
