package tasks

import (
	"context"
	"errors"
	"slices"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// maxSearchedIDs limits the IDs of a search.
const maxSearchedIDs = 1000

// searchedIDs parses the IDs of a search, and returns them newest first, without duplicates.
func searchedIDs(texts []string) ([]task.ID, error) {
	ids, err := message.TaskIDs("", "ids", texts, maxSearchedIDs)
	slices.Sort(ids)
	slices.Reverse(ids)
	return slices.Compact(ids), err
}

// readByID fills a page with those of the listed tasks that match. The cursor's A is the number of IDs
// that earlier pages have visited.
func (q *taskSearch) readByID(ctx context.Context, n node.Reader, p *taskPage) (visited uint64, err error) {
	for i := q.at.A; i < uint64(len(q.ids)); i++ {
		if visited > 0 && p.full() {
			p.setNext(i, 0)
			break
		}
		visited++
		if err := q.addIfMatching(ctx, n, p, q.ids[i]); err != nil {
			return 0, err
		}
	}
	return visited, nil
}

// addIfMatching adds a task to the page if it exists and matches. Like a scan, it evaluates the filter
// without the state's lock, and skips a task for which that is too expensive.
func (q *taskSearch) addIfMatching(ctx context.Context, n node.Reader, p *taskPage, id task.ID) error {
	var found task.Task
	var covered bool
	now := q.now
	err := n.Read(ctx, true /* stale */, func(v *raftfsm.View) (err error) { // SearchTasks has caught up with the leader
		now = max(now, v.Now())
		found, err = v.PeekTask(id)
		covered = err == nil && q.covers(&found)
		if covered && found.PayloadOnDisk && (!q.omit || q.filter.NeedsPayload()) {
			found, covered, err = v.Task(id)
		}
		return err
	})
	if err != nil || !covered {
		return err
	}

	matches, err := q.filter.Match(&found, now, ctx.Err)
	if matches {
		p.add(&found)
	}
	if errors.Is(err, filter.ErrCost) {
		return nil
	}
	return err
}

// covers applies the conditions of a search that are not in its filter. t is zero if it does not exist.
func (q *taskSearch) covers(t *task.Task) bool {
	switch {
	case t.ID == 0:
		return false
	case q.within != nil && !task.MatchAnyQueue(q.within, t.Queue):
		return false
	case q.queue != "" && t.Queue != q.queue:
		return false
	case q.kind != "" && t.Kind != q.kind:
		return false
	}
	return len(q.states) == 0 || slices.Contains(q.states, t.State)
}
