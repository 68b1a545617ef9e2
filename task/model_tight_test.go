package task_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/task"
	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/internal/test/suite"
)

// tightGroup is a group of replicas with low limits on work per command, so that they are saved and loaded in the middle of work that takes
// several Ticks. The model has no such limits, so the first replica, which is never restarted, is the reference.
type tightGroup struct {
	*group
}

func newTightGroup(replicas int) tightGroup {
	g := tightGroup{newGroup(replicas)}
	for _, r := range g.replicas {
		r.tighten()
	}
	return g
}

// syncModel copies the state that the random command generator needs from the first replica into the model.
func (g tightGroup) syncModel() {
	r, old := g.replicas[0].machine, g.model
	m := newModel()
	g.model = m
	c := r.View().Counters()
	m.now, m.level, m.timeline, m.archived = r.View().Now(), r.View().FeatureLevel(), r.View().Timeline(), r.View().Archived()
	m.lastID, m.lastToken, m.lastSession, m.lastProducer = c.NextID-1, c.LastToken, c.LastSession, c.LastProducer
	_, m.imports = r.View().ImportMark()
	tasks, _ := r.View().List(task.ListFilter{Limit: 1 << 20, Scan: 1 << 20})
	for _, t := range tasks {
		m.live[t.ID] = &modelTask{Task: t}
	}
	for _, known := range []map[task.ID]task.Task{old.finished, liveTasks(old)} {
		for id := range known {
			if t, ok := r.View().Task(id); ok && t.State.Finished() {
				m.finished[id] = t
			}
		}
	}
	for _, s := range r.View().Sessions() {
		m.sessions = append(m.sessions, &modelSession{Session: s})
	}
	for _, s := range r.View().Schedules("", "", 100) {
		m.schedules = append(m.schedules, &modelSchedule{Schedule: s})
	}
	for _, b := range r.View().Batches(0, 1000) {
		m.batches[b.ID] = &modelBatch{Batch: b}
	}
	for _, w := range r.View().Workflows(0, 1000) {
		m.workflows = append(m.workflows, &modelWorkflow{id: w.ID})
	}
	for _, o := range r.View().Operations(0, 1000) {
		m.operations = append(m.operations, &o)
	}
	for _, s := range documentSpaces {
		for _, x := range r.View().Documents(s, "", 1000) {
			m.documents = append(m.documents, &x)
		}
	}
}

func liveTasks(m *model) map[task.ID]task.Task {
	tasks := map[task.ID]task.Task{}
	for id, t := range m.live {
		tasks[id] = t.Task
	}
	return tasks
}

// apply applies the commands to all replicas, and compares the results with the first replica's.
func (g tightGroup) apply(t reporter, term uint64, commands ...task.Command) {
	t.Helper()
	h, entry := g.encode(commands)
	t.Logf("at %s, term %d: %s", clock(h.Time), term, show(commands))
	var first string
	for i, r := range g.replicas {
		results, effects, err := r.apply(term, entry)
		if err != nil {
			t.Fatalf("replica %d: apply %s: %v", i, show(commands), err)
		}
		if err := r.hydrateLeased(results); err != nil {
			t.Fatalf("replica %d: %v", i, err)
		}
		r.readLeasedJournals(t, results)
		got := fmt.Sprintf("%+v, %+v", results, effects)
		if i == 0 {
			first = got
		}
		same(t, fmt.Sprintf("replica %d: results and effects of %s", i, show(commands)), got, first)
	}
	g.syncModel()
}

// differences returns the parts in which two states differ.
func differences(got, want *task.Machine) string {
	g, w := got.Parts(), want.Parts()
	text := ""
	for _, p := range g {
		if !slices.Contains(w, p) {
			text += "has   " + p + "\n"
		}
	}
	for _, p := range w {
		if !slices.Contains(g, p) {
			text += "lacks " + p + "\n"
		}
	}
	return text
}

// check compares each replica with the first, and checks its invariants.
func (g tightGroup) check(t reporter) {
	t.Helper()
	first := g.replicas[0].machine
	for i, r := range g.replicas {
		if found := r.machine.Check(10); len(found) > 0 {
			t.Fatalf("replica %d: Check found problems: %v", i, found)
		}
		if r.machine.Hash() != first.Hash() {
			t.Fatalf("replica %d differs from the one that was never restarted:\n%s", i, differences(r.machine, first))
		}
	}
}

func (g tightGroup) entry(t *rapid.T) {
	r := random{t, g.model}
	g.clock += rapid.SampledFrom([]task.Duration{0, 0, 1, second, second, 3 * second, 40 * second}).Draw(t, "clock goes on")
	if rapid.IntRange(0, 30).Draw(t, "long pause") == 30 {
		g.clock += rapid.SampledFrom([]task.Duration{hour, day, 8 * day}).Draw(t, "pause")
	}
	var commands []task.Command
	for range rapid.IntRange(1, 3).Draw(t, "commands") {
		commands = append(commands, r.command(true))
	}
	g.apply(t, rapid.SampledFrom(terms).Draw(t, "entry's term"), commands...)
}

