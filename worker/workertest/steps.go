package workertest

import (
	"context"
	"slices"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// maxResumes stops a handler that suspends forever.
const maxResumes = 20_000

type signal struct {
	after   time.Duration
	name    string
	payload any
}

// UseJournal runs the handler with an existing journal instead of an empty one.
func UseJournal(j *Journal) Option { return func(a *attempt) { a.journal = j } }

// Signal sends a signal before the handler starts.
func Signal(name string, payload any) Option { return SignalAfter(0, name, payload) }

// SignalAfter sends a signal when d has been skipped. It is dropped if its wait has timed out by then.
func SignalAfter(d time.Duration, name string, payload any) Option {
	return func(a *attempt) { a.signals = append(a.signals, signal{d, name, payload}) }
}

// StopAtSuspension ends the run at the first suspension, without skipping time or running children.
func StopAtSuspension() Option { return func(a *attempt) { a.once = true } }

// Child runs the children of A's kind, and their descendants, with a handler. A child gets one attempt. Children without a handler never
// finish.
func Child[A client.Args](handler func(context.Context, *worker.Task[A]) error) Option {
	var args A
	return ChildFunc(args.Kind(), worker.Typed(handler))
}

// ChildFunc is like Child, but for a handler that takes raw bytes.
func ChildFunc(kind string, handler worker.HandlerFunc) Option {
	return func(a *attempt) {
		if a.children == nil {
			a.children = map[string]worker.HandlerFunc{}
		}
		a.children[kind] = handler
	}
}

func (a *attempt) sendSignals(tb TB) {
	tb.Helper()
	for _, s := range a.signals {
		value, err := encodeSignal(s.payload)
		switch {
		case err != nil:
			tb.Fatalf("workertest: payload of signal %q: %v", s.name, err)
		case s.after <= 0:
			_, _ = a.journal.Signal(s.name, value)
		default:
			a.journal.schedule(s.after, func() { _, _ = a.journal.signal(s.name, value) })
		}
	}
}

// run runs a task, and resumes it after each suspension for as long as it can continue.
func (a *attempt) run(tb TB, handler worker.HandlerFunc, task *worker.RawTask, j *Journal, progress func(int, string)) worker.Outcome {
	tb.Helper()
	for _, m := range slices.Backward(a.middleware) {
		handler = m(handler)
	}
	for range maxResumes {
		t, view := *task, &journal.Journal{}
		ctx := view.Start(a.ctx, journal.Attempt{
			Task: &pb.LeasedTask{Id: t.ID, Queue: t.Queue, Token: t.Token, Journal: j.lease()}, Store: store{j}, Codec: &keyring.Keyring{},
			TraceContext: &t.TraceContext, Cancel: func(error) {},
		})
		outcome := worker.Try(ctx, handler, &t, progress)
		if view.Restarted() {
			task.Attempt = 1
		}
		if outcome.Kind != worker.Suspended || a.once {
			return outcome
		}
		if a.runChildren(tb, j); !j.skip(view.Suspension()) {
			return outcome
		}
		task.Token++
	}
	tb.Fatalf("workertest: task %s is still suspending after %d resumes: test an endless loop with StopAtSuspension", task.ID, maxResumes)
	return worker.Outcome{Kind: worker.Suspended}
}

// runChildren runs new children. Each finishes on the parent's clock after the time that it skipped.
func (a *attempt) runChildren(tb TB, j *Journal) {
	tb.Helper()
	j.mu.Lock()
	var ready []*spawn
	for _, s := range j.children {
		if !s.started && s.entry.GetState() == pb.JournalEntry_pending && a.children[s.task.GetKind()] != nil {
			s.started, ready = true, append(ready, s)
		}
	}
	j.mu.Unlock()
	for _, s := range ready {
		task, before := newTask(s.task.GetKind(), s.task.GetPayload()), s.journal.Elapsed()
		task.ID, task.Queue = s.entry.GetChildId(), s.task.GetQueue()
		task.Labels, task.TraceContext = s.task.GetLabels(), s.task.GetTraceContext()
		outcome := a.run(tb, a.children[task.Kind], &task, &s.journal, nil)
		took := s.journal.Elapsed() - before + time.Duration(s.task.GetDelaySeconds()*float64(time.Second))
		switch outcome.Kind {
		case worker.Completed:
			j.schedule(took, func() { j.finish(s.entry, pb.JournalEntry_done, outcome.Result, "") })
		case worker.Failed, worker.FailedForGood:
			j.schedule(took, func() { j.finish(s.entry, pb.JournalEntry_failed, nil, outcome.Err.Error()) })
		}
	}
}
