package journal

import (
	"context"
	"errors"
	"slices"
	"sync"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// wait is a request to suspend until all of some entries are ready, or the first.
type wait struct {
	numbers []uint32
	first   bool
}

func (s *scope) suspend(w wait) error {
	s.journal.mu.Lock()
	defer s.journal.mu.Unlock()
	s.waits = append(s.waits, w)
	return ErrSuspended
}

// Suspension returns what a suspended attempt waits for. With several waits, the task resumes when the first of them may be over.
func (j *Journal) Suspension() *pb.Suspension {
	j.mu.Lock()
	defer j.mu.Unlock()
	waits := j.root.waits
	if len(waits) == 1 {
		return &pb.Suspension{Entries: waits[0].numbers, First: waits[0].first}
	}
	var numbers []uint32
	for _, w := range waits {
		if w.first {
			numbers = append(numbers, w.numbers...)
		} else { // the wait lasts at least as long as any one entry, and naming all would resume the task for each
			numbers = append(numbers, w.numbers[len(w.numbers)-1])
		}
	}
	slices.Sort(numbers)
	return &pb.Suspension{Entries: slices.Compact(numbers), First: true}
}

// Parallel runs branches concurrently, each until it returns or suspends. If any failed, it returns their errors. Otherwise, the caller
// is suspended if any branch is.
func Parallel(ctx context.Context, branches []func(context.Context) error) error {
	s, err := enterLive(ctx, key{})
	if err != nil {
		return err
	}
	j := s.journal
	defer j.leave()
	scopes, errs, panics := make([]scope, len(branches)), make([]error, len(branches)), make([]any, len(branches))
	var running sync.WaitGroup
	for i, branch := range branches {
		scopes[i] = scope{journal: j, parent: s}
		errs[i] = errors.New("steps: a branch called runtime.Goexit")
		running.Go(func() {
			defer func() { panics[i] = recover() }()
			errs[i] = branch(context.WithValue(ctx, scopeKey{}, &scopes[i]))
		})
	}
	running.Wait()
	for _, v := range panics {
		if v != nil {
			panic(v) // in the handler's goroutine, where it fails the attempt instead of ending the process
		}
	}
	return s.join(scopes, errs)
}

// join takes over the waits and the unrecorded failures of branches that have returned.
func (s *scope) join(branches []scope, errs []error) error {
	j := s.journal
	j.mu.Lock()
	var waits []wait
	for i := range branches {
		if len(branches[i].waits) > 0 {
			waits, errs[i] = append(waits, branches[i].waits...), nil
		}
		for _, f := range j.failures {
			if f.scope == &branches[i] {
				f.scope = s
			}
		}
	}
	j.mu.Unlock()
	if err := errors.Join(errs...); err != nil || len(waits) == 0 {
		return err
	}
	if err := s.recordFailures(key{}); err != nil {
		return err
	}
	for _, w := range waits {
		_ = s.suspend(w)
	}
	return ErrSuspended
}