// tick applies a Tick as the leader would. If a replica reports that none is due, the Tick must change nothing, because that replica would
// leave the work undone as leader.
func (g tightGroup) tick(t *rapid.T) {
	g.apply(t, terms[0], &task.Checksum{}) // advances the state time to the clock
	before := g.replicas[0].machine.Hash()
	resting := -1
	for i, r := range g.replicas {
		if at, ok := r.machine.View().NextTimer(); !ok || at > r.machine.View().Now() {
			resting = i
		}
	}
	g.apply(t, terms[0], &task.Tick{})
	if resting >= 0 && g.replicas[0].machine.Hash() != before {
		t.Fatalf("replica %d said that no Tick is due, and one changed the state", resting)
	}
}

// settled reports whether the feature level guarantees that a restarted member reaches the same state as the others, whatever work was in
// progress.
func (g tightGroup) settled() bool { return g.model.level >= task.LevelCorrected }

// save takes a checkpoint, at once or in steps.
func (g tightGroup) save(t *rapid.T) {
	if !g.settled() {
		return
	}
	r := g.replicas[rapid.IntRange(1, len(g.replicas)-1).Draw(t, "replica")]
	if rapid.Bool().Draw(t, "whole") {
		if err := r.checkpoint(); err != nil {
			t.Fatalf("checkpoint: %v", err)
		}
		return
	}
	for range rapid.IntRange(1, 4).Draw(t, "steps") {
		if err := r.checkpointStep(rapid.IntRange(1, 3).Draw(t, "max"), rapid.SampledFrom([]int{0, 50, 1 << 20}).Draw(t, "budget")); err != nil {
			t.Fatalf("checkpoint: %v", err)
		}
	}
}

func (g tightGroup) restart(t *rapid.T) {
	if !g.settled() {
		return
	}
	if err := g.replicas[rapid.IntRange(1, len(g.replicas)-1).Draw(t, "replica")].restart(); err != nil {
		t.Fatalf("restart: %v", err)
	}
}

// TestRestartDuringDeferredWork saves and restarts replicas while cascades, purges, callbacks, expiries and cancellations are in progress.
// They must match a replica that never restarted.
func TestRestartDuringDeferredWork(t *testing.T) {
	checkOften(t, func(t *rapid.T) {
		g := newTightGroup(3)
		if level := rapid.SampledFrom([]uint32{task.LevelFeatures, 4, task.SupportedLevel, task.SupportedLevel}).Draw(t, "level"); level > task.BaseLevel {
			g.apply(t, terms[0], &task.RaiseFeatureLevel{Level: level})
		}
		t.Repeat(map[string]func(*rapid.T){
			"":              func(t *rapid.T) { g.check(t) },
			"entry":         g.entry,
			"another entry": g.entry,
			"tick":          g.tick,
			"save":          g.save,
			"restart":       g.restart,
		})
	})
}

// checkOften runs more cases than rapid's default, because half-finished work is rare.
func checkOften(t *testing.T, prop func(*rapid.T)) {
	times := 20
	if !suite.Long() {
		times = 2
	}
	for round := range times {
		rapid.Check(t, func(t *rapid.T) {
			for range round { // under a fixed seed, every round would otherwise draw the same cases
				rapid.Uint64().Draw(t, "skipped")
			}
			prop(t)
		})
	}
}

// TestEverySavedStateLoads checks that a saved state loads unchanged, at any feature level and with any work in progress.
func TestEverySavedStateLoads(t *testing.T) {
	checkOften(t, func(t *rapid.T) {
		g := newTightGroup(1)
		if level := rapid.Uint32Range(task.BaseLevel, task.SupportedLevel).Draw(t, "level"); level > task.BaseLevel {
			g.apply(t, terms[0], &task.RaiseFeatureLevel{Level: level})
		}
		t.Repeat(map[string]func(*rapid.T){
			"": func(t *rapid.T) {
				r := g.replicas[0]
				if err := r.checkpoint(); err != nil {
					t.Fatalf("save: %v", err)
				}
				m, err := r.disk.load()
				if err != nil {
					t.Fatalf("load the saved state: %v", err)
				}
				if found := m.Check(10); len(found) > 0 {
					t.Fatalf("Check found problems in the loaded state: %v", found)
				}
				if m.Hash() != r.machine.Hash() {
					t.Fatalf("the loaded state differs from the saved state:\n%s", differences(m, r.machine))
				}
			},
			"entry":         g.entry,
			"another entry": g.entry,
			"tick":          g.tick,
		})
	})
}
