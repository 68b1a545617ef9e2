package conformance

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rowlock/rowlock/client"
)

// args returns the arguments of a task.
func args(kind string, payload json.RawMessage) client.Args { return client.Raw(kind, payload) }

type enqueueStep struct {
	options
	As        string          `json:"as"`
	Kind      string          `json:"kind"`
	Payload   json.RawMessage `json:"payload"`
	RequestID string          `json:"request_id"`
	Error     string          `json:"error"`
	Message   string          `json:"message"`
	Existing  string          `json:"existing"`
}

var refusals = map[string]error{"invalid": client.ErrInvalid, "conflict": client.ErrConflict}

func (s *enqueueStep) do(r *run) error {
	opts, err := s.of(r)
	if err != nil {
		return err
	}
	ctx := r.ctx
	if s.RequestID != "" {
		ctx = client.WithRequestID(ctx, r.queue+"/"+s.RequestID)
	}
	receipt, err := r.client.Enqueue(ctx, args(s.Kind, s.Payload), opts...)
	if s.Error != "" {
		want, known := refusals[s.Error]
		// The Go SDK capitalizes option names in its errors.
		if !known || !errors.Is(err, want) || !strings.Contains(strings.ToLower(err.Error()), s.Message) {
			return fmt.Errorf("got %w, want %s with %q", err, s.Error, s.Message)
		}
		var e *client.Error
		if errors.As(err, &e); s.Existing != "" && e.ExistingID != r.id(s.Existing) {
			return fmt.Errorf("the error names task %q, want %s", e.ExistingID, s.Existing)
		}
		return nil
	}
	if err != nil {
		return err
	}
	if s.Existing != "" && (receipt.ID != r.id(s.Existing) || !receipt.Existing) {
		return fmt.Errorf("got %+v, want the task %s", receipt, s.Existing)
	}
	if s.As != "" {
		r.names[s.As] = receipt.ID
	}
	return nil
}

type waitStep struct {
	Task       string          `json:"task"`
	State      client.State    `json:"state"`
	Result     json.RawMessage `json:"result"`
	Attempt    *int            `json:"attempt"`
	RetryCount *int            `json:"retry_count"`
	Reason     string          `json:"reason"`
	Error      string          `json:"error"`
}

func (s *waitStep) do(r *run) error {
	t, err := r.client.Wait(r.ctx, r.id(s.Task))
	if err != nil {
		return err
	}
	last := ""
	if n := len(t.Errors); n > 0 {
		last = t.Errors[n-1].Message
	}
	switch {
	case s.State != "" && t.State != s.State, s.Reason != "" && t.Reason != s.Reason, !strings.Contains(last, s.Error),
		s.Attempt != nil && t.Attempt != *s.Attempt, s.RetryCount != nil && t.RetryCount != *s.RetryCount,
		s.Result != nil && !same(t.Result, s.Result):
		return fmt.Errorf("the task is %s (%s), attempt %d, %d retries, last error %q, result %s", t.State, t.Reason, t.Attempt, t.RetryCount, last, t.Result)
	}
	return nil
}

// same reports whether a result equals the JSON value want. null matches an empty result.
func same(result, want json.RawMessage) bool {
	if string(want) == "null" {
		return len(result) == 0
	}
	var a, b any
	return json.Unmarshal(result, &a) == nil && json.Unmarshal(want, &b) == nil && reflect.DeepEqual(a, b)
}

type reachStep struct {
	Task  string       `json:"task"`
	State client.State `json:"state"`
}

func (s *reachStep) do(r *run) error {
	return r.await(func() (bool, error) {
		t, err := r.client.Get(r.ctx, r.id(s.Task))
		return err == nil && t.State == s.State, err
	})
}

type progressStep struct {
	Task    string `json:"task"`
	Percent int    `json:"percent"`
	Message string `json:"message"`
}

func (s *progressStep) do(r *run) error {
	return r.await(func() (bool, error) {
		t, err := r.client.Get(r.ctx, r.id(s.Task))
		return err == nil && t.Progress != nil && t.Progress.Percent == s.Percent && t.Progress.Message == s.Message, err
	})
}

type ranStep struct {
	Kind  string `json:"kind"`
	Times int    `json:"times"`
}

func (s *ranStep) do(r *run) error {
	k := r.kinds[s.Kind]
	return r.await(func() (bool, error) {
		if n := k.runs(); n > s.Times {
			return false, fmt.Errorf("it ran %d times, want %d", n, s.Times)
		}
		return k.runs() == s.Times, nil
	})
}

type stoppedStep struct {
	Kind  string `json:"kind"`
	Cause string `json:"cause"`
}

func (s *stoppedStep) do(r *run) error {
	return r.await(func() (bool, error) { return r.kinds[s.Kind].wasStopped(s.Cause), nil })
}

