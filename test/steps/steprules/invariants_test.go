package steprules

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The invariants, as a violation names them.
const (
	repeated     = "a recorded effect was repeated"
	outOfOrder   = "a step ran after the work that follows it"
	replayDiffer = "a replay differs from the first run"
	notRetried   = "a failure that nothing depends on was not retried"
	notFinal     = "the handler saw a failure of a step that was not final"
	keyChanged   = "an idempotency key changed"
	keyShared    = "two effects share an idempotency key"
	mailboxOrder = "the messages were not received once and in order"
	falseWinner  = "a race was won by a handle without a result"
	notCancelled = "the task completed after its cancellation was delivered"
)

// checker holds what a ledger has shown so far.
type checker struct {
	places     map[string]*place
	events     []event
	violations []string

	killed   map[string]bool           // attempts that a kill may have ended
	recorded map[string]int            // the line from which a label must be in the journal
	returned map[string]int            // the line in which the handler first got its value
	values   map[string]string         // what the handler got, by label
	failures map[string]string         // the code with which the last call of a step failed
	keys     map[string]string         // by label
	calls    map[string]int            // likewise
	called   []string                  // labels, since the operator last named one
	named    bool                      // the operator has repaired a step
	rewinds  []func(label string) bool // report what each --from-step has named
}

// violations checks a ledger against the rules.
func violations(program []op, text string) []string {
	c := &checker{
		places: places(program), events: parse(text), killed: map[string]bool{}, recorded: map[string]int{},
		returned: map[string]int{}, values: map[string]string{}, failures: map[string]string{}, keys: map[string]string{},
		calls: map[string]int{},
	}
	c.findKilled()
	handlers := map[string]func(int, event){
		"call": c.call, "ok": c.ok, "got": c.got, "threw": c.threw, "only_step": c.repair, "from_step": c.repair, "ended": c.ended,
		"fail": func(_ int, e event) { c.failures[e.label] = e.value },
	}
	for line, e := range c.events {
		if handle := handlers[e.kind]; handle != nil && !c.inReplacedChild(e) {
			handle(line, e)
		}
	}
	if len(c.rewinds) == 0 {
		c.checkMailboxes()
	}
	return c.violations
}

func (c *checker) report(line int, invariant, format string, args ...any) {
	c.violations = append(c.violations, fmt.Sprintf("%s: line %d: %s", invariant, line+1, fmt.Sprintf(format, args...)))
}

// inReplacedChild reports whether an event may be from either a child that a rewind has cancelled, or the one that replaces it.
func (c *checker) inReplacedChild(e event) bool {
	p, _ := c.find(e.label)
	return e.kind != "call" && p != nil && p.child != nil && slices.ContainsFunc(c.rewinds, func(named func(string) bool) bool {
		return named(e.label)
	})
}

// find returns the op of a label. For a list of handles, it is that of the first.
func (c *checker) find(label string) (*place, int) {
	name, iteration := splitLabel(label)
	name, _, _ = strings.Cut(name, ",")
	return c.places[name], iteration
}

func (c *checker) findKilled() {
	latest := map[string]string{}
	for _, e := range c.events {
		switch e.kind {
		case "begin":
			latest[e.label] = e.actor
		case "killed":
			for _, attempt := range latest {
				c.killed[attempt] = true
			}
		}
	}
}

func (c *checker) call(line int, e event) {
	if at, ok := c.recorded[e.label]; ok {
		c.report(line, repeated, "%s succeeded in line %d", e.label, at+1)
	}
	p, i := c.find(e.label)
	for _, later := range c.called {
		if q, k := c.find(later); p.Op != "candidate" && p.precedes(i, q, k) && !c.inReplacedChild(event{label: e.label}) {
			c.report(line, outOfOrder, "%s ran after %s", e.label, later)
			break
		}
	}
	c.called = append(c.called, e.label)
	c.calls[e.label]++
	delete(c.failures, e.label)
	own := cmp.Or(p.KeyName, p.Name) + strings.TrimPrefix(e.label, p.Name) // a renamed step has the key of its old name
	for label, key := range c.keys {
		if label == own && key != e.value {
			c.report(line, keyChanged, "%s had %s, and has %s", label, key, e.value)
		} else if label != own && key == e.value {
			c.report(line, keyShared, "%s and %s have %s", label, e.label, key)
		}
	}
	c.keys[own] = e.value
}

// ok notes that a step's function has returned. Its value must be recorded, unless the step or its attempt was stopped meanwhile.
func (c *checker) ok(line int, e event) {
	if p, _ := c.find(e.label); !c.killed[e.actor] && p.Timeout == 0 && p.child == nil {
		c.recorded[e.label] = line
	}
}

func (c *checker) got(line int, e event) {
	if _, ok := c.returned[e.label]; !ok {
		c.recorded[e.label], c.returned[e.label] = line, line
	}
	if e.value == "-" { // a spawn has the same label as the wait for its result
		return
	}
	if first, ok := c.values[e.label]; ok && first != e.value {
		c.report(line, replayDiffer, "%s returned %s, and then %s", e.label, first, e.value)
	}
	c.values[e.label] = e.value
}

