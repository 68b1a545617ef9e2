//go:build sdks

package steprules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/client"
)

// onServer is a task on a real server.
type onServer struct {
	*client.Client
	task    client.NewTask
	queue   string
	workers *workers
	ledger  ledger
	id      string
}

func (s *onServer) do(ctx context.Context, a action) (reply, error) {
	id, err := s.find(ctx, a.Child)
	if err != nil || id == "" && a.Child != "" {
		return reply{}, err
	}
	r, err := s.act(ctx, id, a)
	for _, refusal := range []error{client.ErrSignalTooLate, client.ErrState, client.ErrNotFound} {
		if errors.Is(err, refusal) {
			return reply{Result: "refused", Error: err.Error()}, nil
		}
	}
	return r, err
}

// find returns the ID of the task or its child.
func (s *onServer) find(ctx context.Context, child string) (string, error) {
	if child == "" {
		return s.id, nil
	}
	entries, err := s.Steps(ctx, s.id)
	if i := slices.IndexFunc(entries, func(e client.Step) bool { return e.Name == child }); i >= 0 {
		return entries[i].ChildID, nil
	}
	return "", err
}

func (s *onServer) act(ctx context.Context, id string, a action) (reply, error) {
	switch a.Do {
	case "enqueue":
		receipt, err := s.Enqueue(ctx, s.task.Args, s.task.Options...)
		s.id = receipt.ID
		return reply{}, err
	case "status":
		return s.status(ctx, id)
	case "signal":
		return replyOf(s.Signal(ctx, id, a.Name, a.Payload))
	case "send":
		return replyOf(s.Send(ctx, id, a.Name, a.Payload, client.MessageID(cmp.Or(a.ID, a.Payload))))
	case "send_or_start":
		receipt, err := s.SendOrStart(ctx, s.task, a.Name, a.Payload)
		s.id = receipt.TaskID
		return replyOf(receipt, err)
	case "cancel":
		return s.changed(a)(s.CancelGracefully(ctx, ms(a.MS), id))
	case "retry":
		return s.changed(a)(s.RetryWith(ctx, []string{id}, client.UnfinishedOnly(false)))
	case "only_step", "from_step":
		rewind := s.RetryFromStep
		if a.Do == "only_step" {
			rewind = s.RetryOnlyStep
		}
		newID, err := rewind(ctx, id, a.Name, client.KeepSignals(), client.UnfinishedOnly(false))
		return s.changed(a)([]client.Change{{NewID: newID}}, err)
	case "complete_step":
		return reply{}, s.CompleteStep(ctx, id, a.Name, a.Payload)
	case "checkpoint":
		entries, err := s.Steps(ctx, id)
		return checkpointOf(entries, a.Name), err
	case "pause":
		return reply{}, s.Queues().Pause(ctx, s.queue)
	case "resume":
		return reply{}, s.Queues().Resume(ctx, s.queue)
	case "kill":
		return reply{}, s.workers.replace(s.ledger)
	}
	return reply{}, fmt.Errorf("unknown action %q", a.Do)
}

func (s *onServer) status(ctx context.Context, id string) (reply, error) {
	t, err := s.Get(ctx, id, client.OmitPayload())
	if err != nil {
		return reply{}, err
	}
	r := reply{State: string(t.State), Reason: t.Reason, WaitingFor: t.WaitingFor, Missed: t.MissedSteps}
	if len(t.Errors) > 0 {
		r.Error = t.Errors[len(t.Errors)-1].Message
	}
	return r, nil
}

// checkpointOf returns the value of a checkpoint, which only a script stores without quotes.
func checkpointOf(entries []client.Step, name string) (r reply) {
	for _, e := range entries {
		if e.Kind == "checkpoint" && e.Name == name {
			r.Result = strings.Trim(string(e.Value), `"`)
		}
	}
	return r
}

// changed returns a function that follows the task to its rerun.
func (s *onServer) changed(a action) func([]client.Change, error) (reply, error) {
	return func(changes []client.Change, err error) (reply, error) {
		if err != nil {
			return reply{}, err
		}
		if a.Child == "" {
			s.id = cmp.Or(changes[0].NewID, s.id)
		}
		return reply{}, changes[0].Err
	}
}

func replyOf(r client.SignalReceipt, err error) (reply, error) {
	switch {
	case r.Queued:
		return reply{Result: "queued"}, err
	case r.Duplicate:
		return reply{Result: "duplicate"}, err
	case r.Started:
		return reply{Result: "started"}, err
	}
	return reply{}, err
}

func taskOptions(queue, key string, s settings) []client.Option {
	options := []client.Option{
		client.Queue(queue), client.Backoff(quickRetries), client.MaxAttempts(s.MaxAttempts), client.MaxWorkerDeaths(100),
		client.Timeout(cmp.Or(ms(s.Timeout), time.Hour)),
	}
	if s.NotEnqueued {
		options = append(options, client.Unique(key))
	}
	return options
}
