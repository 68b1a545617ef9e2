package task

import (
	"context"
	"fmt"
	"io"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// warnOfFailedDependents names the workflow steps that ended because the retried task had failed: a
// retry does not revive them. It applies to the retry of a single task. The warning is advisory, so
// errors are ignored.
func warnOfFailedDependents(ctx context.Context, c *cli.Connection, w io.Writer, ids []string) {
	if len(ids) != 1 {
		return
	}
	resp, err := c.TaskAPI.GetTask(ctx, &rowlockv1.GetTaskRequest{Id: ids[0]})
	id := resp.GetTask().GetId()
	workflowID := resp.GetTask().GetWorkflowId()
	if err != nil || workflowID == "" {
		return
	}
	workflow, err := c.WorkflowAPI.GetWorkflow(ctx, &rowlockv1.GetWorkflowRequest{Id: workflowID, WithTasks: true})
	if err != nil {
		return
	}
	steps := map[string][]string{} // by state
	for _, n := range render.NewTree(workflow.GetTasks()).Around(id).Nodes {
		if n.ID > id && n.Reason == task.ReasonDependency.String() { // ancestors have lower IDs
			steps[n.State] = append(steps[n.State], fmt.Sprintf("%s (%s)", n.ID, n.Ref))
		}
	}
	if dead := steps[task.DeadLetter.String()]; len(dead) > 0 {
		fmt.Fprintf(w, "Warning: these dependents are still dead letters: %s.\n", render.Abridged(dead))
		fmt.Fprintf(w, "To retry all of the workflow's dead letters in order, run: rowlock dlq retry --where %s\n",
			advice.ShellWord(fmt.Sprintf("workflow_id == %q", workflowID)))
	}
	if cancelled := steps[task.Cancelled.String()]; len(cancelled) > 0 {
		fmt.Fprintf(w, "Warning: these dependents were cancelled by the failure and will not run: %s.\n", render.Abridged(cancelled))
	}
}
