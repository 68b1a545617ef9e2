//go:build sdks

package steprules

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
)

// action is something that the operator does, and what must come of it.
type action struct {
	Do      string `json:"do"`
	Name    string `json:"name,omitempty"`  // of a signal, mailbox, step or state, or words of the ledger
	Child   string `json:"child,omitempty"` // acts on this child instead of the task
	Payload string `json:"payload,omitempty"`
	ID      string `json:"id,omitempty"`
	MS      int    `json:"ms,omitempty"`
	Want    string `json:"want,omitempty"` // the reply's result
}

func (a action) kills() bool { return a.Do == "kill" }

// reply is a target's response to an action.
type reply struct {
	Result     string   `json:"result"` // empty, duplicate, queued, started, refused, or the value of a checkpoint
	State      string   `json:"state"`
	Reason     string   `json:"reason"`
	Error      string   `json:"error"` // the task's last one, or why the action was refused
	WaitingFor []string `json:"waiting_for"`
	Missed     []string `json:"missed_steps"`
}

func (r reply) hasEnded() bool {
	return slices.Contains([]client.State{client.Completed, client.Cancelled, client.DeadLetter}, client.State(r.State))
}

// settings are the options of a task and its queue.
type settings struct {
	MaxAttempts int  `json:"max_attempts,omitempty"`
	Timeout     int  `json:"timeout,omitempty"`
	QueueLimit  int  `json:"queue_limit,omitempty"`
	NotEnqueued bool `json:"not_enqueued,omitempty"` // until a send_or_start
}

// target is one task on a server or in a test double.
type target interface {
	// do performs an action of a scenario, or one of these:
	//   - enqueue enqueues the task.
	//   - status returns its state.
	//   - run makes a double run the tasks that are due, and advance moves its clock forward by MS.
	do(ctx context.Context, a action) (reply, error)
}

// run is one execution of a handler.
type run struct {
	target
	ledger    ledger
	simulated bool
	paused    bool
	running   chan error // of a double that is running tasks
}

// step advances a double's clock by some milliseconds and lets it run its tasks, in the background because a step may wait for the
// operator.
func (r *run) step(ctx context.Context, advance int) {
	if !r.simulated || r.running != nil {
		return
	}
	done, paused := make(chan error, 1), r.paused
	r.running = done
	go func() {
		var err error
		if advance > 0 {
			_, err = r.do(ctx, action{Do: "advance", MS: advance})
		}
		if err == nil && !paused {
			_, err = r.do(ctx, action{Do: "run"})
		}
		done <- err
	}()
}

// await polls until cond holds, or the ledger has not grown for a long time. With idle, a double runs no task while cond is called.
func (r *run) await(ctx context.Context, idle bool, cond func() (bool, error)) error {
	size, deadline := -1, time.Time{}
	for quiet := 0; ; quiet++ { // the rounds since the ledger has grown
		r.step(ctx, min(quiet*quiet*100, 5000))
		var poll <-chan time.Time
		if !r.simulated || !idle {
			poll = time.After(ms(min(quiet*20, 500)))
		}
		select {
		case err := <-r.running:
			if r.running = nil; err != nil {
				return err
			}
		case <-poll:
		case <-time.After(cluster.DefaultTimeout):
			return errNoEnd
		}
		if done, err := cond(); done || err != nil {
			return err
		}
		if now := len(r.ledger.text()); now != size {
			size, quiet, deadline = now, 0, time.Now().Add(cluster.DefaultTimeout)
		}
		if time.Now().After(deadline) || size > maxLedger || quiet > maxQuiet {
			return errNoEnd
		}
	}
}

// maxLedger stops a task that resumes forever, and maxQuiet a double that waits forever while no time passes.
const maxLedger, maxQuiet = 500_000, 500

var errNoEnd = errors.New("the task makes no progress")

// perform notes an action in the ledger and performs it.
func (r *run) perform(ctx context.Context, a action) (got reply, err error) {
	switch a.Do {
	case "until":
		err = r.await(ctx, true, func() (bool, error) {
			got, err = r.do(ctx, action{Do: "status", Child: a.Child})
			return got.State == a.Name || got.Reason == a.Name || got.hasEnded() || slices.Contains(got.WaitingFor, a.Name), err
		})
		if got.hasEnded() && got.State != a.Name {
			err = fmt.Errorf("the task is %s, want %s: %s", got.State, a.Name, got.Error)
		}
		return got, err
	case "until_ledger":
		return got, r.await(ctx, false, func() (bool, error) { return r.ledger.count(a.Name) > 0, nil })
	case "until_entry":
		return got, r.await(ctx, false, func() (bool, error) {
			s, ok := r.target.(*onServer)
			if !ok { // test doubles write synchronously
				return true, nil
			}
			entries, err := s.Steps(ctx, s.id)
			return slices.ContainsFunc(entries, func(e client.Step) bool { return e.Name == a.Name }), err
		})
	case "pause", "resume":
		if r.paused = a.Do == "pause"; r.simulated {
			return got, nil
		}
	}
	if err := r.ledger.add(operator, a.Do, a.Name, a.Payload, a.Child); err != nil || a.Do == "note" {
		return got, err
	}
	if got, err = r.do(ctx, a); err == nil && a.Payload != "" && got.Result != "refused" && got.Result != "duplicate" {
		err = r.ledger.add(operator, "accepted", a.Name, a.Payload)
	}
	return got, err
}