type letGoStep struct {
	Kind string `json:"kind"`
}

func (s *letGoStep) do(r *run) error {
	k := r.kinds[s.Kind]
	k.letGo.Do(func() { close(k.free) })
	return nil
}

type tasksStep struct {
	Count int `json:"count"`
}

func (s *tasksStep) do(r *run) error {
	seen := map[string]bool{} // a task that finishes between the lists is in both
	for _, states := range [][]client.State{nil, {client.Completed, client.Cancelled}} {
		for t, err := range r.client.List(r.ctx, client.Query{Queue: r.queue, States: states, PageSize: 1000}) {
			if err != nil {
				return err
			}
			seen[t.ID] = true
		}
	}
	if n := len(seen); n != s.Count {
		return fmt.Errorf("the queue has %d tasks, want %d", n, s.Count)
	}
	return nil
}

type sameStep struct {
	Tasks []string `json:"tasks"`
}

func (s *sameStep) do(r *run) error {
	for _, name := range s.Tasks {
		if r.id(name) != r.id(s.Tasks[0]) {
			return fmt.Errorf("%s is another task than %s", name, s.Tasks[0])
		}
	}
	return nil
}

type cancelStep struct {
	Task string `json:"task"`
}

func (s *cancelStep) do(r *run) error {
	_, err := r.client.Cancel(r.ctx, r.id(s.Task))
	return err
}

type retryStep struct {
	Task string `json:"task"`
}

func (s *retryStep) do(r *run) error {
	_, err := r.client.Retry(r.ctx, r.id(s.Task))
	return err
}

type workflowStep struct {
	As    string `json:"as"`
	Name  string `json:"name"`
	Tasks []struct {
		options
		Ref     string          `json:"ref"`
		Kind    string          `json:"kind"`
		Payload json.RawMessage `json:"payload"`
	} `json:"tasks"`
}

func (s *workflowStep) do(r *run) error {
	g := client.NewGraph(s.Name)
	for _, t := range s.Tasks {
		opts, err := t.of(r)
		if err != nil {
			return err
		}
		g.Add(t.Ref, args(t.Kind, t.Payload), opts...)
	}
	receipt, err := r.client.Workflows().Enqueue(r.ctx, g)
	if err != nil {
		return err
	}
	r.names[s.As] = receipt.WorkflowID
	for ref, id := range receipt.TaskIDs {
		r.names[s.As+"."+ref] = id
	}
	return nil
}

type workflowStateStep struct {
	Workflow string               `json:"workflow"`
	State    client.WorkflowState `json:"state"`
}

func (s *workflowStateStep) do(r *run) error {
	return r.await(func() (bool, error) {
		w, err := r.client.Workflows().Get(r.ctx, r.id(s.Workflow))
		return err == nil && w.State == s.State, err
	})
}

// callbackTask is a task that a batch enqueues.
type callbackTask struct {
	Kind    string          `json:"kind"`
	Payload json.RawMessage `json:"payload"`
}

func (c *callbackTask) of(r *run) *client.NewTask {
	if c == nil {
		return nil
	}
	return &client.NewTask{Args: args(c.Kind, c.Payload), Options: []client.Option{client.Queue(r.queue)}}
}

type batchStep struct {
	As         string        `json:"as"`
	Name       string        `json:"name"`
	OnSuccess  *callbackTask `json:"on_success"`
	OnDeath    *callbackTask `json:"on_death"`
	OnComplete *callbackTask `json:"on_complete"`
}

func (s *batchStep) do(r *run) error {
	b, err := r.client.Batches().Create(r.ctx, client.NewBatch{
		Name: s.Name, OnSuccess: s.OnSuccess.of(r), OnDeath: s.OnDeath.of(r), OnComplete: s.OnComplete.of(r),
	})
	if err == nil {
		r.names[s.As] = b.ID
	}
	return err
}

type closeStep struct {
	Batch     string `json:"batch"`
	Completed uint64 `json:"completed"`
}

func (s *closeStep) do(r *run) error {
	if _, err := r.client.Batches().Close(r.ctx, r.id(s.Batch)); err != nil {
		return err
	}
	b, err := r.client.Batches().Wait(r.ctx, r.id(s.Batch))
	if err == nil && b.Completed != s.Completed {
		return fmt.Errorf("%d tasks have completed, want %d", b.Completed, s.Completed)
	}
	return err
}

type callbackStep struct {
	Batch string `json:"batch"`
	On    string `json:"on"`
	As    string `json:"as"`
}

