//go:build system

package release

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// recordingGo stands in for the go command. It builds and runs nothing, and records the directory and arguments of each `go test`.
// Calls can be concurrent, so each has its own file.
const recordingGo = `#!/usr/bin/env bash
case $1 in
  test) printf '%s\n' "$PWD" "${@:2}" >"$(mktemp "$RECORDS/XXXXXX")" ;;
  run) cat >/dev/null ;;
  env | list) [[ " $* " = *" -export "* ]] || exec "$REAL_GO" "$@" ;;
esac
`

var (
	// testCommand matches the commands of the Makefile that can start Go tests.
	testCommand = regexp.MustCompile(`\bgo test |\.ci/test -race\S* -short`)
	// runnable matches the functions that `go test` selects by name.
	runnable = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Example)\w*)\((?:\w+ \*testing\.[TF])?\)`)
)

// TestEveryGoTestRunsOnce checks that .ci/run and `make slow-test` together select each test of the main module exactly once. Tests that
// need other build tags belong to other parts of `make release-check`.
func TestEveryGoTestRunsOnce(t *testing.T) {
	steps := []string{"slow-test"}
	for _, match := range makeStep.FindAllStringSubmatch(comment.ReplaceAllString(read(t, ".ci/run"), ""), -1) {
		steps = append(steps, match[1])
	}
	selectedBy := map[string][]string{}
	for _, name := range listTests(t, root, "system,sdks", "./...") {
		selectedBy[name] = nil
	}
	for _, step := range steps {
		for _, call := range recordGoTest(t, step) {
			for _, name := range selectedTests(t, call[0], call[1:]) {
				selectedBy[name] = append(selectedBy[name], "make "+step)
			}
		}
	}
	for name, steps := range selectedBy {
		if len(steps) != 1 {
			t.Errorf("%s is selected by %q, want exactly one step", name, steps)
		}
	}
	if len(selectedBy) < 1000 {
		t.Errorf("found only %d tests", len(selectedBy))
	}
}

// TestNoOtherScriptRunsGoTests checks that TestEveryGoTestRunsOnce sees every `go test` of .ci/run.
func TestNoOtherScriptRunsGoTests(t *testing.T) {
	for _, name := range calledScripts(t, ".ci/run") {
		if name != ".ci/test" && testCommand.MatchString(comment.ReplaceAllString(read(t, name), "")) {
			t.Errorf("%s runs Go tests; run them from the Makefile", name)
		}
	}
}

// recordGoTest returns the directory and the arguments of each `go test` that make would run.
func recordGoTest(t *testing.T, makeArguments string) (calls [][]string) {
	t.Helper()
	realGo, err := exec.LookPath("go")
	if err != nil {
		t.Fatal(err)
	}
	tools, records := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(tools, "go"), []byte(recordingGo), 0o700); err != nil {
		t.Fatal(err)
	}

	recipes := shell(t, "make --dry-run "+makeArguments)
	for command := range strings.Lines(strings.ReplaceAll(recipes, "\\\n", "")) {
		if testCommand.MatchString(command) {
			shell(t, command, "PATH="+tools+":"+os.Getenv("PATH"), "REAL_GO="+realGo, "RECORDS="+records)
		}
	}

	entries, err := os.ReadDir(records)
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		record, err := os.ReadFile(filepath.Join(records, entry.Name()))
		if err != nil {
			t.Fatal(err)
		}
		calls = append(calls, strings.Split(strings.TrimSuffix(string(record), "\n"), "\n"))
	}
	return calls
}

// shell runs a command in the root, without the variables with which a surrounding make selects tests.
func shell(t *testing.T, text string, variables ...string) string {
	t.Helper()
	var stderr strings.Builder
	command := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", "unset MAKEFLAGS MAKELEVEL PACKAGES SKIP SKIP_IN_TASK RUN_IN_STORE; "+text)
	command.Dir = root
	command.Env = append(os.Environ(), variables...)
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", text, err, &stderr)
	}
	return string(out)
}

// selectedTests returns the tests that `go test` runs in dir with the given arguments.
func selectedTests(t *testing.T, dir string, args []string) []string {
	t.Helper()
	flags := flag.NewFlagSet("go test", flag.ContinueOnError)
	tags := flags.String("tags", "", "")
	run := flags.String("run", "", "")
	skip := flags.String("skip", "^$", "")
	for _, name := range []string{"count", "cpu", "exec", "ldflags", "p", "parallel", "shuffle", "timeout", "vet"} {
		flags.String(name, "", "")
	}
	for _, name := range []string{"json", "race", "short"} {
		flags.Bool(name, false, "")
	}
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	packages := flags.Args()
	if own := slices.IndexFunc(packages, func(arg string) bool { return strings.HasPrefix(arg, "-") }); own >= 0 {
		packages = packages[:own] // the rest are the test's own flags
	}

	included, excluded := regexp.MustCompile(*run), regexp.MustCompile(*skip)
	return slices.DeleteFunc(listTests(t, dir, *tags, packages...), func(name string) bool {
		_, function, _ := strings.Cut(name, " ")
		return !included.MatchString(function) || excluded.MatchString(function)
	})
}

// listTests returns the tests of some packages, each as its import path, a space and its name.
func listTests(t *testing.T, dir, tags string, packages ...string) (names []string) {
	t.Helper()
	const format = `{{range .TestGoFiles}}{{$.ImportPath}} {{$.Dir}}/{{.}}{{"\n"}}{{end}}` +
		`{{range .XTestGoFiles}}{{$.ImportPath}} {{$.Dir}}/{{.}}{{"\n"}}{{end}}`
	list := exec.CommandContext(t.Context(), "go", append([]string{"list", "-find", "-tags", tags, "-f", format}, packages...)...)
	list.Dir = dir
	out, err := list.Output()
	if err != nil {
		t.Fatalf("%s: %v", list, err)
	}
	for line := range strings.Lines(string(out)) {
		importPath, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range runnable.FindAllSubmatch(source, -1) {
			names = append(names, importPath+" "+string(match[1]))
		}
	}
	return names
}
