package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/linearizability/history"
)

// unique returns a name or request ID that the run has not used yet.
func (r *run) unique(prefix string) string { return fmt.Sprintf("%s-%d", prefix, r.names.Add(1)) }

// retry calls do until it succeeds, because other faults may be in progress.
func (r *run) retry(what string, do func(context.Context) error) error {
	if err := retry(r.ctx, r.cluster.recovery, do); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// request repeats an idempotent call until it succeeds, through each of the given members in turn, or through all if none is given.
func (r *run) request(what string, do func(context.Context, grpc.ClientConnInterface) error, members ...int) error {
	attempt := r.inTurn(do, members)
	return r.retry(what, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, queryTimeout)
		defer cancel()
		return attempt(ctx)
	})
}

// inTurn returns a function that calls do with the next of the given members, or of all members if none is given.
func (r *run) inTurn(do func(context.Context, grpc.ClientConnInterface) error, members []int) func(context.Context) error {
	if len(members) == 0 {
		members = []int{0, 1, 2}
	}
	next := 0
	return func(ctx context.Context) error {
		next++
		return do(ctx, r.cluster.conns[members[next%len(members)]])
	}
}

// enqueue enqueues one task, like request.
func (r *run) enqueue(requestID string, t *rowlockv1.NewTask, members ...int) (id string, err error) {
	err = r.request("enqueue to "+t.GetQueue(), func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		id, err = enqueueOnce(ctx, conn, requestID, t)
		return err
	}, members...)
	return id, err
}

func enqueueOnce(ctx context.Context, conn grpc.ClientConnInterface, requestID string, t *rowlockv1.NewTask) (id string, err error) {
	reply, err := rowlockv1.NewTaskServiceClient(conn).Enqueue(ctx, &rowlockv1.EnqueueRequest{RequestId: requestID, Tasks: []*rowlockv1.NewTask{t}})
	if err != nil {
		return "", err
	}
	if refusal := reply.GetResults()[0].GetError(); refusal != nil {
		return "", errors.New(refusal.GetMessage())
	}
	return reply.GetResults()[0].GetTaskId(), nil
}

// lookUp returns a task, or nil if it does not exist.
func (r *run) lookUp(id string) (t *rowlockv1.Task, err error) {
	err = r.request("read task "+id, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		reply, err := rowlockv1.NewTaskServiceClient(conn).GetTask(ctx, &rowlockv1.GetTaskRequest{Id: id})
		if t = reply.GetTask(); outcomeOf(err) == history.Missing {
			return nil
		}
		return err
	})
	return t, err
}

// bulk starts a bulk operation, calls meanwhile, and waits for the operation to finish.
func (r *run) bulk(action rowlockv1.Operation_Action, selection *rowlockv1.Selection, meanwhile func() error) error {
	what := fmt.Sprintf("%s the tasks of %s", action, selection.GetQueue())
	start := &rowlockv1.StartOperationRequest{Action: action, Selection: selection, RequestId: r.unique("bulk")}
	var id string
	if err := r.request(what, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		reply, err := rowlockv1.NewOperationServiceClient(conn).StartOperation(ctx, start)
		id = reply.GetOperation().GetId()
		return err
	}); err != nil {
		return err
	}
	if err := meanwhile(); err != nil {
		return err
	}
	return r.request(what, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		reply, err := rowlockv1.NewOperationServiceClient(conn).GetOperation(ctx, &rowlockv1.GetOperationRequest{Id: id})
		if err == nil && reply.GetOperation().GetState() != rowlockv1.Operation_done {
			err = fmt.Errorf("the operation is not done: %v", reply.GetOperation())
		}
		return err
	})
}

// discard deletes the waiting tasks of a queue.
func (r *run) discard(queue string) error {
	return r.request("purge "+queue, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := rowlockv1.NewQueueServiceClient(conn).PurgeQueue(ctx, &rowlockv1.PurgeQueueRequest{Name: queue})
		return err
	})
}

// statusOf asks member i for its status once.
func (r *run) statusOf(i int) (*rowlockv1.GetStatusResponse, error) {
	ctx, cancel := context.WithTimeout(r.ctx, time.Second)
	defer cancel()
	return rowlockv1.NewClusterServiceClient(r.cluster.conns[i]).GetStatus(ctx, &rowlockv1.GetStatusRequest{})
}

// leader waits until a member reports that it leads, and returns that member and its status.
func (r *run) leader() (leader int, status *rowlockv1.GetStatusResponse, err error) {
	err = r.retry("find the leader", func(context.Context) error {
		for leader = range size {
			if status, _ = r.statusOf(leader); status.GetLeaderId() == name(leader) {
				return nil
			}
		}
		return errors.New("no member leads")
	})
	return leader, status, err
}

// excusable reports whether err is nil, or an error that a fault or a concurrent request can cause.
func excusable(err error) bool {
	return slices.Contains([]codes.Code{
		codes.OK, codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Aborted, codes.FailedPrecondition, codes.NotFound, codes.ResourceExhausted,
	}, grpcstatus.Code(err))
}

// others returns the members other than i.
func others(i int) []int { return []int{(i + 1) % size, (i + 2) % size} }

func nothing() error { return nil }
