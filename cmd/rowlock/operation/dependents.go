package operation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// A retry of some dead letters, such as those with one error, does not revive the tasks that died because
// of them. An operation does not record which tasks it changed, so this file finds the dependents before
// it starts, and afterwards warns of those that it left behind. The warning is advisory, so a failed
// request only omits it.

const (
	// dependentsTimeout limits the requests before a retry, and those after it.
	dependentsTimeout = 5 * time.Second
	// searchSize is the largest page of a search, and the most IDs that it accepts.
	searchSize = 1000
	// maxArgumentIDs is the most IDs that a suggested command lists. It reads more from a file.
	maxArgumentIDs = 20
)

// dependents are the dead letters that died because of a dependency, as they were before a bulk retry.
type dependents struct {
	parents  map[string][]string // by the ID of each
	selected []string            // the parents that the retry selects
}

// findDependents looks at the dead letters before a retry of sel. It returns nil if there is nothing to
// warn of.
func findDependents(ctx context.Context, c *cli.Connection, sel client.Selection) *dependents {
	if len(sel.States) > 0 && !slices.Contains(sel.States, client.DeadLetter) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, dependentsTimeout)
	defer cancel()

	d := &dependents{parents: map[string][]string{}}
	var parents []string
	err := eachDeadLetter(ctx, c, &rowlockv1.SearchTasksRequest{Where: `reason == "dependency_failed"`}, func(t *rowlockv1.Task) {
		for _, dependency := range t.GetDependencies() {
			d.parents[t.GetId()] = append(d.parents[t.GetId()], dependency.GetTaskId())
			parents = append(parents, dependency.GetTaskId())
		}
	})
	if err != nil {
		return nil
	}

	slices.Sort(parents)
	d.selected, err = deadAmong(ctx, c, slices.Compact(parents), sel)
	if err != nil || len(d.selected) == 0 {
		return nil
	}
	return d
}

// warn names the dependents of the retried tasks that are still dead letters. d may be nil.
func (d *dependents) warn(ctx context.Context, c *cli.Connection, w io.Writer) {
	if d == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, dependentsTimeout)
	defer cancel()
	dead, err := deadAmong(ctx, c, slices.Concat(d.selected, d.descendants(d.selected)), client.Selection{})
	if err != nil {
		return
	}

	isDead := func(id string) bool {
		_, found := slices.BinarySearch(dead, id)
		return found
	}
	retried := slices.DeleteFunc(slices.Clone(d.selected), isDead)
	left := slices.DeleteFunc(d.descendants(retried), func(id string) bool { return !isDead(id) })
	if len(left) == 0 {
		return
	}
	fmt.Fprintf(w, "Warning: the retry left out %s that had died because of the retried tasks.\n", render.Count(len(left), "dead letter"))
	if command, err := retryCommand(left); err == nil {
		fmt.Fprintf(w, "To retry them too, run: %s\n", command)
	}
}

// descendants returns the dependents that depend on any of some tasks, directly or not, oldest first.
func (d *dependents) descendants(ancestors []string) (found []string) {
	reached := map[string]bool{}
	for _, id := range ancestors {
		reached[id] = true
	}
	for _, id := range slices.Sorted(maps.Keys(d.parents)) { // a parent is older than its dependents
		if slices.ContainsFunc(d.parents[id], func(parent string) bool { return reached[parent] }) {
			reached[id] = true
			found = append(found, id)
		}
	}
	return found
}

// retryCommand returns a command that retries exactly the given dead letters.
func retryCommand(ids []string) (string, error) {
	if len(ids) <= maxArgumentIDs {
		var shellIDs string
		for _, id := range ids {
			shellIDs += " " + advice.ShellWord(id)
		}
		return "rowlock dlq retry" + shellIDs, nil
	}
	file, err := os.CreateTemp("", "rowlock-dependents-*.txt")
	if err != nil {
		return "", err
	}
	_, err = fmt.Fprintln(file, strings.Join(ids, "\n"))
	return "rowlock dlq retry - < " + advice.ShellWord(file.Name()), errors.Join(err, file.Close())
}

// deadAmong returns those of some tasks that are dead letters and match sel, oldest first.
func deadAmong(ctx context.Context, c *cli.Connection, ids []string, sel client.Selection) (dead []string, err error) {
	for part := range slices.Chunk(ids, searchSize) {
		req := &rowlockv1.SearchTasksRequest{Ids: part, Queue: sel.Queue, Kind: sel.Kind, Where: sel.Where}
		if err := eachDeadLetter(ctx, c, req, func(t *rowlockv1.Task) { dead = append(dead, t.GetId()) }); err != nil {
			return nil, err
		}
	}
	slices.Sort(dead)
	return dead, nil
}

// eachDeadLetter calls visit for the dead letters that a search finds.
func eachDeadLetter(ctx context.Context, c *cli.Connection, req *rowlockv1.SearchTasksRequest, visit func(*rowlockv1.Task)) error {
	req.States = []rowlockv1.Task_State{rowlockv1.Task_dead_letter}
	req.OmitPayload = true
	req.Limit = searchSize
	for {
		page, err := c.TaskAPI.SearchTasks(ctx, req)
		if err != nil {
			return err
		}
		for _, t := range page.GetTasks() {
			visit(t)
		}
		if req.Cursor = page.GetNextCursor(); req.GetCursor() == "" {
			return nil
		}
	}
}
