package task

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// bulk is a change to tasks that are given by ID. Each task has its own result.
type bulk struct {
	// done describes a successful result, such as "cancelled".
	done string
	call func(ctx context.Context, ids []string, requestID string) ([]*rowlockv1.TaskResult, error)
}

// run changes the tasks in requests of at most cli.IDsPerCall IDs, and prints each result. If any
// task was rejected, it returns an error for the first one.
func (b bulk) run(ctx context.Context, out *cli.Output, ids []string) error {
	results := cli.NewList(out, render.Results(b.done))
	var refusals refusals
	for chunk := range slices.Chunk(ids, cli.IDsPerCall) {
		resp, err := b.call(ctx, chunk, cli.NewRequestID())
		if err != nil {
			return err
		}
		refusals.count(resp)
		if err := results.Page(render.NewResults(resp)); err != nil {
			return err
		}
	}
	if err := results.Close("No tasks."); err != nil {
		return err
	}
	return refusals.err(len(ids))
}

// refusals counts the rejected tasks across requests, and keeps the first.
type refusals struct {
	refused int
	first   *rowlockv1.TaskResult
}

func (r *refusals) count(results []*rowlockv1.TaskResult) {
	for _, result := range results {
		if result.GetError().GetCode() != 0 {
			r.refused++
			if r.first == nil {
				r.first = result
			}
		}
	}
}

// err returns an error with the exit code of the first rejected task, or nil if there is none.
func (r *refusals) err(total int) error {
	if r.refused == 0 {
		return nil
	}
	text := r.first.GetError().GetMessage()
	if !strings.Contains(text, r.first.GetId()) {
		text = fmt.Sprintf("task %s: %s", r.first.GetId(), text)
	}
	if total > 1 {
		text = fmt.Sprintf("%d of %s were refused, the first: %s", r.refused, render.Count(total, "task"), text)
	}
	return cli.Exitf(cli.ExitCode(r.first.GetError().GetCode()), "%s", text)
}
