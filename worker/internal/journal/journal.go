// Package journal implements durable steps on encoded values: it replays a task's journal, writes new entries, and decides when an attempt
// suspends. Package steps is its typed, public form.
package journal

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"unicode"
	"unicode/utf8"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Limits of the servers.
const (
	MaxValueBytes = 1 << 20
	maxNameBytes  = 256
	maxErrorBytes = 4 << 10
)

// Store holds journals. Values are as stored, without a codec.
type Store interface {
	// Write returns one result per write. It gives up when ctx is done.
	Write(ctx context.Context, writes []*pb.JournalWrite) ([]*pb.JournalWriteResult, error)
	// Read returns a page of a journal.
	Read(ctx context.Context, req *pb.ReadJournalRequest) (*pb.Journal, error)
	// Result returns the result of a completed task.
	Result(ctx context.Context, taskID string) ([]byte, error)
}

// Attempt is what a Journal needs from the attempt that it belongs to.
type Attempt struct {
	Task  *pb.LeasedTask
	Store Store
	Codec client.Codec
	// TraceContext points to the trace context for children, which middleware may change.
	TraceContext *string
	// Cancel cancels the attempt's context.
	Cancel context.CancelCauseFunc
}

// key identifies an entry.
type key struct {
	kind pb.JournalEntry_Kind
	name string
}

func keyOf(e *pb.JournalEntry) key { return key{e.GetKind(), e.GetName()} }

func (k key) String() string { return fmt.Sprintf("%s %q", k.kind, k.name) }

// Journal is one attempt's view of its task's journal. It allocates nothing until the first operation.
type Journal struct {
	attempt Attempt
	ctx     context.Context
	root    scope
	loading sync.Once

	restarted atomic.Bool

	mu       sync.Mutex // guards what follows, and all scopes
	entries  map[key]*pb.JournalEntry
	used     map[key]bool  // the names used in this attempt
	failures []*failure    // the steps that failed in this attempt
	recorded int           // how many failures were recorded
	active   int           // operations in progress
	idle     chan struct{} // closed when active drops to 0; nil if Drain is not waiting
	broken   error         // ends the attempt, whatever the handler returns
	finished bool
}

// scope is the handler, one branch of Parallel, or the function of a step.
type scope struct {
	journal *Journal
	parent  *scope
	step    string // the step whose function this is
	waits   []wait // the scope is suspended if there are any
}

type scopeKey struct{}

// Start prepares a zero Journal, and returns the context for the handler.
func (j *Journal) Start(ctx context.Context, attempt Attempt) context.Context {
	j.attempt, j.ctx, j.root.journal = attempt, ctx, j
	return context.WithValue(ctx, scopeKey{}, &j.root)
}

// From returns the journal of a handler's context, or nil.
func From(ctx context.Context) *Journal {
	if s, ok := ctx.Value(scopeKey{}).(*scope); ok {
		return s.journal
	}
	return nil
}

// Task returns the task as it was leased.
func (j *Journal) Task() *pb.LeasedTask { return j.attempt.Task }

// enter starts an operation, which the caller must end with leave. Starting an operation shows that the handler has handled the earlier
// step errors, so enter records them, except for the error of the step that is being retried.
func enter(ctx context.Context, retried key) (*scope, error) {
	s, ok := ctx.Value(scopeKey{}).(*scope)
	if !ok {
		return nil, errNoTask
	}
	j := s.journal
	if s.step != "" {
		return nil, j.fail(permanentf("steps cannot be nested: move this call out of the function of step %q", s.step))
	}
	j.loading.Do(j.load)
	j.mu.Lock()
	err := s.refusal()
	if err == nil {
		j.active++
	}
	j.mu.Unlock()
	if err != nil {
		return nil, err
	}
	if err := s.recordFailures(retried); err != nil {
		j.leave()
		return nil, err
	}
	return s, nil
}

// enterLive is enter for operations that must not start after ctx is done.
func enterLive(ctx context.Context, retried key) (*scope, error) {
	if ctx.Err() != nil {
		return nil, From(ctx).interrupted(interruption(ctx))
	}
	return enter(ctx, retried)
}

