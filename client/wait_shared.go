package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// maxSharedWaits is the server's limit for one PollTasks request.
	maxSharedWaits = 1000
	// The pause between two rounds is at least pausePerWait for each wait, so that polling takes a
	// fixed share of the time. It grows while no wait begins or ends.
	pausePerWait  = 100 * time.Microsecond
	minRoundPause = 20 * time.Millisecond
	maxRoundPause = 2 * time.Second
	// lastPollBeforeDeadline leaves time for the response to arrive.
	lastPollBeforeDeadline = 250 * time.Millisecond
)

// pollFunc makes a PollTasks request.
type pollFunc func(*rowlockv1.PollTasksRequest) (*rowlockv1.PollTasksResponse, error)

// sharedWaits polls for many waits, with one request at a time. It asks about all of them in
// rounds, and about a single one when that begins and shortly before its deadline.
type sharedWaits struct {
	pool  *pool
	poll  pollFunc
	woken chan struct{} // has a value after a waiter has become urgent

	mu       sync.Mutex // guards the fields below, and waiter.over
	waiters  []*waiter  // in the order of their arrival; the poller runs unless it is empty
	urgent   []*waiter  // to ask about before the next round
	activeAt time.Time  // when a wait last began or ended
}

func newSharedWaits(p *pool, poll pollFunc) *sharedWaits {
	return &sharedWaits{pool: p, poll: poll, woken: make(chan struct{}, 1)}
}

// waiter is a call that sharedWaits polls for.
type waiter struct {
	wait      *rowlockv1.TaskWait
	notBefore time.Time // until then, rounds skip it

	over     bool
	answered chan struct{} // closed after response and err are final
	response *rowlockv1.WaitTaskResponse
	err      error
}

// wait returns the response that ends a wait. The first poll is after delay. It returns neither a
// response nor an error if the server did not answer for this wait: only a request of its own can
// tell why.
func (s *sharedWaits) wait(ctx context.Context, wait *rowlockv1.TaskWait, delay time.Duration) (*rowlockv1.WaitTaskResponse, error) {
	w := &waiter{wait: wait, notBefore: time.Now().Add(delay), answered: make(chan struct{})}
	if err := s.add(w); err != nil {
		return nil, err
	}
	if delay == 0 {
		s.hurry(w)
	}
	if deadline, ok := ctx.Deadline(); ok {
		defer time.AfterFunc(time.Until(deadline)-lastPollBeforeDeadline, func() { s.hurry(w) }).Stop()
	}
	select {
	case <-w.answered:
	case <-ctx.Done():
		s.end(w, nil, ctx.Err())
	}
	return w.response, w.err
}

// add includes a waiter in the rounds, and starts the poller for the first one.
func (s *sharedWaits) add(w *waiter) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiters) == 0 && !s.pool.inBackground(s.run) {
		return ErrClosed
	}
	s.waiters = append(s.waiters, w)
	s.activeAt = time.Now()
	return nil
}

// hurry has the poller ask about a waiter at once.
func (s *sharedWaits) hurry(w *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.urgent = append(s.urgent, w)
	select {
	case s.woken <- struct{}{}:
	default:
	}
}

// end gives a waiter its outcome, unless it has one.
func (s *sharedWaits) end(w *waiter, response *rowlockv1.WaitTaskResponse, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.over {
		return
	}
	w.over = true
	w.response = response
	w.err = err
	close(w.answered)
	s.activeAt = time.Now()
}

// run polls until no waiter is left. Once the client is closed, each round fails with ErrClosed.
func (s *sharedWaits) run() {
	roundAt := time.Now() // the end of the last round
	for {
		count, activeAt := s.prune()
		if count == 0 {
			return
		}
		share := time.Duration(count) * pausePerWait
		pause := min(max(minRoundPause, share, roundAt.Sub(activeAt)/2), maxRoundPause)
		time.Sleep(min(share, minRoundPause)) // urgent waiters gather meanwhile

		isRound := true
		select {
		case <-s.woken:
			isRound = time.Since(roundAt) >= pause
		case <-time.After(pause - time.Since(roundAt)):
		case <-s.pool.ctx.Done():
		}
		s.ask(s.due(isRound))
		if isRound {
			roundAt = time.Now()
		}
	}
}

// prune forgets the waiters that are over, and returns the number of the others.
func (s *sharedWaits) prune() (count int, activeAt time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiters = slices.DeleteFunc(s.waiters, func(w *waiter) bool { return w.over })
	if len(s.waiters) == 0 {
		s.waiters = nil
		s.urgent = nil
	}
	return len(s.waiters), s.activeAt
}

// due returns the waiters to ask about now.
func (s *sharedWaits) due(isRound bool) []*waiter {
	s.mu.Lock()
	defer s.mu.Unlock()
	due := s.urgent
	s.urgent = nil
	if isRound {
		now := time.Now()
		closed := s.pool.ctx.Err() != nil
		due = slices.DeleteFunc(due, func(w *waiter) bool { return !w.notBefore.After(now) }) // added next
		for _, w := range s.waiters {
			if closed || !w.notBefore.After(now) {
				due = append(due, w)
			}
		}
	}
	return slices.DeleteFunc(due, func(w *waiter) bool { return w.over })
}

// ask polls once for each of the waiters.
func (s *sharedWaits) ask(waiters []*waiter) {
	for len(waiters) > 0 {
		req := &rowlockv1.PollTasksRequest{Waits: make([]*rowlockv1.TaskWait, min(len(waiters), maxSharedWaits))}
		for i := range req.Waits {
			req.Waits[i] = waiters[i].wait
		}
		resp, err := s.poll(req)
		statuses := resp.GetStatuses()
		if len(statuses) == 0 || len(statuses) > len(req.GetWaits()) {
			s.fail(waiters, err)
			return
		}
		for i, status := range statuses {
			if status.GetResponse() != nil || status.GetState() == rowlockv1.Task_unspecified {
				s.end(waiters[i], status.GetResponse(), nil)
			}
		}
		waiters = waiters[len(statuses):]
	}
}

// fail ends the waiters of a failed poll. They get its error only if their own requests would have
// failed in the same way.
func (s *sharedWaits) fail(waiters []*waiter, err error) {
	switch {
	case s.pool.ctx.Err() != nil:
		err = ErrClosed
	case !errors.Is(err, ErrUnavailable):
		err = nil
	}
	for _, w := range waiters {
		s.end(w, nil, err)
	}
}
