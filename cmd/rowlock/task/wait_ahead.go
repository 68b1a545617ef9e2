package task

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// pausePerTask is how long polls are apart for each task that they ask about, while those tasks
// are still finishing.
const pausePerTask = 100 * time.Microsecond

// lookahead finds the tasks of a list that have already finished, with one request for many.
type lookahead struct {
	c        *cli.Connection
	ended    map[string]*rowlockv1.Task // by ID
	nextPoll time.Time
	refused  bool // polls fail, so each task needs its own requests
}

// take returns the first task of ids if it has finished. Otherwise it returns nil, and the caller
// waits for that task, or gets its error in the attempt.
func (l *lookahead) take(ctx context.Context, ids []string) (*rowlockv1.Task, error) {
	if l.ended[ids[0]] == nil && len(ids) > 1 && !l.refused {
		err := l.poll(ctx, ids[:min(len(ids), message.MaxIDs)])
		if errors.Is(err, client.ErrUnavailable) {
			return nil, err
		}
		l.refused = err != nil
	}
	t := l.ended[ids[0]]
	delete(l.ended, ids[0])
	if t == nil { // dead letters may be retried while the caller waits
		maps.DeleteFunc(l.ended, func(_ string, t *rowlockv1.Task) bool { return t.GetState() == rowlockv1.Task_dead_letter })
	}
	return t, nil
}

// poll adds those of the tasks that have finished to l.ended.
func (l *lookahead) poll(ctx context.Context, ids []string) error {
	select {
	case <-time.After(time.Until(l.nextPoll)):
	case <-ctx.Done():
		return ctx.Err()
	}
	req := &rowlockv1.PollTasksRequest{}
	for _, id := range ids {
		if l.ended[id] == nil {
			req.Waits = append(req.Waits, &rowlockv1.TaskWait{Id: id})
		}
	}
	resp, err := rowlockv1.NewWatchServiceClient(l.c.Conn()).PollTasks(ctx, req)
	l.nextPoll = time.Now()
	for i, status := range resp.GetStatuses() {
		if t := status.GetResponse().GetTask(); t != nil {
			l.ended[req.GetWaits()[i].GetId()] = t
		} else {
			l.nextPoll = l.nextPoll.Add(pausePerTask)
		}
	}
	return err
}
