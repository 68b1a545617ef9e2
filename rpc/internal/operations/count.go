package operations

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/search"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// CountOperation counts the tasks that a bulk operation would select. It counts each task state
// separately, so that it can use the summaries of live tasks and of the history.
func (s *Service) CountOperation(ctx context.Context, req *pb.CountOperationRequest) (*pb.CountOperationResponse, error) {
	sel, err := s.selection(ctx, req.GetAction(), req.GetSelection())
	if err != nil {
		return nil, err
	}
	out := &pb.CountOperationResponse{Complete: true}
	if req.GetFailedOnly() {
		out.Selection = proto.CloneOf(cmp.Or(req.GetSelection(), &pb.Selection{}))
		out.Selection.Where = sel.where
	}
	until, err := countUntil(ctx, req.GetWithinSeconds())
	if err != nil {
		return nil, err
	}
	var examples [][]*pb.Task
	for i, state := range slices.Backward(slices.Sorted(slices.Values(sel.states))) { // dead letters first, in case time runs out
		scan := sel.scan()
		scan.States = []task.State{state}
		counted := search.New(s.node, scan, sel.filter, s.now())
		counted.Stale = i < len(sel.states)-1 // the first count has caught up with the leader
		var found []*pb.Task
		n, complete, err := counted.Count(ctx, until, countExamples, func(t *task.Task) { found = append(found, message.ViewTask(t, true)) })
		if err != nil {
			return nil, err
		}
		out.Matched += n
		out.Visited += counted.Visited
		out.Failed += counted.Failed
		out.Complete = out.Complete && complete
		if n > 0 {
			out.States = append(out.States, &pb.StateCount{State: message.States[state], Tasks: n})
			examples = append(examples, found)
		}
	}
	out.Examples = mixExamples(examples)
	if sel.action == task.OperationRetry {
		guarded, complete, err := s.countGuarded(ctx, sel, until)
		if err != nil {
			return nil, err
		}
		out.Matched = max(out.Matched, guarded.Total()) // tasks may have died since they were counted
		out.DependencyFailed = new(guarded.DependencyFailed)
		out.KeyHeld = ifAny(guarded.KeyHeld)
		out.Outdated = ifAny(guarded.KeyOutdated)
		out.Complete = out.Complete && complete
	}
	return out, nil
}

// countGuarded predicts how many tasks the guard would make a retry skip. Like the operation, it
// visits the dead letters from the oldest to the newest.
func (s *Service) countGuarded(
	ctx context.Context, sel *selection, until time.Time,
) (guarded task.GuardCounts, complete bool, err error) {
	if !slices.Contains(sel.states, task.DeadLetter) {
		return guarded, true, nil
	}
	scan := sel.scan()
	scan.States = []task.State{task.DeadLetter}

	var forecast task.RetryForecast
	dead := search.New(s.node, scan, sel.filter, s.now())
	dead.Stale = true // the main count has caught up with the leader
	complete, err = dead.All(ctx, until, func(ctx context.Context, read raftfsm.Reader) error {
		tasks, err := dead.Scan.Next(ctx, read, task.MaxOperationStep)
		if err != nil {
			return err
		}
		return read(func(v *raftfsm.View) error {
			for i := range tasks {
				guarded.Add(forecast.Next(v.Memory, tasks[i].ID))
			}
			return nil
		})
	})
	return guarded, complete, err
}

func countUntil(ctx context.Context, seconds float64) (time.Time, error) {
	until := search.Until(ctx)
	within, err := message.Microseconds("", "within_seconds", seconds)
	if asked := time.Now().Add(time.Duration(within) * time.Microsecond); seconds != 0 && asked.Before(until) {
		until = asked
	}
	return until, err
}

// mixExamples takes examples from each state in turn, so that every state that matches is
// represented.
func mixExamples(byState [][]*pb.Task) (mixed []*pb.Task) {
	for i := range countExamples {
		for _, examples := range byState {
			if i < len(examples) && len(mixed) < countExamples {
				mixed = append(mixed, examples[i])
			}
		}
	}
	slices.SortFunc(mixed, func(a, b *pb.Task) int { return cmp.Compare(a.GetId(), b.GetId()) })
	return mixed
}
