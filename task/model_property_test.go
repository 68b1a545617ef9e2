package task_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// group is a model and machines that are all fed the same entries.
type group struct {
	model    *model
	replicas []*replica
	clock    task.Time
	jump     task.Time
	entries  uint64
}

// start is when the tests' clocks begin.
const start = task.Time(1_700_000_000) * second

func newGroup(replicas int) *group {
	g := &group{model: newModel(), clock: start}
	for range replicas {
		g.replicas = append(g.replicas, newReplica())
	}
	return g
}

// encode returns an entry with the commands and the cluster's current time.
func (g *group) encode(commands []task.Command) (task.Header, []byte) {
	g.entries++
	h := task.Header{Time: g.clock, Jump: g.jump, Seed: g.entries * 0x9e3779b97f4a7c15, Node: 1, Seq: g.entries}
	if len(g.replicas) > 0 {
		h.Timeline = g.replicas[0].machine.View().Timeline().ID
	}
	b := task.AppendHeader(nil, h)
	for _, c := range commands {
		b = task.AppendCommand(b, c)
	}
	return h, b
}

// apply applies the commands to the model and all replicas, and compares the results and effects.
func (g *group) apply(t reporter, term uint64, commands ...task.Command) []task.Result {
	t.Helper()
	h, entry := g.encode(commands)
	t.Logf("at %s, term %d: %s", clock(h.Time), term, show(commands))
	want, wantEffects := g.model.apply(term, h, commands)
	for i, r := range g.replicas {
		got, effects, err := r.apply(term, entry)
		if err != nil {
			t.Fatalf("replica %d: apply %s: %v", i, show(commands), err)
		}
		if err := r.hydrateLeased(got); err != nil {
			t.Fatalf("replica %d: %v", i, err)
		}
		r.readLeasedJournals(t, got)
		same(t, fmt.Sprintf("replica %d: results of %s", i, show(commands)), got, want)
		same(t, fmt.Sprintf("replica %d: effects of %s", i, show(commands)), effects, wantEffects)
		if _, ticked := commands[len(commands)-1].(*task.Tick); ticked && !slices.ContainsFunc(g.model.schedules, g.model.startable) {
			if at, ok := r.machine.View().NextTimer(); ok && at <= r.machine.View().Now() && len(g.model.cascades) == 0 && !g.model.hasUnusedRoom() {
				t.Fatalf("replica %d: a timer is due at %d, right after the Tick at %d", i, at, r.machine.View().Now())
			}
		}
	}
	return want
}

// check compares all views, and the replicas' hashes with each other.
func (g *group) check(t reporter) {
	t.Helper()
	for _, r := range g.replicas {
		compare(t, r, g.model)
		same(t, "state hash", r.machine.Hash(), g.replicas[0].machine.Hash())
		if found := r.machine.Check(10); len(found) > 0 {
			t.Fatalf("Check found problems: %v", found)
		}
	}
}

// begin starts the cluster at the current level, at level 4 or at the base level. Random commands may raise it later.
func (g *group) begin(t *rapid.T) {
	if level := rapid.SampledFrom([]uint32{task.SupportedLevel, 4, task.BaseLevel}).Draw(t, "level"); level > task.BaseLevel {
		g.apply(t, terms[0], &task.RaiseFeatureLevel{Level: level})
	}
}

// entry draws and applies an entry of one to three commands.
func (g *group) entry(t *rapid.T) {
	r := random{t, g.model}
	g.clock += rapid.SampledFrom([]task.Duration{0, 0, 1, second, second, 3 * second, 40 * second, -2 * second}).Draw(t, "clock goes on")
	if rapid.IntRange(0, 60).Draw(t, "long pause") == 60 {
		g.clock += rapid.SampledFrom([]task.Duration{hour, day}).Draw(t, "pause")
	}
	var commands []task.Command
	if rapid.IntRange(0, 9).Draw(t, "delete finished") == 9 { // first, because retention may drop the task later in this entry
		commands = append(commands, r.deleteFinished())
	}
	for range rapid.IntRange(1, 3).Draw(t, "commands") {
		commands = append(commands, r.command(true))
	}
	g.apply(t, rapid.SampledFrom(terms).Draw(t, "entry's term"), commands...)

	// The model does not predict what retention drops, and must know it before the next entry.
	for _, q := range g.model.allQueues() {
		if got, ok := g.replicas[0].machine.View().Queue(q.Name); ok {
			g.model.followRetention(t, q, got.History.First)
		}
	}
}

// TestModel drives the machine and the model with random commands. The machine never saves anything.
func TestModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(1)
		g.begin(t)
		t.Repeat(map[string]func(*rapid.T){
			"":              func(t *rapid.T) { g.check(t) },
			"entry":         g.entry,
			"another entry": g.entry,
			"restore":       g.restoreRarely,
			"outlived":      g.applyStaleEntry,
		})
	})
}

// TestSaveAndLoad feeds the same entries to replicas that checkpoint at different times and occasionally restart. All must stay equal to
// the model and to each other.
func TestSaveAndLoad(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(3) // the first replica never saves
		g.begin(t)
		step := func(t *rapid.T) {
			r := g.replicas[rapid.IntRange(1, 2).Draw(t, "replica")]
			for range rapid.IntRange(1, 4).Draw(t, "steps") {
				err := r.checkpointStep(rapid.IntRange(1, 3).Draw(t, "max"), rapid.SampledFrom([]int{0, 50, 1 << 20}).Draw(t, "budget"))
				if err != nil {
					t.Fatalf("checkpoint: %v", err)
				}
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"":                 func(t *rapid.T) { g.check(t) },
			"entry":            g.entry,
			"another entry":    g.entry,
			"checkpoint steps": step,
			"restore":          g.restoreRarely,
			"outlived":         g.applyStaleEntry,
			"restart": func(t *rapid.T) {
				if err := g.replicas[rapid.IntRange(1, 2).Draw(t, "replica")].restart(); err != nil {
					t.Fatalf("restart: %v", err)
				}
			},
		})
		for _, r := range g.replicas[1:] {
			if err := r.checkpoint(); err != nil {
				t.Fatalf("last checkpoint: %v", err)
			}
			if len(r.log) != 0 {
				t.Fatalf("a whole checkpoint leaves %d entries, want 0", len(r.log))
			}
			if err := r.restart(); err != nil {
				t.Fatalf("last restart: %v", err)
			}
		}
		g.check(t)
	})
}

// show prints commands on one line, without the fields that aren't set.
func show(commands []task.Command) string {
	var words []string
	for _, c := range commands {
		words = append(words, showValue(reflect.ValueOf(c)))
	}
	return strings.Join(words, " ")
}

func showValue(v reflect.Value) string {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return showValue(v.Elem())
	case reflect.Struct:
		var fields []string
		for i := range v.NumField() {
			if f := v.Field(i); !f.IsZero() {
				fields = append(fields, v.Type().Field(i).Name+":"+showValue(f))
			}
		}
		return v.Type().Name() + "{" + strings.Join(fields, " ") + "}"
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return fmt.Sprintf("%.40q", v.Bytes())
		}
		var elements []string
		for i := range v.Len() {
			elements = append(elements, showValue(v.Index(i)))
		}
		return "[" + strings.Join(elements, " ") + "]"
	case reflect.Uint64: // includes IDs, which are shorter in decimal
		return fmt.Sprint(v.Uint())
	}
	return fmt.Sprintf("%v", v.Interface())
}