func (c *checker) threw(line int, e event) {
	p, _ := c.find(e.label)
	switch {
	case p.Op == "message" && p.Timeout == 0 && e.value != cancelled && c.hasWon(e):
		if e.value != other || !c.killed[e.actor] && !slices.ContainsFunc(p.path, failsFast) {
			c.report(line, falseWinner, "%s threw %s", e.label, e.value)
		}
	case p.Op != "step", e.value == cancelled, e.value == other:
	case p.Attempts == 0 && !p.Final && (e.value == busy || e.value == declined) && c.calls[e.label] == 1 &&
		!c.isBranchError(line, e):
		c.report(line, notFinal, "%s threw %s", e.label, e.value)
	case e.value == timedOut:
	case e.value == lost && slices.ContainsFunc(p.path, failsFast): // the step was cancelled
	case c.isBranchError(line, e):
	case e.value != c.failures[e.label]:
		c.report(line, replayDiffer, "%s threw %s, but its last call ended with %s", e.label, e.value, cmp.Or(c.failures[e.label], "no error"))
	}
}

// isBranchError reports whether an error is one that a branch has thrown before. Python fails all further calls with it if it ends an
// attempt in which another branch waits.
func (c *checker) isBranchError(line int, e event) bool {
	return slices.ContainsFunc(c.events[:line], func(first event) bool {
		if first.actor != e.actor || first.kind != "threw" || first.value != e.value {
			return false
		}
		p, _ := c.find(first.label)
		return slices.ContainsFunc(p.path, isParallel)
	})
}

// hasWon reports whether the attempt of an event has seen the event's handle win a race.
func (c *checker) hasWon(handle event) bool {
	name, i := splitLabel(handle.label)
	return slices.ContainsFunc(c.events, func(e event) bool {
		_, k := splitLabel(e.label)
		return e.actor == handle.actor && e.kind == "got" && e.value == name && i == k
	})
}

// repair allows what the operator has named to run again.
func (c *checker) repair(line int, e event) {
	next := slices.IndexFunc(c.events[line+1:], func(e event) bool { return e.actor == operator })
	if next >= 0 && c.events[line+1+next].kind == "refused" {
		return
	}
	c.called, c.named = nil, true
	named := func(label string) bool { return label == e.label }
	if e.kind == "from_step" {
		start := slices.IndexFunc(c.events, func(first event) bool { return first.label == e.label })
		earlier := maps.Clone(c.returned)
		named = func(label string) bool {
			if p, _ := c.find(label); p.child != nil {
				label = p.child.Name + label[len(strings.Split(label, "#")[0]):]
			}
			at, ok := earlier[label]
			return !ok || at >= start
		}
		c.rewinds = append(c.rewinds, named)
		// A loop that starts again has new iterations.
		maps.DeleteFunc(c.keys, func(label, _ string) bool { return strings.Contains(label, "#") && named(label) })
	}
	maps.DeleteFunc(c.recorded, func(label string, _ int) bool { return named(label) })
	maps.DeleteFunc(c.returned, func(label string, _ int) bool { return named(label) })
	maps.DeleteFunc(c.values, func(label, _ string) bool { return named(label) })
}

// ended checks the state in which the operator has found the task.
func (c *checker) ended(line int, end event) {
	var thrown []event // in the last attempt
	last := ""
	for _, e := range c.events[:line] {
		if e.kind == "begin" && e.label == mainTask {
			last, thrown = e.actor, nil
		} else if e.kind == "threw" && e.actor == last {
			thrown = append(thrown, e)
		}
	}
	switch end.label {
	case "completed":
		if i := slices.IndexFunc(thrown, func(e event) bool { return e.value == cancelled }); i >= 0 {
			c.report(line, notCancelled, "it was delivered at %s", thrown[i].label)
		}
	case "dead_letter": // a kill makes failures stand, and so can a repair that leaves later entries out of reach
		if len(c.killed) == 0 && !c.named && !slices.ContainsFunc(thrown, c.isFinal) {
			c.report(line, notRetried, "the last attempt saw only %v", thrown)
		}
	}
}

// isFinal reports whether an error that the handler has seen could rightly make the task a dead letter.
func (c *checker) isFinal(e event) bool {
	p, _ := c.find(e.label)
	if e.value == other || e.value == lost {
		return p.guarded()
	}
	return !p.swallows(e.value)
}

// checkMailboxes requires that the messages that the handler has got are the first that were accepted.
func (c *checker) checkMailboxes() {
	accepted, seen := map[string][]string{}, map[string]bool{}
	for _, e := range c.events {
		if e.kind == "accepted" {
			accepted[e.label] = append(accepted[e.label], e.value)
		}
	}
	for line, e := range c.events {
		if e.kind != "got" || seen[e.label] {
			continue
		}
		seen[e.label] = true
		if p, _ := c.find(e.label); p.Op == "receive" || p.Op == "message" {
			mailbox := cmp.Or(p.Mailbox, p.Name)
			if queue := accepted[mailbox]; len(queue) == 0 || queue[0] != e.value {
				c.report(line, mailboxOrder, "%s got %s while the mailbox had %v", e.label, e.value, queue)
				return
			}
			accepted[mailbox] = accepted[mailbox][1:]
		}
	}
}
