//go:build sdks

package steprules

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// plan is a generated handler, with what the operator does to it.
type plan struct {
	Handler []op       `json:"handler"`
	Faults  []incident `json:"faults,omitempty"`
	Repairs []string   `json:"repairs,omitempty"` // one for each time that the task is a dead letter
}

func (p plan) kills() bool { return slices.ContainsFunc(p.Faults, incident.kills) }

// incident is an action that the operator takes once the ledger has this many lines.
type incident struct {
	Lines int `json:"lines"`
	action
}

// silent is a mailbox to which nobody sends.
const silent = "silent"

type generator struct {
	*rand.Rand
	names, budget int
	mailboxes     []string
	children      []string
}

// scope is where an op is generated.
type scope struct {
	depth    int
	prefix   string // of the names in a loop
	mailbox  string // each branch has its own, so that the order of messages is defined; empty where a message could be abandoned
	inBranch bool
	inChild  bool
}

func generate(seed uint64) plan {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), mailboxes: []string{"inbox"}}
	g.budget = 5 + g.IntN(12)
	var p plan
	for g.budget > 0 {
		p.Handler = append(p.Handler, g.statement(scope{mailbox: "inbox"})...)
	}
	add := func(a action) { p.Faults = append(p.Faults, incident{g.IntN(4 * g.names), a}) }
	for range g.IntN(4) {
		add(action{Do: "send", Name: pick(g, g.mailboxes...)})
	}
	for _, child := range g.children {
		add(action{Do: "retry", Child: child})
	}
	if g.chance(20) {
		add(action{Do: "cancel", MS: 3_600_000})
	}
	for g.chance(20) {
		add(action{Do: "kill"})
	}
	slices.SortStableFunc(p.Faults, func(a, b incident) int { return a.Lines - b.Lines })
	for range 3 {
		p.Repairs = append(p.Repairs, pick(g, "retry", "retry", "only_step", "from_step"))
	}
	return p
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) chance(percent int) bool { return g.IntN(100) < percent }

func (g *generator) name(s scope, kind string) string {
	g.names++
	return fmt.Sprintf("%s%s%d", s.prefix, kind, g.names)
}

func (g *generator) block(s scope, most int) (ops []op) {
	s.depth++
	for range 1 + g.IntN(most) {
		ops = append(ops, g.statement(s)...)
	}
	return ops
}

func (g *generator) statement(s scope) []op {
	g.budget--
	n := g.IntN(100)
	if nests := s.depth < 3 && g.budget > 0; !nests {
		n = 50 + n/2
	}
	switch {
	case n < 18:
		return []op{g.try(s)}
	case n < 34:
		return []op{g.parallel(s)}
	case n < 40:
		return g.race(s)
	case n < 46 && !s.inChild:
		child := g.spawn(s)
		return slices.Concat([]op{child}, g.block(s, 1), []op{{Op: "await", Of: []string{child.Name}}})
	case n < 50 && !s.inBranch && !s.inChild && s.prefix == "":
		name := g.name(s, "loop")
		s.prefix = name + "/"
		return []op{{Op: "loop", Name: name, Times: 2 + g.IntN(2), Do: g.block(s, 3)}}
	case n < 84:
		return []op{g.step(s)}
	case n < 88:
		return []op{{Op: "pause", MS: pick(g, 1, 20, 80)}}
	case n < 94:
		return []op{{Op: "sleep", Name: g.name(s, "sleep"), MS: pick(g, 1, 50, 200)}}
	case n < 99 && s.mailbox != "":
		return []op{{Op: "receive", Name: g.name(s, "receive"), Mailbox: s.mailbox}}
	}
	return []op{{Op: "receive", Name: g.name(s, "wait"), Timeout: 50}}
}

