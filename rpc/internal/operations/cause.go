package operations

import (
	"cmp"
	"context"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/search"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// causeSearchTime limits how long the search for a cause delays the start of an operation.
const causeSearchTime = 2 * time.Second

// cause returns the error that a selection's fingerprint stands for, from the first task that matches.
// It returns "" if the selection does not require a fingerprint, or if no task is found in time.
func (s *Service) cause(ctx context.Context, sel *selection) (text string, err error) {
	if !sel.filter.HasOneCause() || s.node.FeatureLevel() < task.LevelSelections {
		return "", nil
	}
	until := search.Until(ctx)
	if soon := time.Now().Add(causeSearchTime); soon.Before(until) {
		until = soon
	}

	matches := search.New(s.node, sel.scan(), sel.filter, s.now())
	_, err = matches.All(ctx, until, func(ctx context.Context, read raftfsm.Reader) error {
		found, err := matches.Scan.Next(ctx, read, 1)
		if len(found) > 0 {
			text = cmp.Or(filter.ErrorSummary(filter.LastError(&found[0])), found[0].Reason.String())
			matches.Scan.End = true
		}
		return err
	})
	return text, err
}
