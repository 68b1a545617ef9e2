package steprules

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// op is one statement of a handler. sdk/conformance/README.md describes the language.
type op struct {
	Op       string          `json:"op"`
	Name     string          `json:"name,omitempty"`
	Calls    []string        `json:"calls,omitempty"`
	After    string          `json:"after,omitempty"`
	MS       int             `json:"ms,omitempty"`
	Size     int             `json:"size,omitempty"`
	Attempts int             `json:"attempts,omitempty"`
	Backoff  int             `json:"backoff,omitempty"`
	KeyName  string          `json:"key_name,omitempty"`
	Final    bool            `json:"final,omitempty"`
	Limit    int             `json:"limit,omitempty"`
	Value    string          `json:"value,omitempty"`
	Timeout  int             `json:"timeout,omitempty"`
	Until    string          `json:"until,omitempty"`
	Mailbox  string          `json:"mailbox,omitempty"`
	Of       []string        `json:"of,omitempty"`
	Keep     bool            `json:"keep,omitempty"`
	Then     map[string][]op `json:"then,omitempty"`
	Times    int             `json:"times,omitempty"`
	Do       []op            `json:"do,omitempty"`
	Catch    []string        `json:"catch,omitempty"`
	Handle   []op            `json:"handle,omitempty"`
	Rethrow  bool            `json:"rethrow,omitempty"`
	Finally  []op            `json:"finally,omitempty"`
	FailFast bool            `json:"fail_fast,omitempty"`
	Branches [][]op          `json:"branches,omitempty"`
}

// onlyStarts reports whether an op returns a handle, and adds no value to the ledger.
func (o op) onlyStarts() bool { return o.Op == "timer" || o.Op == "message" || o.Op == "candidate" }

// job is the payload of a task.
type job struct {
	Ledger  string `json:"ledger"`
	Task    string `json:"task"`    // mainTask, or the label of a child
	Suffix  string `json:"suffix"`  // of its labels: "#2" if it was spawned in the third iteration of a loop
	Started int64  `json:"started"` // in Unix milliseconds
	Do      []op   `json:"do"`
}

const mainTask = "main"

// The codes of errors.
const (
	busy      = "busy"
	declined  = "declined"
	fatal     = "fatal" // permanent
	timedOut  = "timeout"
	childDied = "child"
	cancelled = "cancelled"
	lost      = "lost"  // StepFailed without the original error
	other     = "other" // such as the cancellation of a branch
)

// edge leads from an op into one of its blocks, or from a block to one of its ops.
type edge struct {
	from    *op // nil for a block
	index   int
	ordered bool // a lower index runs first
}

// The indexes of a try's edges.
const (
	inBody = iota
	inCatch
	inFinally
)

// place is an op with its path from the top of its task's handler.
type place struct {
	*op
	path  []edge
	child *place // the spawn of its task, or nil
}

// places returns the named ops of a program.
func places(program []op) map[string]*place {
	all := map[string]*place{}
	var walk func(block []op, path []edge, child *place)
	walk = func(block []op, path []edge, child *place) {
		for i := range block {
			o := &block[i]
			p := &place{o, append(slices.Clip(path), edge{nil, i, true}), child}
			if o.Name != "" {
				all[o.Name] = p
			}
			if o.Op == "spawn" {
				walk(o.Do, nil, p)
				continue
			}
			blocks := slices.Concat([][]op{o.Do, o.Handle, o.Finally}, o.Branches)
			for _, winner := range slices.Sorted(maps.Keys(o.Then)) {
				blocks = append(blocks, o.Then[winner])
			}
			for k, inner := range blocks {
				walk(inner, append(slices.Clip(p.path), edge{o, k, o.Op == "try"}), child)
			}
		}
	}
	walk(program, nil, nil)
	return all
}

// splitLabel returns the name and the iteration of a label such as "cycle/pay#2".
func splitLabel(label string) (name string, iteration int) {
	name, number, _ := strings.Cut(label, "#")
	iteration, _ = strconv.Atoi(number)
	return name, iteration
}

func failsFast(e edge) bool { return e.from != nil && e.from.FailFast }

func isParallel(e edge) bool { return e.from != nil && e.from.Op == "parallel" }

func isTry(e edge) bool { return e.from != nil && e.from.Op == "try" }

func isLoop(e edge) bool { return e.from != nil && e.from.Op == "loop" }

// precedes reports whether a handler always leaves p, in iteration i, before it enters q in iteration k.
func (p *place) precedes(i int, q *place, k int) bool {
	if p.child != q.child || p.child != nil && i != k {
		return false
	}
	for n := 0; n < len(p.path) && n < len(q.path); n++ {
		a, b := p.path[n], q.path[n]
		if a != b {
			return a.ordered && a.index < b.index && !cleansUpLate(p.path[n:])
		}
		if isLoop(a) && i != k {
			return i < k && !cleansUpLate(p.path[n:])
		}
	}
	return false
}

// cleansUpLate reports whether a path leads to the finally block of a branch that fails fast. Promise.all does not wait for it.
func cleansUpLate(path []edge) bool {
	group := slices.IndexFunc(path, failsFast)
	return group >= 0 && slices.ContainsFunc(path[group:], func(e edge) bool { return isTry(e) && e.index == inFinally })
}

// guarded reports whether the handler could record work because of a failure at p.
func (p *place) guarded() bool {
	return slices.ContainsFunc(p.path, func(e edge) bool { return isTry(e) || failsFast(e) && hasTry(e.from.Branches) })
}

func hasTry(blocks [][]op) bool {
	return slices.ContainsFunc(slices.Concat(blocks...), func(o op) bool {
		return o.Op == "try" || hasTry(o.Branches) || hasTry(slices.Collect(maps.Values(o.Then)))
	})
}

// swallows reports whether an error at p is always caught and not thrown again.
func (p *place) swallows(code string) bool {
	for _, e := range slices.Backward(p.path) {
		if isParallel(e) { // another branch's error may be thrown with it
			return false
		}
		if isTry(e) && e.index == inBody && slices.Contains(e.from.Catch, code) && !e.from.Rethrow {
			return true
		}
	}
	return false
}
