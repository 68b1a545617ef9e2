package steps_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// script is a handler that acts out one letter in each attempt, and then only fails. It records IsLastAttempt at each failure.
//
//	f: fail
//	s: record a step, and fail
//	w: sleep, and fail
//	k: record a step, forget it in a checkpoint with a new value, and fail
//	r: the same with an unchanged value, which is no progress
type script struct {
	letters     string
	maxAttempts int

	mu       sync.Mutex // guards what follows
	failures int
	answers  []bool
}

func (s *script) handle(ctx context.Context, t *worker.RawTask) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	nothing := func(context.Context) error { return nil }
	for i, letter := range s.letters[:min(s.failures+1, len(s.letters))] {
		var err error
		switch {
		case letter == 's':
			err = steps.Exec(ctx, fmt.Sprint("s", i), nothing)
		case letter == 'w':
			err = steps.Sleep(ctx, fmt.Sprint("w", i), 5*time.Millisecond)
		case letter != 'f' && i == s.failures:
			var cursor *steps.Cursor[int]
			if cursor, err = steps.Checkpoint(ctx, "c", 0); err != nil {
				return err
			}
			value := cursor.Value()
			if letter == 'k' {
				value++
			}
			if err = steps.Exec(ctx, "x", nothing); err == nil {
				err = cursor.Save(ctx, value, steps.Forget("x"))
			}
		}
		if err != nil {
			return err
		}
	}
	s.failures++
	s.answers = append(s.answers, t.IsLastAttempt())
	return io.EOF
}

// take returns the answers so far, and removes them.
func (s *script) take() []bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	answers := s.answers
	s.answers = nil
	return answers
}

// scripts returns the histories of three attempts. In the first, there are no failures yet for a step or sleep to reset.
func scripts() (all []string) {
	for _, a := range "fk" {
		for _, b := range "fswkr" {
			for _, c := range "fswkr" {
				all = append(all, string([]rune{a, b, c}))
			}
		}
	}
	return all
}

// die lets another worker lease the only task of a queue, and crash.
func (r *rig) die(queue string) {
	ctx, api := r.t.Context(), pb.NewWorkerServiceClient(r.Conn())
	session, err := api.OpenSession(ctx, &pb.OpenSessionRequest{Worker: &pb.WorkerInfo{WorkerId: queue, Queues: []*pb.QueueWeight{{Queue: queue}}}})
	r.check(err)
	leased, err := api.Exchange(ctx, &pb.ExchangeRequest{SessionId: session.GetSessionId(), MaxTasks: 1, WaitSeconds: 30})
	r.check(err)
	l := leased.GetTasks()[0]
	crash := &pb.Outcome{TaskId: l.GetId(), Token: l.GetToken(), Result: &pb.Outcome_Crashed{Crashed: "killed"}}
	_, err = api.Exchange(ctx, &pb.ExchangeRequest{SessionId: session.GetSessionId(), Outcomes: []*pb.Outcome{crash}})
	r.check(err)
}

func TestIsLastAttemptAgreesWithTheServer(t *testing.T) {
	r := newRig(t, client.Config{})
	byID := map[string]*script{}
	for i, letters := range scripts() {
		queue := fmt.Sprint(r.queue, ".", i)
		id := r.add("job", client.Queue(queue), client.MaxAttempts(2+i%2), client.MaxWorkerDeaths(9),
			client.Backoff(client.BackoffPolicy{Delays: []time.Duration{time.Millisecond}}))
		if byID[id] = (&script{letters: letters, maxAttempts: 2 + i%2}); i%3 == 0 {
			r.die(queue)
		}
	}
	r.queue += ".*"
	r.work(32, func(ctx context.Context, t *worker.RawTask) error { return byID[t.ID].handle(ctx, t) })
	for _, when := range []string{"at first", "after an operator's retry"} {
		for id, s := range byID {
			info := r.until(id, "attempts_exhausted")
			answers := s.take()
			if slices.Index(answers, true) != len(answers)-1 {
				t.Errorf("%q with %d deaths, %s: IsLastAttempt was %v", s.letters, info.WorkerDeaths, when, answers)
			}
			if when != "at first" {
				continue
			}
			if got := inWorkertest(t, s.letters, s.maxAttempts); info.WorkerDeaths == 0 && got != len(answers) {
				t.Errorf("%q: the last failure is number %d in workertest, and %d on the server", s.letters, got, len(answers))
			}
			_, err := r.Retry(t.Context(), id)
			r.check(err)
		}
	}
}

// inWorkertest runs a script until an attempt claims to be the last, and returns the number of failures.
func inWorkertest(t *testing.T, letters string, maxAttempts int) int {
	s, j := &script{letters: letters}, &workertest.Journal{}
	limit := workertest.Task(func(t *worker.RawTask) { t.MaxAttempts = maxAttempts })
	for attempt := 1; !slices.Contains(s.answers, true) && len(s.answers) < 20; attempt++ {
		attempt = workertest.RunRaw(t, s.handle, "job", nil, workertest.UseJournal(j), workertest.Attempt(attempt), limit).Attempt
	}
	return len(s.answers)
}

func TestIsLastAttemptFollowsTheOptionsOfWorkertest(t *testing.T) {
	for attempt, want := range map[int]bool{24: false, 25: true} {
		s := &script{}
		if workertest.RunRaw(t, s.handle, "job", nil, workertest.Attempt(attempt)); s.answers[0] != want {
			t.Errorf("attempt %d: IsLastAttempt is %v", attempt, !want)
		}
	}
}
