package diagnosis

import (
	"fmt"
	"iter"
	"strings"

	"github.com/rowlock/rowlock/raftfsm/session"
	"github.com/rowlock/rowlock/rpc/work"
	"github.com/rowlock/rowlock/task"
)

// This file answers which of the connected workers could run a task. A pass over all queues or
// schedules asks that for up to 100,000 tasks, and there may be thousands of workers, so the cost
// must be the sum of the two and not their product.
//
// The workers are read once, and divided into crews. A queue has two, which do not overlap: the
// workers that match it by a pattern, and the other workers that name it. Queues that match the
// same patterns share the first crew. A crew examines its members once for each combination of kind
// and required labels.

// Workers is what one pass knows about the connected workers. It reads them on first use, and keeps
// that snapshot, so the views of a pass can share it. It is not safe for concurrent use.
type Workers struct {
	// keeper knows the workers' heartbeats and pauses, but only on the leader.
	keeper *session.Keeper

	// only is the one queue that the pass examines, or empty.
	only string

	pauses map[uint64]session.Pause // by session; nil until read

	named     map[string]*crew     // by queue; nil until read
	byPattern map[string][]*worker // the workers of each pattern
	patterns  []string             // the keys of byPattern
	patterned map[string]*crew     // by the list of patterns that a queue matches
	crews     map[string][2]*crew  // by queue
}

// NewWorkers returns the Workers for a new pass. Only the leader's keeper knows that a worker has
// paused leasing, so other members report such a worker as being at capacity.
func NewWorkers(keeper *session.Keeper) *Workers { return &Workers{keeper: keeper} }

// NewWorkersOf is NewWorkers for a pass that examines only one queue. It indexes no other workers.
func NewWorkersOf(keeper *session.Keeper, queue string) *Workers {
	return &Workers{keeper: keeper, only: queue}
}

// worker is a connected worker. Its Session has no queues.
type worker struct {
	task.Session
	pause session.Pause
}

// crew is a set of workers, with the results of examining them.
type crew struct {
	members    []*worker
	fits       map[workKey]fit
	isolations map[isolationKey]isolationFit
}

// workKey is a task.Work without its queue.
type workKey struct {
	kind, require string
	failure       bool
}

func keyOf(needs task.Work) workKey {
	key := workKey{kind: needs.Kind, failure: needs.Failure}
	if len(needs.Require) > 0 {
		key.require = fmt.Sprintf("%q", needs.Require)
	}
	return key
}

// anyPaused reports whether any worker has paused leasing. It does not read the workers.
func (w *Workers) anyPaused() bool {
	if w.pauses == nil {
		w.pauses = w.keeper.Pauses()
	}
	return len(w.pauses) > 0
}

// read indexes the workers by the queues and patterns that they serve.
func (w *Workers) read(sessions iter.Seq[*task.Session]) {
	w.anyPaused()
	w.named = map[string]*crew{}
	w.byPattern = map[string][]*worker{}
	w.patterned = map[string]*crew{}
	w.crews = map[string][2]*crew{}

	var patterns []string
	for s := range sessions {
		if w.only != "" && !s.Serves(w.only) {
			continue
		}
		member := &worker{Session: *s, pause: w.pauses[s.ID]}
		member.Queues = nil // the iterator reuses them

		patterns = patterns[:0]
		for _, served := range s.Queues {
			if task.IsPattern(served.Queue) {
				patterns = append(patterns, served.Queue)
				w.addByPattern(served.Queue, member)
			}
		}
		for _, served := range s.Queues {
			if !task.IsPattern(served.Queue) && !task.MatchAnyQueue(patterns, served.Queue) {
				w.addByName(served.Queue, member)
			}
		}
	}
}

func (w *Workers) addByPattern(pattern string, member *worker) {
	if w.byPattern[pattern] == nil {
		w.patterns = append(w.patterns, pattern)
	}
	w.byPattern[pattern] = append(w.byPattern[pattern], member)
}

func (w *Workers) addByName(queue string, member *worker) {
	named := w.named[queue]
	if named == nil {
		named = &crew{}
		w.named[queue] = named
	}
	named.members = append(named.members, member)
}

