package intake

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/task"
)

// AdmitFilter waits for a turn to evaluate a filter, if the decoded message has one. The turn
// replaces the memory that the request holds, so that a long scan delays only other scans. teamOf
// is called only if a turn is needed.
func (r *Request) AdmitFilter(ctx context.Context, m proto.Message, teamOf func() task.Team) error {
	if !usesFilter(m) {
		return nil
	}
	r.Release()
	b := r.budget
	team := teamOf()
	size := proto.Size(m)
	if !b.filters.Take(team, 1) {
		if err := b.awaitFilter(ctx, team, size+overhead); err != nil {
			return err
		}
	}
	r.filtering = true
	r.team = team
	r.cost = int64(size)
	b.used.Add(r.cost)
	return nil
}

func (b *Budget) awaitFilter(ctx context.Context, team task.Team, bytes int) error {
	if b.waiting.Take(team, bytes) {
		defer b.waiting.Release(team, bytes)
		b.used.Add(int64(bytes))
		defer b.used.Add(-int64(bytes))
		wait, cancel := context.WithTimeout(ctx, admitTimeout)
		defer cancel()
		if b.filters.Wait(wait, team) == nil {
			return nil
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	b.refused.Add(1)
	return ErrOverloaded
}
