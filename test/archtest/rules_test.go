package archtest

import (
	"path/filepath"
	"strings"
	"testing"
)

func load(t *testing.T, dir string) []Package {
	t.Helper()
	packages, err := Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	return packages
}

// check runs every check on the packages.
func check(t *testing.T, packages []Package) []string {
	t.Helper()
	broken := append(Imports(packages), Links(packages)...)
	for _, source := range []func([]Package) ([]string, error){Purity, Smells, OldGates, Readers, Suggestions, Messages} {
		found, err := source(packages)
		if err != nil {
			t.Fatal(err)
		}
		broken = append(broken, found...)
	}
	return broken
}

func TestModule(t *testing.T) {
	packages := load(t, filepath.Join("..", ".."))
	if len(packages) < 5 {
		t.Fatalf("only %d packages were found", len(packages))
	}
	core, err := Core(packages, subjects)
	if err != nil {
		t.Fatal(err)
	}
	for _, broken := range append(check(t, packages), core...) {
		t.Error(broken)
	}
}

// TestEveryRuleCanFail checks that every rule can fail, using a module in testdata that violates each of them.
func TestEveryRuleCanFail(t *testing.T) {
	want := []string{
		"m/store imports m/rpc: store may not depend on rpc",
		"m/client imports m/raftfsm: client may not depend on raftfsm", // in a test file
		"m/helpers: \"helpers\" is not a known component",
		"m/raftfsm imports m/test/fake: raftfsm may not depend on test",
		"m/rpc/internal/tasks imports m/rpc/internal/queues: only the server may import a service",
		"m/worker links go.etcd.io/bbolt",
		"m/client/clienttest links m/raftfsm", // through rpc/fault
		"m/task imports os: the core is pure",
		"m/task imports sync/atomic: the core is pure",
		"clock.go:12:31: time.Now: the core reads no clock",
		"clock.go:15:18: float64",
		"clock.go:20:2: go: the core starts no goroutine",
		"clock.go:19:19: chan",
		"exit.go:6:16: os.Exit outside of a program",
		"sleep_test.go:11:2: a test sleeps",
		"sleep_test.go:12:2: a test sleeps",
		"sleep_test.go:16:2: a test sleeps",
		"sleep_test.go:36:2: a test depends on the machine's speed",
		"suite_test.go:10:1: a system test must call suite.System",
		"suite_test.go:11:6: long variants are opt-in",
		"m/task/machine imports os: the core is pure",
		"machine.go:10:9: time.Now: the core reads no clock",
		"advice.go:11:9: a suggested command has step without",
		"advice.go:15:9: a suggested command has dir without",
		"message.go:10:38: a message is recognized by its text",
		"message.go:12:38: a message is recognized by its text",
		"level.go:9:19: task.LevelOld: every cluster has reached this level",
		"level.go:10:19: levelOwn: every cluster",
		"level.go:11:19: 2: every cluster",
		"reader.go:6:18: task.Machine: the API gets only a task.View",
		"level_view.go:3:46: LevelOld: every cluster",
		"level.go:13:61: level2: every cluster",
	}
	expectViolations(t, check(t, load(t, filepath.Join("testdata", "planted"))), want)
}

// expectViolations checks that each wanted text is in exactly one violation, and that there are no others.
func expectViolations(t *testing.T, found, want []string) {
	t.Helper()
	for _, w := range want {
		matches := 0
		for _, f := range found {
			if strings.Contains(f, w) {
				matches++
			}
		}
		if matches != 1 {
			t.Errorf("%q was found %d times", w, matches)
		}
	}
	if len(found) != len(want) {
		t.Errorf("found %d violations, want %d:\n%s", len(found), len(want), strings.Join(found, "\n"))
	}
}
