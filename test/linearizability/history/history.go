package history

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	checkTimeout = 20 * time.Second // limits the check of one task
	shown        = 5                // the number of violations that an error lists
)

// History records the calls of clients and their responses. It is safe for concurrent use.
type History struct {
	began time.Time

	mu      sync.Mutex // guards the fields below
	tasks   map[string][]Operation
	calls   map[string]string // the ID of the task that each item of an enqueue call created
	holders map[uint64]uint64 // the session that received each token
	ends    map[uint64][]Operation
	lost    time.Duration // the start of the earliest Lease call that got no response
	errs    []error
}

// New returns an empty history whose clock starts now.
func New() *History {
	return &History{
		began: time.Now(), tasks: map[string][]Operation{}, calls: map[string]string{}, holders: map[uint64]uint64{},
		ends: map[uint64][]Operation{}, lost: math.MaxInt64,
	}
}

// Now returns the time since the history began.
func (h *History) Now() time.Duration { return time.Since(h.began) }

// Add records an operation on a task.
func (h *History) Add(task string, o Operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.tasks[task] = append(h.tasks[task], o)
}

// Made records the task that an enqueue call created, according to the response or the task's payload. It is a violation if one call
// creates two tasks, even if the call was retried.
func (h *History) Made(call, task string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if other, ok := h.calls[call]; ok && other != task {
		h.errs = append(h.errs, fmt.Errorf("enqueue %s made two tasks, %s and %s", call, other, task))
		return
	}
	h.calls[call] = task
}

// Leased records that a session leased a task.
func (h *History) Leased(session uint64, task string, o Operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, ok := h.holders[o.Token]; ok {
		h.errs = append(h.errs, fmt.Errorf("token %d was given out twice, the second time for %s", o.Token, task))
	}
	h.holders[o.Token] = session
	h.tasks[task] = append(h.tasks[task], o)
}

// Lost records the start time of a Lease call that got no response, and so may have leased any task.
func (h *History) Lost(call time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lost = min(h.lost, call)
}

// Ended records that a session was closed or evicted, or has expired.
func (h *History) Ended(session uint64, o Operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ends[session] = append(h.ends[session], o)
}

// Acknowledged returns the IDs of the tasks whose enqueue was acknowledged.
func (h *History) Acknowledged() (list []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for task, operations := range h.tasks {
		if slices.ContainsFunc(operations, func(o Operation) bool { return o.Action == Enqueue && o.Answer == Done }) {
			list = append(list, task)
		}
	}
	return list
}

// Result is the result of Check.
type Result struct {
	Tasks, Operations int
	// Undecided counts the tasks whose check timed out. Operations does not include theirs.
	Undecided  int
	Violations []error
}

// Err returns nil if every task's history is linearizable. Otherwise it describes the first few violations.
func (r *Result) Err() error {
	list := r.Violations[:min(len(r.Violations), shown)]
	if n := len(r.Violations) - len(list); n > 0 {
		list = append(slices.Clone(list), fmt.Errorf("and %d more", n))
	}
	if r.Undecided > 0 {
		list = append(slices.Clone(list), fmt.Errorf("%d tasks took too long to check", r.Undecided))
	}
	return errors.Join(list...)
}

// Check checks each task's operations against the model.
func (h *History) Check() Result {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := Result{Violations: slices.Clone(h.errs)}
	for task := range h.tasks {
		operations := h.completeOperations(task)
		r.Tasks++
		switch porcupine.CheckOperationsTimeout(model(), events(operations), checkTimeout) {
		case porcupine.Ok:
			r.Operations += len(operations)
		case porcupine.Illegal:
			r.Operations += len(operations)
			r.Violations = append(r.Violations, fmt.Errorf("task %s: no order of these calls explains their responses:\n%s", task, describe(operations)))
		default:
			r.Undecided++
		}
	}
	return r
}

// completeOperations returns a task's operations, plus the ends of the sessions that leased it and any enqueue that must have happened. It marks the
// operations that may have seen a stray lease.
func (h *History) completeOperations(task string) []Operation {
	list := slices.Clone(h.tasks[task])
	known, made := map[uint64]bool{}, false
	for _, o := range h.tasks[task] {
		made = made || o.Action == Enqueue
		if o.Action == Lease {
			known[o.Token] = true
			list = append(list, h.ends[h.holders[o.Token]]...)
			for i := len(list) - len(h.ends[h.holders[o.Token]]); i < len(list); i++ {
				list[i].Token = o.Token
			}
		}
	}
	if !made { // the enqueue got no response
		list = append(list, Operation{Action: Enqueue})
	}
	for i := range list {
		o := &list[i]
		o.stray = !known[o.Token] && (o.Answer == Unknown || o.Return > h.lost)
	}
	return list
}

func model() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return taskState{} },
		Step: func(state, input, _ any) (bool, any) {
			l, _ := state.(taskState)  // Init and Step return only this type
			o, _ := input.(*Operation) // events supplies only this type
			return l.step(o)
		},
	}
}

func describe(operations []Operation) string {
	slices.SortFunc(operations, func(a, b Operation) int { return int(a.Call - b.Call) })
	var b strings.Builder
	for _, o := range operations {
		fmt.Fprintf(&b, "  %s\n", o)
	}
	return b.String()
}
