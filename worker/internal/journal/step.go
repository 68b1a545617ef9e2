package journal

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// failure is the error of a step in this attempt. It is written to the journal only if the handler continues after the error, and is
// removed again if the handler returns the error.
type failure struct {
	name    string
	err     error
	message string
	took    time.Duration
	scope   *scope // the scope whose next operation records it; nil if recorded or replayed
	order   int    // its 1-based position among this attempt's recorded failures, or 0
}

type failures []*failure

func (list failures) writes() (writes []*pb.JournalWrite) {
	for _, f := range list {
		writes = append(writes, &pb.JournalWrite{Kind: pb.JournalEntry_step, Name: f.name, Error: f.message, Seconds: f.took.Seconds()})
	}
	return writes
}

// Interceptor wraps the function of each step that runs.
type Interceptor func(ctx context.Context, name string, run func(context.Context) error) error

type interceptorKey struct{}

// WithInterceptor returns a context whose steps run inside i.
func WithInterceptor(ctx context.Context, i Interceptor) context.Context {
	return context.WithValue(ctx, interceptorKey{}, i)
}

// Step returns the recorded value of a step, or runs fn and records its value. policy is nil for a step without retries of its own.
func Step(ctx context.Context, name string, policy Policy, fn func(context.Context) ([]byte, error)) ([]byte, error) {
	k := key{pb.JournalEntry_step, name}
	s, err := enterLive(ctx, k)
	if err != nil {
		return nil, err
	}
	j := s.journal
	defer j.leave()
	e, err := j.claim(k)
	if err != nil {
		return nil, err
	}
	if limit := maxNameBytes - len(RetrySuffix); policy != nil && len(name) > limit {
		return nil, j.fail(permanentf("%s has retries, so its name is limited to %d bytes", k, limit))
	}
	j.mu.Lock()
	before, recorded := len(j.failures), j.recorded
	j.failures = slices.DeleteFunc(j.failures, func(f *failure) bool { return f.name == name })
	retry := len(j.failures) < before
	j.mu.Unlock()
	switch {
	case e == nil:
	case e.GetState() == pb.JournalEntry_done:
		return j.value(e)
	case policy != nil:
		if err := s.awaitRetry(e); err != nil {
			return nil, err
		}
	case !retry:
		err := &StepFailedError{Name: name, Message: e.GetError()}
		j.noteFailure(&failure{name: name, err: err}, 0)
		return nil, err
	default:
		if err := j.forget(&pb.JournalWrite{}, e); err != nil {
			return nil, err
		}
		j.mu.Lock()
		j.used[k] = true
		j.mu.Unlock()
	}
	return s.run(ctx, k, policy, fn, recorded)
}

// run runs the function of a step whose name is claimed.
func (s *scope) run(ctx context.Context, k key, policy Policy, fn func(context.Context) ([]byte, error), recorded int) ([]byte, error) {
	j := s.journal
	inner, stop := j.shield(context.WithValue(ctx, scopeKey{}, &scope{journal: j, step: k.name}))
	defer stop()
	var value []byte
	call := func(ctx context.Context) (err error) {
		value, err = fn(ctx)
		return err
	}
	begin := time.Now()
	var err error
	if intercept, ok := ctx.Value(interceptorKey{}).(Interceptor); ok {
		err = intercept(inner, k.name, call)
	} else {
		err = call(inner)
	}
	if err != nil {
		if j.ctx.Err() != nil || errors.Is(inner.Err(), context.Canceled) {
			j.release(k) // an interruption is not a failure of the step
			return nil, j.interrupted(err)
		}
		if policy != nil {
			return nil, s.failAttempt(k.name, policy, err, time.Since(begin))
		}
		j.noteFailure(&failure{name: k.name, err: err, message: messageOf(err.Error()), took: time.Since(begin), scope: s}, recorded)
		return nil, err
	}
	w, err := j.valueWrite(k, value)
	if err != nil {
		return nil, err
	}
	w.Seconds = time.Since(begin).Seconds()
	var retries []*pb.JournalEntry
	if policy != nil {
		retries = j.existing(k, retryKey(k.name))
	}
	if err := j.forget(w, retries...); err != nil {
		return nil, err
	}
	return value, nil
}

