package task

import (
	"context"
	"slices"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// listTasks prints the tasks that the request selects.
//
// In a list by ID, new tasks come last. A complete list leaves them out, because a pipeline that
// enqueues a task for each listed one would otherwise never end.
func listTasks(
	ctx context.Context, p *cli.Program, c *cli.Connection, out *cli.Output, listing *cli.Listing,
	request *rowlockv1.ListTasksRequest, table func(*render.Table, []render.Task),
) error {
	request.Stale = listing.Stale
	bounded := listing.Complete(out) && !request.GetNewestFirst()
	lastID := "" // read before the first of several pages is printed

	fetch := func(limit uint32, cursor string) ([]render.Task, cli.PageAnswer, error) {
		request.Limit = limit
		request.Cursor = cursor
		resp, err := readTaskPage(ctx, c, out, request)
		if bounded && lastID == "" && resp.GetNextCursor() != "" {
			lastID, err = newestLiveID(ctx, c, request)
		}
		if err != nil {
			return nil, nil, err
		}

		isNew := func(t *rowlockv1.Task) bool { return t.GetId() > lastID }
		if i := slices.IndexFunc(resp.GetTasks(), isNew); i >= 0 && lastID != "" {
			resp.Tasks = resp.GetTasks()[:i]
			resp.NextCursor = ""
		}
		return render.NewTasks(resp.GetTasks()), resp, nil
	}
	return cli.List(p, listing, out, table, "No tasks.", fetch)
}

// readTaskPage reads one page. Payloads can be large, and a table needs them only to show the
// commands of imported cron jobs. For a table, the page is therefore read without payloads, and
// read again with them if it has such a task.
func readTaskPage(
	ctx context.Context, c *cli.Connection, out *cli.Output, request *rowlockv1.ListTasksRequest,
) (*rowlockv1.ListTasksResponse, error) {
	isCommand := func(t *rowlockv1.Task) bool { return t.GetKind() == render.CrontabKind }
	request.OmitPayload = out.People()
	resp, err := c.TaskAPI.ListTasks(ctx, request)
	if out.People() && slices.ContainsFunc(resp.GetTasks(), isCommand) {
		request.OmitPayload = false
		return c.TaskAPI.ListTasks(ctx, request)
	}
	return resp, err
}

// newestLiveID returns the highest ID of a live task in the queues of a list, or "" if there is none.
func newestLiveID(ctx context.Context, c *cli.Connection, list *rowlockv1.ListTasksRequest) (string, error) {
	request := &rowlockv1.ListTasksRequest{Queue: list.GetQueue(), Stale: list.GetStale(), NewestFirst: true, OmitPayload: true, Limit: 1}
	for {
		resp, err := c.TaskAPI.ListTasks(ctx, request)
		if len(resp.GetTasks()) > 0 {
			return resp.GetTasks()[0].GetId(), nil
		}
		if resp.GetNextCursor() == "" {
			return "", err
		}
		request.Cursor = resp.GetNextCursor()
	}
}
