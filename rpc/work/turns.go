package work

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rowlock/rowlock/task"
)

const (
	// turnBytes is the memory of one turn: a full message of payloads, and its copies while it is
	// encoded.
	turnBytes = 4 * task.LeaseBytes
	// turnTimeout ends a turn, so that a worker that stops reading does not block the other workers.
	turnTimeout = time.Second
)

// turns bounds the memory of the payloads that are being read from disk and sent, for any number of
// workers. A sender takes a turn by sending to the channel, reads the payloads of one message, and
// ends the turn when the message has been sent.
type turns chan struct{}

func newTurns(memory int64) turns { return make(turns, max(memory/turnBytes, 2)) }

// hold returns the function that ends a turn that has been taken. The turn also ends after
// turnTimeout.
func (t turns) hold() (end func()) {
	free := sync.OnceFunc(func() { <-t })
	timer := time.AfterFunc(turnTimeout, free)
	return func() {
		timer.Stop()
		free()
	}
}

func isUnread(t task.Leased) bool { return t.PayloadOnDisk }

// withPayloads returns the tasks for the response to a unary request. If it has to read payloads,
// it takes a turn until the request ends.
func (s *Service) withPayloads(ctx context.Context, tasks []task.Leased) ([]task.Leased, error) {
	if !slices.ContainsFunc(tasks, isUnread) {
		return tasks, nil
	}
	select {
	case s.turns <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	context.AfterFunc(ctx, s.turns.hold())
	return s.node.ReadPayloads(tasks), nil
}
