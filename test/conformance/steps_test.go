//go:build system

package conformance

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/client"
)

// args returns the arguments of a task.
func args(kind string, payload json.RawMessage) client.Args { return client.Raw(kind, payload) }

type enqueueStep struct {
	options
	As        string          `json:"as"`
	Kind      string          `json:"kind"`
	Payload   json.RawMessage `json:"payload"`
	Send      string          `json:"send"`
	RequestID string          `json:"request_id"`
	Error     string          `json:"error"`
	Message   string          `json:"message"`
	Existing  string          `json:"existing"`
}

var refusals = map[string]error{
	"invalid": client.ErrInvalid, "conflict": client.ErrConflict, "state": client.ErrState, "batch_closed": client.ErrBatchClosed,
	"task_failed": client.ErrTaskFailed,
}

func (s *enqueueStep) call(r *run) (client.Receipt, error) {
	opts, err := s.of(r)
	if err != nil {
		return client.Receipt{}, err
	}
	ctx := r.ctx
	if s.RequestID != "" {
		ctx = client.WithRequestID(ctx, r.queue+"/"+s.RequestID)
	}
	if s.Send == "" {
		return r.client.Enqueue(ctx, args(s.Kind, s.Payload), opts...)
	}
	sent, err := r.client.SendOrStart(ctx, client.NewTask{Args: args(s.Kind, s.Payload), Options: opts}, s.Send, nil)
	return client.Receipt{ID: sent.TaskID, Existing: !sent.Started}, err
}

func (s *enqueueStep) do(r *run) error {
	receipt, err := s.call(r)
	if s.Error != "" {
		want, known := refusals[s.Error]
		// The Go SDK capitalizes option names in its errors.
		if !known || !errors.Is(err, want) || !strings.Contains(strings.ToLower(err.Error()), s.Message) {
			return fmt.Errorf("got %w, want %s with %q", err, s.Error, s.Message)
		}
		if e, _ := errors.AsType[*client.Error](err); s.Existing != "" && e.ExistingID != r.id(s.Existing) {
			return fmt.Errorf("the error names task %q, want %s", e.ExistingID, s.Existing)
		}
		return nil
	}
	if err != nil {
		return err
	}
	if receipt.Existing != (s.Existing != "") || receipt.Existing && receipt.ID != r.id(s.Existing) {
		return fmt.Errorf("got %+v, want the existing task %q", receipt, s.Existing)
	}
	if s.As != "" {
		r.names[s.As], r.args[s.As] = receipt.ID, args(s.Kind, s.Payload)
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
	return s.check(t)
}

func (s *waitStep) check(t *client.TaskInfo) error {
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

type getStep struct {
	waitStep
	Kind    string            `json:"kind"`
	Payload json.RawMessage   `json:"payload"`
	Labels  map[string]string `json:"labels"`
}

func (s *getStep) do(r *run) error {
	t, err := r.client.Get(r.ctx, r.id(s.Task))
	if err != nil {
		return err
	}
	if s.Kind != "" && t.Kind != s.Kind || s.Payload != nil && !same(t.Payload, s.Payload) || s.Labels != nil && !maps.Equal(t.Labels, s.Labels) {
		return fmt.Errorf("the task has the kind %s, the payload %s and the labels %v, want %+v", t.Kind, t.Payload, t.Labels, *s)
	}
	return s.check(t)
}

type resultStep struct {
	Task  string          `json:"task"`
	Value json.RawMessage `json:"value"`
	Error string          `json:"error"`
}

func (s *resultStep) do(r *run) error {
	got, err := client.ResultOf[json.RawMessage](r.ctx, r.client, r.args[s.Task], r.id(s.Task))
	if !errors.Is(err, refusals[s.Error]) || err == nil && !same(got, s.Value) {
		return fmt.Errorf("got %s and the error %q, want %s%s", got, fmt.Sprint(err), s.Value, s.Error)
	}
	return nil
}

type orderStep struct {
	Kinds []string `json:"kinds"`
}

func (s *orderStep) do(r *run) error {
	err := r.await(func() (bool, error) { return len(r.order.get()) >= len(s.Kinds), nil })
	if got := r.order.get(); !slices.Equal(got, s.Kinds) {
		return fmt.Errorf("the runs were %v, want %v", got, s.Kinds)
	}
	return err
}

type elapseStep struct {
	Seconds float64 `json:"seconds"`
}

func (s *elapseStep) do(*run) error {
	time.Sleep(seconds(s.Seconds)) // fixed wait: the scenario lets a window or a time to live pass
	return nil
}

type membersStep struct {
	Batch     string `json:"batch"`
	Total     uint64 `json:"total"`
	Cancelled uint64 `json:"cancelled"`
}

func (s *membersStep) do(r *run) error {
	b, err := r.client.Batches().Get(r.ctx, r.id(s.Batch))
	if err == nil && (b.Total != s.Total || b.Cancelled != s.Cancelled) {
		return fmt.Errorf("the batch has %d tasks and %d are cancelled, want %d and %d", b.Total, b.Cancelled, s.Total, s.Cancelled)
	}
	return err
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
	n, err := r.countTasks()
	if err == nil && n != s.Count {
		return fmt.Errorf("the queue has %d tasks, want %d", n, s.Count)
	}
	return err
}

func (r *run) countTasks() (int, error) {
	if r.memory != nil {
		return len(r.memory.Tasks()), nil
	}
	seen := map[string]bool{} // a task that finishes between the lists is in both
	for _, states := range [][]client.State{nil, {client.Completed, client.Cancelled}} {
		for t, err := range r.client.List(r.ctx, client.Query{Queue: r.queue, States: states, PageSize: 1000}) {
			if err != nil {
				return 0, err
			}
			seen[t.ID] = true
		}
	}
	return len(seen), nil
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
	Error string `json:"error"`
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
	if !errors.Is(err, refusals[s.Error]) {
		return fmt.Errorf("got the error %q, want %q", fmt.Sprint(err), s.Error)
	}
	if err != nil {
		return nil //nolint:nilerr // the scenario expects it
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
	Error    string `json:"error"`
}

func (s *triggerStep) do(r *run) (err error) {
	if r.names[s.As], err = r.client.Schedules().Trigger(r.ctx, s.Schedule); !errors.Is(err, refusals[s.Error]) {
		return fmt.Errorf("got the error %q, want %q", fmt.Sprint(err), s.Error)
	}
	return nil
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
