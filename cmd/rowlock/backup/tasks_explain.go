package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/store/extract"
	"github.com/rowlock/rowlock/task"
)

// explain tells the user why tasks may be missing from the selection.
func (b *backupTasks) explain(ctx context.Context) error {
	found, err := b.matches(ctx, b.sel)
	if err != nil {
		return err
	}
	if !found {
		why, err := b.whyEmpty(ctx)
		if err != nil {
			return err
		}
		fmt.Fprintf(b.p.Stderr, "No task matches in %s: %s.\n", b.describe(), why)
	}
	for _, line := range describeDeletions(b.deletions) {
		fmt.Fprintf(b.p.Stderr, "The state includes %s\n", line)
	}
	if !found && len(b.deletions) == 0 {
		fmt.Fprintln(b.p.Stderr, "For an earlier state, pass a destination with --to-time or --to-index; 'rowlock backup coverage' lists the ranges.")
	}
	return nil
}

// whyEmpty names the part of the selection that excludes all tasks.
func (b *backupTasks) whyEmpty(ctx context.Context) (string, error) {
	if b.queue != "" && !slices.ContainsFunc(b.source.Queues(), func(q task.Queue) bool { return q.Name == b.queue }) {
		return fmt.Sprintf("it has no queue %q", b.queue), nil
	}
	finished := b.sel
	unfiltered := extract.Selection{IDs: b.sel.IDs, Queue: b.queue}
	finished.States = []task.State{task.Completed, task.Cancelled}
	for _, try := range []struct {
		sel extract.Selection
		why string
	}{
		{finished, "the matching tasks have finished; select them with --state completed,cancelled"},
		{unfiltered, "--kind, --state or --where excludes all live tasks"},
	} {
		if found, err := b.matches(ctx, try.sel); found || err != nil {
			return try.why, err
		}
	}
	switch {
	case len(b.ids) > 0:
		return "it has no such task", nil
	case b.queue != "":
		return fmt.Sprintf("queue %s has no live tasks", b.queue), nil
	}
	return "it has no live tasks", nil
}

// matches reports whether sel selects any task.
func (b *backupTasks) matches(ctx context.Context, sel extract.Selection) (bool, error) {
	errFound := errors.New("found")
	_, err := b.source.Tasks(ctx, sel, func(*task.Task) error { return errFound })
	if errors.Is(err, errFound) {
		return true, nil
	}
	return false, err
}
