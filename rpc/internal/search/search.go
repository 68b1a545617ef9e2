// Package search scans the tasks that match a filter, within the deadline of a request. Lists of
// tasks, counts of bulk operations and groups of dead letters use it.
//
// A search releases the state's lock between its steps, so it does not see a snapshot.
package search

import (
	"context"
	"errors"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// Compile compiles a filter. An error names the request field that it came from.
func Compile(field, text string) (*filter.Filter, error) {
	f, err := filter.Compile(text)
	if err != nil {
		return nil, fault.Invalid("%s: %s", field, err)
	}
	return f, nil
}

const (
	// maxSearch limits how long a request scans tasks. searchMargin is the part of its deadline
	// that is reserved for the response.
	maxSearch    = 30 * time.Second
	searchMargin = 500 * time.Millisecond
)

// Search scans the tasks that match a filter, in steps.
type Search struct {
	Scan  raftfsm.Scan // the selection, and the position of the next step
	Stale bool         // set before the first step, it accepts this member's state as it is

	// The progress so far.
	Began   bool          // whether the first step has read the state
	From    task.Position // of the first step
	Visited uint64
	Failed  uint64 // tasks for which the filter could not be evaluated

	node node.Reader
}

// New returns a search that evaluates f at the wall clock time now. State time is not enough,
// because it does not advance in an idle cluster.
func New(n node.Reader, scan raftfsm.Scan, f *filter.Filter, now time.Time) *Search {
	scan.Filter = f
	scan.Now = now.UnixMicro()
	return &Search{node: n, Scan: scan}
}

// step advances the scan by calling next. Only the search's first read is linearizable, unless
// Stale is set. Later reads use this member's state, which is at least as recent.
func (s *Search) step(ctx context.Context, next func(read raftfsm.Reader) error) error {
	err := next(func(fn func(*raftfsm.View) error) error {
		return s.node.Read(ctx, s.Stale || s.Began, func(v *raftfsm.View) error {
			s.Scan.Now = max(s.Scan.Now, v.Now())
			if !s.Began {
				s.Began = true
				s.From = v.WatchPosition()
			}
			return fn(v)
		})
	})
	s.Visited = s.Scan.Visited
	s.Failed += uint64(len(s.Scan.Failed))
	s.Scan.Failed = s.Scan.Failed[:0]
	return err
}

// Chunk passes up to limit further matches to take. If take returns false, the scan resumes after
// that task. Filter evaluation stops when within is done.
func (s *Search) Chunk(ctx, within context.Context, limit int, take func(t *task.Task) (more bool)) error {
	var tasks []task.Task
	err := s.step(ctx, func(read raftfsm.Reader) (err error) {
		tasks, err = s.Scan.Next(within, read, limit)
		return err
	})
	for i := range tasks {
		if err == nil && !take(&tasks[i]) && i < len(tasks)-1 {
			s.Scan.At = s.Scan.After(&tasks[i])
			s.Scan.End = false
			break
		}
	}
	return err
}

// Until returns the time at which a request must stop scanning in order to respond before its
// deadline.
func Until(ctx context.Context) time.Time {
	now := time.Now()
	until := now.Add(maxSearch)
	if deadline, ok := ctx.Deadline(); ok {
		left := deadline.Sub(now)
		until = now.Add(min(maxSearch, max(left-searchMargin, left/2)))
	}
	return until
}

// All calls next until the scan ends or the time until has passed, and reports whether the scan
// completed.
func (s *Search) All(ctx context.Context, until time.Time, next func(ctx context.Context, read raftfsm.Reader) error) (complete bool, err error) {
	within, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	for !s.Scan.End {
		err := s.step(ctx, func(read raftfsm.Reader) error { return next(within, read) })
		late := s.Began && within.Err() != nil && ctx.Err() == nil
		if err != nil && !(late && errors.Is(err, context.DeadlineExceeded)) { //nolint:staticcheck // De Morgan's law makes it no clearer
			return false, err
		}
		if late && !s.Scan.End {
			return false, nil
		}
	}
	return true, nil
}

// Count returns the number of matching tasks, and whether the scan completed in time. It passes up
// to limit examples to show.
func (s *Search) Count(ctx context.Context, until time.Time, limit int, show func(t *task.Task)) (n uint64, complete bool, err error) {
	first := *s
	s.Scan.Examples = limit
	complete, err = s.All(ctx, until, func(ctx context.Context, read raftfsm.Reader) error {
		found, err := s.Scan.Count(ctx, read)
		n += found
		return err
	})
	if shown := len(s.Scan.Found); shown == limit || uint64(shown) == n {
		for i := range s.Scan.Found {
			show(&s.Scan.Found[i])
		}
		return n, complete, err
	}
	// The summary index counted tasks without reading them.
	for shown := 0; err == nil && shown < limit && uint64(shown) < n && !first.Scan.End; {
		err = first.Chunk(ctx, ctx, limit-shown, func(t *task.Task) bool {
			shown++
			show(t)
			return true
		})
	}
	return n, complete, err
}