// interrupted returns err, the error of an operation whose context is done. If the attempt itself was cancelled, it also ends with err:
// a handler that logs errors and continues would otherwise skip its remaining steps at a shutdown, and complete. j may be nil.
func (j *Journal) interrupted(err error) error {
	if j == nil || j.ctx.Err() == nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.broken == nil && !j.finished && len(j.root.waits) == 0 {
		j.broken = err
	}
	return err
}

// refusal returns the reason why the scope cannot start an operation, or nil. The caller holds mu.
func (s *scope) refusal() error {
	switch j := s.journal; {
	case j.broken != nil:
		return j.broken
	case j.finished:
		return errFinished
	}
	for ; s != nil; s = s.parent {
		if len(s.waits) > 0 {
			return ErrSuspended
		}
	}
	return nil
}

func (j *Journal) leave() {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.active--; j.active == 0 && j.idle != nil {
		close(j.idle)
		j.idle = nil
	}
}

// load indexes the entries of the lease, and reads the rest.
func (j *Journal) load() {
	page := j.attempt.Task.GetJournal()
	entries, after := make(map[key]*pb.JournalEntry, page.GetTotal()), uint32(0)
	for {
		for _, e := range page.GetEntries() {
			entries[keyOf(e)], after = e, e.GetNumber()
		}
		if !page.GetMore() {
			break
		}
		var err error
		if page, err = j.read(after); err != nil {
			break // the journal is broken, so no operation starts
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.entries, j.used = entries, map[key]bool{}
}

// claim reserves a name for this attempt, and returns its entry if there is one.
func (j *Journal) claim(k key) (*pb.JournalEntry, error) {
	if k.name == "" || len(k.name) > maxNameBytes || !utf8.ValidString(k.name) || strings.ContainsFunc(k.name, unicode.IsControl) {
		return nil, j.fail(permanentf("%s name %.300q: want 1 to %d bytes of UTF-8 without control characters",
			k.kind, k.name, maxNameBytes))
	}
	j.mu.Lock()
	twice, e := j.used[k], j.entries[k]
	j.used[k] = true
	j.mu.Unlock()
	if twice {
		return nil, j.fail(permanentf("%s is used twice in one attempt: in a loop, include the loop variable in the name", k))
	}
	return e, nil
}

// release lets the attempt use a name again.
func (j *Journal) release(k key) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.used, k)
}

// fail ends the attempt with err. A handler could otherwise mistake a problem with the journal for the failure of a step, and take a path
// that a replay would not take.
func (j *Journal) fail(err error) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.broken == nil {
		j.broken = err
	}
	return err
}

// Fail ends the attempt of ctx permanently with err, and returns the error for the handler.
func Fail(ctx context.Context, err error) error {
	if j := From(ctx); j != nil {
		return j.fail(&permanentError{err})
	}
	return err
}

// Verdict returns the error that replaces the handler's, which is ErrSuspended if the attempt is suspended, or nil. j may be nil.
func (j *Journal) Verdict() error {
	if j == nil {
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.broken == nil && len(j.root.waits) > 0 {
		return ErrSuspended
	}
	return j.broken
}

// Drain waits until no operation is in progress, or the attempt is cancelled.
func (j *Journal) Drain() {
	j.mu.Lock()
	if j.active == 0 {
		j.mu.Unlock()
		return
	}
	if j.idle == nil {
		j.idle = make(chan struct{})
	}
	idle := j.idle
	j.mu.Unlock()
	select {
	case <-idle:
	case <-j.ctx.Done():
	}
}

// Finish is called when the handler has returned. escaped is nil if the handler returned nil. Otherwise, it reports whether the handler's
// error stems from the given error of a step. j may be nil.
func (j *Journal) Finish(escaped func(error) bool) {
	if j == nil {
		return
	}
	j.mu.Lock()
	j.finished = true
	unused := j.used == nil
	j.mu.Unlock()
	if unused {
		return
	}
	verdict := j.Verdict()
	if errors.Is(verdict, ErrSuspended) {
		j.Drain()
	}
	// These writes cannot change the outcome. If one is lost, the next attempt replays the failure and forgets it then.
	switch {
	case escaped != nil:
		j.forgetEscaped(escaped)
	case verdict == nil:
		_, _ = j.send(j.root.takeFailures(key{}).writes())
	}
}
