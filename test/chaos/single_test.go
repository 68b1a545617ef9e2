package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/history"
)

// TestWatcherDetectsMissedEvents checks that a missed or duplicated event is detected, by the next event or by the task's final state.
func TestWatcherDetectsMissedEvents(t *testing.T) {
	const none, pending, running, completed = rowlockv1.Task_unspecified, rowlockv1.Task_pending, rowlockv1.Task_running, rowlockv1.Task_completed
	told := func(steps ...rowlockv1.Task_State) (*watcher, error) {
		f := &watcher{caller: &caller{}, states: map[string]rowlockv1.Task_State{}}
		for i := 0; i < len(steps); i += 2 {
			if err := f.see(&rowlockv1.Event{TaskId: "T", FromState: steps[i], ToState: steps[i+1]}); err != nil {
				return f, err
			}
		}
		return f, nil
	}
	f, err := told(none, pending, pending, running, running, completed)
	if err != nil {
		t.Errorf("each event once: %v", err)
	}
	if err := f.differs(map[string]history.State{"T": history.Completed}); err != nil {
		t.Error(err)
	}
	if err := f.differs(map[string]history.State{}); err != nil {
		t.Errorf("a finished task that was deleted: %v", err)
	}
	for what, steps := range map[string][]rowlockv1.Task_State{
		"missed": {none, pending, running, completed}, "duplicated": {none, pending, pending, running, pending, running},
	} {
		if _, err := told(steps...); err == nil {
			t.Errorf("nobody noticed that an event was %s", what)
		}
	}
	f, err = told(none, pending, pending, running)
	if err != nil || f.differs(map[string]history.State{"T": history.Completed}) == nil {
		t.Errorf("nobody noticed that the last event was missed; %v", err)
	}
}

// TestFaultSelection checks that exactly the available faults that -without does not exclude can be chosen.
func TestFaultSelection(t *testing.T) {
	s := &single{run: &run{config: config{without: "killed,frozen"}, cluster: &testCluster{}}}
	var possible []string
	for _, f := range allFaults() {
		if f.weight < 1 || f.do == nil {
			t.Errorf("fault %s can't be chosen", f.name)
		}
		if stepNamed(f.step) == nil {
			t.Errorf("fault %s has no step named %s", f.name, f.step)
		}
		if s.possible(&f) {
			possible = append(possible, f.step)
		}
	}
	if got := fmt.Sprint(possible); got != "[transfer full-memory wipe-away largest]" {
		t.Errorf("possible without namespaces, kills and freezes: %s", got)
	}
	s.plan, s.met = []string{"clock-ahead", "slow-link"}, map[requirement]bool{needsTestClock: true}
	for seed := range uint64(20) {
		if got := pickFault(rand.New(rand.NewPCG(seed, 0)), s.possible).step; got != "clock-ahead" {
			t.Errorf("got the fault %s, want the only one that is planned and possible", got)
		}
	}
	if flags := s.flags(); !strings.Contains(flags, "-without killed,frozen") {
		t.Errorf("the flags for the same run again: %s", flags)
	}
}
