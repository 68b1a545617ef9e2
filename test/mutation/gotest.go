package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// result is the outcome of a command.
type result struct {
	passed bool
	output string
	cpu    time.Duration // including that of its subprocesses
}

// empty reports whether a test command found no test.
func (r result) empty() bool {
	return strings.Contains(r.output, "no tests to run") || strings.Contains(r.output, "no test files")
}

// verdict interprets the result of a test that ran with a mutant.
func (r result) verdict() verdict {
	switch {
	case r.passed:
		return missed
	case strings.Contains(r.output, "[build failed]") || strings.Contains(r.output, "[setup failed]"):
		return unbuilt
	case strings.Contains(r.output, "panic: test timed out after"):
		return hung
	}
	return caught
}

// testTree is a copy of the source tree whose tests are compiled once per package; `go test` would link them for every run.
type testTree struct {
	dir              string
	builds, controls memo
}

// control runs the mutant's test without the mutant.
func (t *testTree) control(ctx context.Context, m mutant) result {
	flags := testFlags(m.test)
	for i, flag := range flags {
		if strings.HasPrefix(flag, "-rapid.checks=") { // the extra checks only serve to find the mutant
			flags[i] = "-rapid.checks=10"
		}
	}
	return t.controls.do(strings.Join(m.test, " "), func() result { return t.run(ctx, m, flags) })
}

// run runs the compiled tests of the mutant's package.
func (t *testTree) run(ctx context.Context, m mutant, flags []string, env ...string) result {
	dir := packageDir(m)
	program := filepath.Join(t.dir, ".tests", strings.ReplaceAll(dir, "/", "_")+".test")
	build := t.builds.do(dir, func() result { return goTest(ctx, t.dir, "-c", "-o", program, "./"+dir) })
	if !build.passed || build.empty() {
		return build
	}
	return execute(ctx, filepath.Join(t.dir, dir), env, program, append([]string{"-test.failfast", "-test.timeout=2m"}, flags...)...)
}

// testFlags converts the arguments of `go test` to those of a compiled test.
func testFlags(args []string) []string {
	var flags []string
	for _, arg := range args {
		option, isOption := strings.CutPrefix(arg, "-")
		name, _, _ := strings.Cut(option, "=")
		switch {
		case arg == ".", strings.HasPrefix(arg, "./"): // the package
		case isOption && slices.Contains([]string{"run", "short", "count", "timeout"}, name):
			flags = append(flags, "-test."+option)
		default:
			flags = append(flags, arg)
		}
	}
	return flags
}

func goTest(ctx context.Context, dir string, args ...string) result {
	return execute(ctx, dir, nil, "go", append([]string{"test", "-tags=system", "-trimpath", "-ldflags=-s -w", "-vet=off"}, args...)...)
}

func execute(ctx context.Context, dir string, env []string, program string, args ...string) result {
	command := exec.CommandContext(ctx, program, args...)
	command.Dir = dir
	command.Env = append(os.Environ(), "ROWLOCK_TEST_LONG=1") // a mutant's -short overrides it
	command.Env = append(command.Env, env...)
	out, err := command.CombinedOutput()
	r := result{passed: err == nil, output: strings.TrimSpace(string(out))}
	if state := command.ProcessState; state != nil {
		r.cpu = state.UserTime() + state.SystemTime()
	}
	return r
}

// memo computes each key's result once, also for concurrent callers.
type memo struct{ results sync.Map }

func (m *memo) do(key string, compute func() result) result {
	once, _ := m.results.LoadOrStore(key, sync.OnceValue(compute))
	return once.(func() result)()
}
