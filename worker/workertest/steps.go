package workertest

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

const (
	// maxResumes stops a handler that suspends forever.
	maxResumes = 20_000
	// patience is the real time for which a call waits for other goroutines, whose clock cannot be simulated.
	patience = time.Second
)

type signal struct {
	after     time.Duration
	name      string
	payload   any
	messageID string // empty for a signal
}

type cancellation struct{ after, grace time.Duration }

// UseJournal runs the handler with an existing journal instead of an empty one.
func UseJournal(j *Journal) Option { return func(a *attempt) { a.journal = j } }

// Signal sends a signal before the handler starts.
func Signal(name string, payload any) Option { return SignalAfter(0, name, payload) }

// SignalAfter sends a signal when d has been skipped. It is dropped if its wait has timed out by then.
func SignalAfter(d time.Duration, name string, payload any) Option {
	return func(a *attempt) { a.signals = append(a.signals, signal{d, name, payload, ""}) }
}

// Send sends a message to a mailbox before the handler starts.
func Send(mailbox string, payload any) Option { return SendAfter(0, mailbox, payload) }

// SendAfter sends a message when d has been skipped.
func SendAfter(d time.Duration, mailbox string, payload any) Option {
	return func(a *attempt) { a.signals = append(a.signals, signal{d, mailbox, payload, rand.Text()}) }
}

// CancelAfter cancels the task gracefully when d has been skipped. See Result.Cancelled.
func CancelAfter(d, grace time.Duration) Option {
	return func(a *attempt) { a.cancellation = &cancellation{d, grace} }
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

// prepare sends or schedules the signals, messages and cancellations of the options.
func (a *attempt) prepare(tb TB) {
	tb.Helper()
	j := a.journal
	at := func(d time.Duration, apply func()) {
		if d > 0 {
			j.schedule(d, apply)
			return
		}
		j.lock()
		defer j.mu.Unlock()
		apply()
	}
	for _, s := range a.signals {
		value, err := encodeSignal(s.payload)
		if err != nil {
			tb.Fatalf("workertest: payload of signal %q: %v", s.name, err)
		}
		at(s.after, func() { _, _ = j.send(task.Signal{Name: s.name, MessageID: s.messageID, Payload: value}) })
	}
	if c := a.cancellation; c != nil {
		at(c.after, func() { j.cancel(c.grace) })
	}
}

// run runs a task, and resumes it after each suspension for as long as it can continue.
func (a *attempt) run(tb TB, handler worker.HandlerFunc, raw *worker.RawTask, j *Journal, progress func(int, string)) worker.Outcome {
	tb.Helper()
	for _, m := range slices.Backward(a.middleware) {
		handler = m(handler)
	}
	goroutine := journal.CurrentGoroutine()
	for range maxResumes {
		t, view := *raw, &journal.Journal{}
		lease := j.lease(&t)
		if lease == nil {
			return worker.Outcome{Kind: worker.Suspended}
		}
		ctx := view.Start(a.ctx, journal.Attempt{
			Task: lease, Store: store{j}, Codec: &keyring.Keyring{}, TraceContext: &t.TraceContext, Cancel: func(error) {},
			Goroutine: goroutine, Patience: patience,
		})
		outcome := worker.Try(ctx, handler, &t, progress)
		if j.finish(outcome, view.Suspension); view.Restarted() {
			raw.Attempt = 1
		}
		if outcome.Kind != worker.Suspended || a.once {
			return outcome
		}
		if a.runChildren(tb, j); !j.skip() {
			return outcome
		}
		raw.Token++
	}
	tb.Fatalf("workertest: task %s is still suspending after %d resumes: test an endless loop with StopAtSuspension", raw.ID, maxResumes)
	return worker.Outcome{Kind: worker.Suspended}
}

// replacedChild returns the ID of the child whose stand-in has the ID prefix, or "". The caller holds mu.
func (j *Journal) replacedChild(prefix string) string {
	if prefix == "" {
		return ""
	}
	if i := slices.IndexFunc(j.children, func(s *spawn) bool { return s.standIn.String() == prefix }); i >= 0 {
		return j.children[i].id
	}
	return ""
}

// runChildren runs new children. Each finishes on the parent's clock after the time that it skipped.
func (a *attempt) runChildren(tb TB, j *Journal) {
	tb.Helper()
	m := j.lock()
	m.leaseAll()
	// The machine gets no Tick, which would also end its leases, so it never cancels the stand-ins of abandoned children.
	abandoned := slices.Sorted(slices.Values(m.Abandoned()))
	var ready []*spawn
	for _, s := range j.children {
		_, cancelled := slices.BinarySearch(abandoned, s.standIn)
		if !s.started && !cancelled && m.LiveState(s.standIn) == task.Running && a.children[s.task.GetKind()] != nil {
			s.started, ready = true, append(ready, s)
			s.journal.keyPrefix = j.replacedChild(m.childLeases[s.standIn].KeyPrefix)
		}
	}
	j.mu.Unlock()
	for _, s := range ready {
		raw, before := newTask(s.task.GetKind(), s.task.GetPayload()), s.journal.Elapsed()
		raw.ID = s.id
		applyOptions(&raw, s.task)
		outcome := a.run(tb, a.children[raw.Kind], &raw, &s.journal, nil)
		took := s.journal.Elapsed() - before + time.Duration(s.task.GetDelaySeconds()*float64(time.Second))
		o := task.Outcome{ID: s.standIn, Kind: task.OutcomeComplete, Data: outcome.Result}
		switch outcome.Kind {
		case worker.Completed:
			s.journal.machine = nil // only a child that failed can run again
		case worker.Failed, worker.FailedForGood:
			o.Kind, o.Data = task.OutcomeFailPermanent, []byte(outcome.Err.Error())
		default:
			continue
		}
		j.schedule(took, func() {
			o.Token, s.failed = m.childLeases[s.standIn].Token, o.Kind != task.OutcomeComplete
			m.apply(&task.Finish{Outcomes: []task.Outcome{o}})
		})
	}
}