func (s *callbackStep) do(r *run) error {
	return r.await(func() (bool, error) {
		b, err := r.client.Batches().Get(r.ctx, r.id(s.Batch))
		if err != nil {
			return false, err
		}
		c := map[string]*client.BatchCallback{"on_success": b.OnSuccess, "on_death": b.OnDeath, "on_complete": b.OnComplete}[s.On]
		if c == nil {
			return false, fmt.Errorf("the batch has no callback %q", s.On)
		}
		r.names[s.As] = c.TaskID
		return c.TaskID != "", nil
	})
}

type scheduleStep struct {
	Name       string          `json:"name"`
	Expression string          `json:"expression"`
	Kind       string          `json:"kind"`
	Payload    json.RawMessage `json:"payload"`
}

func (s *scheduleStep) do(r *run) error {
	_, err := r.client.Schedules().Put(r.ctx, s.Name, s.Expression, args(s.Kind, s.Payload), client.TaskOptions(client.Queue(r.queue)))
	return err
}

type triggerStep struct {
	Schedule string `json:"schedule"`
	As       string `json:"as"`
}

func (s *triggerStep) do(r *run) (err error) {
	r.names[s.As], err = r.client.Schedules().Trigger(r.ctx, s.Schedule)
	return err
}

type unscheduleStep struct {
	Name string `json:"name"`
}

func (s *unscheduleStep) do(r *run) error { return r.client.Schedules().Delete(r.ctx, s.Name) }

type watchStep struct {
	As string `json:"as"`
}

// watching collects the events of a watch.
type watching struct {
	done chan struct{}

	mu     sync.Mutex // guards the fields below
	events []*client.Event
	err    error
}

func (s *watchStep) do(r *run) error {
	_, _, position, err := r.client.PageAt(r.ctx, client.Query{Queue: r.queue, PageSize: 1})
	if err != nil {
		return err
	}
	w := &watching{done: make(chan struct{})}
	r.watches[s.As] = w
	go func() {
		defer close(w.done)
		for e, err := range r.client.Watch(r.ctx, client.WatchQuery{Queue: r.queue, After: position}) {
			w.mu.Lock()
			if w.err = err; err == nil {
				w.events = append(w.events, e)
			}
			w.mu.Unlock()
		}
	}()
	return nil
}

// states returns the states that a task has entered according to the events.
func (w *watching) states(id string) (list []client.State, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range w.events {
		if e.TaskID == id && e.Type == client.StateChanged {
			list = append(list, e.To)
		}
	}
	return list, w.err
}

type eventsStep struct {
	Watch  string         `json:"watch"`
	Task   string         `json:"task"`
	States []client.State `json:"states"`
}

func (s *eventsStep) do(r *run) error {
	return r.await(func() (bool, error) {
		got, err := r.watches[s.Watch].states(r.id(s.Task))
		if err == nil && len(got) >= len(s.States) && !reflect.DeepEqual(got, s.States) {
			err = fmt.Errorf("the events are %v, want %v", got, s.States)
		}
		return len(got) >= len(s.States), err
	})
}

type workerStep string

func (s workerStep) do(r *run) error {
	switch s {
	case "start":
		return r.startWorker()
	case "stop":
		return r.stop()
	}
	return fmt.Errorf("unknown word %q", string(s))
}

type serverStep string

func (s serverStep) do(r *run) error {
	switch s {
	case "start":
		return r.server.start()
	case "kill":
		return r.server.kill()
	case "restart":
		return errors.Join(r.server.kill(), r.server.start())
	}
	return fmt.Errorf("unknown word %q", string(s))
}

type meanwhileStep struct {
	Server serverStep `json:"server"`
	LetGo  string     `json:"let_go"`
}

func (s *meanwhileStep) do(r *run) error {
	done := make(chan error, 1)
	go func() {
		err := s.Server.do(r)
		done <- errors.Join(err, (&letGoStep{Kind: s.LetGo}).do(r))
	}()
	r.after = func() error { return <-done }
	return nil
}

type floodStep struct {
	Kind      string `json:"kind"`
	Tasks     int    `json:"tasks"`
	Callers   int    `json:"callers"`
	KillAfter int64  `json:"kill_after"`
}

func (s *floodStep) do(r *run) error {
	var (
		callers sync.WaitGroup
		taken   atomic.Int64
		acked   atomic.Int64
		problem = make(chan error, s.Callers)
		half    = make(chan struct{})
	)
	for range s.Callers {
		callers.Go(func() {
			for taken.Add(1) <= int64(s.Tasks) {
				if _, err := r.client.Enqueue(r.ctx, args(s.Kind, nil), client.Queue(r.queue)); err != nil {
					problem <- err
					return
				}
				if acked.Add(1) == s.KillAfter {
					close(half)
				}
			}
		})
	}
	select {
	case <-half:
	case err := <-problem:
		return err
	}
	err := serverStep("restart").do(r)
	callers.Wait()
	close(problem)
	return errors.Join(err, <-problem)
}