func (g *generator) step(s scope) op {
	o := op{Op: "step", Name: g.name(s, "step"), MS: pick(g, 0, 0, 0, 10, 60), Final: g.chance(40)}
	if g.chance(40) {
		for range 1 + g.IntN(2) {
			o.Calls = append(o.Calls, pick(g, busy, busy, busy, declined, declined, fatal))
		}
	}
	if g.chance(20) {
		o.Attempts = 2
	}
	if g.chance(4) {
		o.Timeout, o.Calls = 400, append(o.Calls, "hang")
	}
	return o
}

// plain returns a block that rarely fails, as a compensation should.
func (g *generator) plain(s scope) []op {
	if g.chance(40) {
		return g.block(s, 2)
	}
	var ops []op
	if g.chance(30) {
		ops = append(ops, op{Op: "pause", MS: 20})
	}
	return append(ops, op{Op: "step", Name: g.name(s, "undo")})
}

func (g *generator) try(s scope) op {
	o := op{Op: "try", Do: g.block(s, 3)}
	if g.chance(75) {
		all := []string{busy, declined, fatal, timedOut, childDied, cancelled}
		o.Catch, o.Rethrow = pick(g, all, all[:5], all[:5], []string{declined, timedOut}, []string{busy, childDied}), g.chance(30)
		o.Rethrow = o.Rethrow || slices.Contains(o.Catch, cancelled)
		if g.chance(85) {
			o.Handle = g.plain(s)
		}
	}
	if o.Catch == nil || g.chance(25) {
		o.Finally = g.plain(s)
	}
	return o
}

func (g *generator) parallel(s scope) op {
	o := op{Op: "parallel", FailFast: g.chance(50)}
	s.inBranch = true
	for range 2 + g.IntN(2) {
		if o.FailFast || s.prefix != "" {
			s.mailbox = ""
		} else if s.mailbox != "" {
			s.mailbox = g.name(scope{}, "box")
			g.mailboxes = append(g.mailboxes, s.mailbox)
		}
		o.Branches = append(o.Branches, g.block(s, 3))
	}
	if len(o.Branches) > 2 && g.chance(50) {
		o.Limit = 2
	}
	return o
}

func (g *generator) spawn(s scope) op {
	o := op{Op: "spawn", Name: g.name(s, "child"), Do: g.block(scope{depth: s.depth + 1, inChild: true}, 2)}
	if s.prefix == "" {
		g.children = append(g.children, o.Name)
	}
	return o
}

// race returns handles and a race between them. Sometimes a race that keeps its losers precedes it, and sometimes another follows, with
// a handle that it has cancelled.
func (g *generator) race(s scope) []op {
	never := op{Op: "message", Name: g.name(s, "never"), Mailbox: silent}
	ops := []op{{Op: "timer", Name: g.name(s, "timer"), MS: pick(g, 0, 50, 300)}, never}
	if s.mailbox != "" {
		ops = append(ops, op{Op: "message", Name: g.name(s, "message"), Mailbox: s.mailbox})
	}
	if !s.inChild && g.chance(40) {
		ops = append(ops, g.spawn(s))
	}
	g.Shuffle(len(ops), func(i, k int) { ops[i], ops[k] = ops[k], ops[i] })
	handles := slices.Clone(ops)
	if g.chance(30) {
		kept := g.raceOf(s, handles)
		kept.Keep = true
		kept.Then = nil
		ops = append(ops, kept)
	}
	ops = append(ops, g.raceOf(s, handles))
	if g.chance(40) {
		timer := op{Op: "timer", Name: g.name(s, "timer"), MS: 20}
		ops = append(ops, timer, g.raceOf(s, []op{never, timer}))
	}
	return ops
}

func (g *generator) raceOf(s scope, handles []op) op {
	o := op{Op: "race", Name: g.name(s, "race"), Then: map[string][]op{}}
	for _, h := range handles {
		o.Of = append(o.Of, h.Name)
		if h.Op != "timer" {
			o.Then[h.Name] = []op{{Op: "await", Of: []string{h.Name}}}
		}
		if h.Mailbox != silent {
			o.Then[h.Name] = append(o.Then[h.Name], g.step(s))
		}
	}
	return o
}