// shield returns a context for a step that follows ctx, but ignores a cancellation with the cause ErrSuspended. An errgroup cancels its
// context with that cause when another of its goroutines suspends the task, and the running step must still finish.
func (j *Journal) shield(ctx context.Context) (context.Context, func()) {
	if ctx.Done() == nil || ctx.Done() == j.ctx.Done() {
		return ctx, func() {}
	}
	inner, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	release := func() {}
	deadline, limited := ctx.Deadline()
	if limited {
		inner, release = context.WithDeadline(inner, deadline)
	}
	stopAttempt := context.AfterFunc(j.ctx, func() { cancel(context.Cause(j.ctx)) })
	stopCaller := context.AfterFunc(ctx, func() {
		if cause := context.Cause(ctx); !errors.Is(cause, ErrSuspended) && (!limited || !errors.Is(ctx.Err(), context.DeadlineExceeded)) {
			cancel(cause)
		}
	})
	return inner, func() {
		stopAttempt()
		stopCaller()
		release()
		cancel(nil)
	}
}

func messageOf(text string) string {
	text = strings.ToValidUTF8(text, "\uFFFD")
	if len(text) > maxErrorBytes {
		text = strings.ToValidUTF8(text[:maxErrorBytes], "")
	}
	return cmp.Or(text, "error without a message")
}

// noteFailure remembers a failure and allows the step to run again. recorded is the number of failures that had been recorded when the step
// started. If one of them has the same message, as with a shared sentinel error, it counts as handled, so an error that the handler returns
// is attributed only to the new failure.
func (j *Journal) noteFailure(f *failure, recorded int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, old := range j.failures {
		if old.order > 0 && old.order <= recorded && old.message == f.message {
			old.err = nil
		}
	}
	j.failures = append(j.failures, f)
	delete(j.used, key{pb.JournalEntry_step, f.name})
}

// takeFailures returns the scope's unrecorded failures, which the caller must record.
func (s *scope) takeFailures(except key) (taken failures) {
	j := s.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, f := range j.failures {
		if f.scope == s && except != (key{pb.JournalEntry_step, f.name}) {
			j.recorded++
			f.scope, f.order = nil, j.recorded
			taken = append(taken, f)
		}
	}
	return taken
}

func (s *scope) recordFailures(except key) error {
	_, err := s.journal.write(s.takeFailures(except).writes()...)
	return err
}

// forgetEscaped removes the recorded failures that ended the attempt, so that the retry runs those steps again.
func (j *Journal) forgetEscaped(escaped func(error) bool) {
	type candidate struct {
		err    error
		number uint32
	}
	var candidates []candidate
	j.mu.Lock()
	for _, f := range j.failures {
		if e := j.entries[key{pb.JournalEntry_step, f.name}]; f.err != nil && e.GetState() == pb.JournalEntry_failed {
			candidates = append(candidates, candidate{f.err, e.GetNumber()})
		}
	}
	j.mu.Unlock()
	w := &pb.JournalWrite{}
	for _, c := range candidates {
		if escaped(c.err) {
			w.Forget = append(w.Forget, c.number)
		}
	}
	if len(w.Forget) > 0 {
		_, _ = j.send([]*pb.JournalWrite{w})
	}
}

// forget sends w, extended to remove the given entries. It frees their names for reuse, except for the name that w itself writes.
func (j *Journal) forget(w *pb.JournalWrite, entries ...*pb.JournalEntry) error {
	for _, e := range entries {
		w.Forget = append(w.Forget, e.GetNumber())
	}
	if _, err := j.write(w); err != nil || len(entries) == 0 {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, e := range entries {
		if k := keyOf(e); k != (key{w.GetKind(), w.GetName()}) {
			delete(j.entries, k)
			delete(j.used, k)
		}
	}
	j.failures = slices.DeleteFunc(j.failures, func(f *failure) bool {
		return f.scope == nil && j.entries[key{pb.JournalEntry_step, f.name}] == nil
	})
	return nil
}
