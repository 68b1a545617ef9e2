package task

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func isFinished(state rowlockv1.Task_State) bool {
	return state == rowlockv1.Task_completed || state == rowlockv1.Task_cancelled
}

// searchRequest is a request that searches or lists tasks.
type searchRequest interface {
	GetQueue() string
	GetStates() []rowlockv1.Task_State
	GetStale() bool
}

// noteRetention follows a search that found nothing, so that nobody concludes that a task never
// ran. It prints nothing if the search selects only live states.
func noteRetention(ctx context.Context, p *cli.Program, c *cli.Connection, r searchRequest) {
	if states := r.GetStates(); len(states) > 0 && !slices.ContainsFunc(states, isFinished) {
		return
	}
	note := "Note: finished tasks expire by age and size, so a task that ran earlier may no longer be found."
	if oldest := describeOldest(ctx, c, r.GetQueue(), r.GetStale()); oldest != "" {
		note += " " + oldest
	}
	fmt.Fprintln(p.Stderr, note)
}

// describeOldest says how far back a queue's finished tasks reach. It returns "" if there is no
// queue or the answer is unknown, because the search itself has succeeded.
func describeOldest(ctx context.Context, c *cli.Connection, queue string, stale bool) string {
	if queue == "" {
		return ""
	}
	// Without a filter, the list starts at the oldest task and reads little else.
	response, err := c.TaskAPI.ListTasks(ctx, &rowlockv1.ListTasksRequest{
		Queue:       queue,
		States:      []rowlockv1.Task_State{rowlockv1.Task_completed, rowlockv1.Task_cancelled},
		Limit:       1,
		OmitPayload: true,
		Stale:       stale,
	})
	switch {
	case len(response.GetTasks()) > 0:
		finished := response.GetTasks()[0].GetFinishedAt().AsTime()
		return fmt.Sprintf("The oldest retained task of queue %s finished at %s.", queue, finished.Format(time.RFC3339))
	case err == nil && response.GetNextCursor() == "":
		return fmt.Sprintf("Queue %s has no finished tasks.", queue)
	}
	return ""
}