// crewsOf returns the two crews that serve a queue.
func (w *Workers) crewsOf(state task.View, queue string) [2]*crew {
	if w.named == nil {
		w.read(state.EachSession())
	}

	crews, known := w.crews[queue]
	if !known {
		crews = [2]*crew{w.named[queue], w.patternCrew(queue)}
		if crews[0] == nil {
			crews[0] = &crew{}
		}
		w.crews[queue] = crews
	}
	return crews
}

// patternCrew returns the workers that have a pattern for a queue.
func (w *Workers) patternCrew(queue string) *crew {
	var matching []string
	for _, pattern := range w.patterns {
		if task.MatchQueue(pattern, queue) {
			matching = append(matching, pattern)
		}
	}

	key := strings.Join(matching, " ")
	if known := w.patterned[key]; known != nil {
		return known
	}

	found := &crew{}
	seen := map[*worker]bool{} // a worker may have several of the patterns
	for _, pattern := range matching {
		for _, member := range w.byPattern[pattern] {
			if !seen[member] {
				seen[member] = true
				found.members = append(found.members, member)
			}
		}
	}
	w.patterned[key] = found
	return found
}

// Serving returns the number of workers that serve a queue, by its name or by a pattern.
func (w *Workers) Serving(state task.View, queue string) uint32 {
	crews := w.crewsOf(state, queue)
	return uint32(len(crews[0].members) + len(crews[1].members))
}

// fit counts the workers of a queue by how well they suit a task. Each count is of a subset of the
// workers in the one before.
type fit struct {
	serving    int
	takingKind int
	fitting    int // they also have the required labels
	leasing    int // they are not draining
	paused     int

	forAllKinds bool    // one of the serving workers lists no kinds
	example     *worker // of the paused workers; see notePaused
}

// fit examines the workers of a task's queue.
func (w *Workers) fit(state task.View, needs task.Work) (total fit) {
	key := keyOf(needs)
	for _, crew := range w.crewsOf(state, needs.Queue) {
		if len(crew.members) == 0 {
			continue
		}

		part, known := crew.fits[key]
		if !known {
			part = fitOf(crew.members, needs)
			if crew.fits == nil {
				crew.fits = map[workKey]fit{}
			}
			crew.fits[key] = part
		}
		total.add(&part)
	}
	return total
}

func fitOf(members []*worker, needs task.Work) (f fit) {
	f.serving = len(members)
	for _, member := range members {
		f.forAllKinds = f.forAllKinds || len(member.Kinds) == 0
		if !member.takesKind(needs) {
			continue
		}
		f.takingKind++
		if !member.Satisfies(needs.Require) {
			continue
		}
		f.fitting++
		if member.Draining {
			continue
		}
		f.leasing++
		if member.pause.Reason != "" {
			f.paused++
			f.notePaused(member)
		}
	}
	return f
}

func (f *fit) add(other *fit) {
	f.serving += other.serving
	f.takingKind += other.takingKind
	f.fitting += other.fitting
	f.leasing += other.leasing
	f.paused += other.paused
	f.forAllKinds = f.forAllKinds || other.forAllKinds
	if other.example != nil {
		f.notePaused(other.example)
	}
}

// notePaused keeps the newest paused worker as the example. One that waits for a limit takes
// precedence, because it decides the reason's code, with which the example must agree.
func (f *fit) notePaused(member *worker) {
	switch {
	case f.example == nil:
		f.example = member
	case member.pause.Limit != f.example.pause.Limit:
		if member.pause.Limit {
			f.example = member
		}
	case member.ID > f.example.ID:
		f.example = member
	}
}

// takesKind reports whether a worker accepts a task's kind. A worker that lists no kinds accepts
// all tasks except failure tasks, which report that another task became a dead letter. A failure
// task goes only to a worker that lists its kind.
func (w *worker) takesKind(needs task.Work) bool {
	return work.TakesKind(w.Kinds, needs.Kind) && (!needs.Failure || len(w.Kinds) > 0)
}

// canLease reports whether a worker of a task's queue accepts the task.
func (w *worker) canLease(needs task.Work) bool {
	return !w.Draining && w.takesKind(needs) && w.Satisfies(needs.Require)
}
