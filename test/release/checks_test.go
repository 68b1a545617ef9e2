//go:build system

package release

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// entryPoints are the scripts that together run every check.
var entryPoints = []string{".ci/run", ".ci/release-check"}

var (
	// checkName matches the targets of the Makefile that are checks.
	checkName = regexp.MustCompile(`(^|-)(test|lint)(-all|-full|-privileged)?$|^(demo|verify|reproducible|mutation|fuzz|prove|sim)$`)
	rule      = regexp.MustCompile(`(?m)^([a-z][a-z0-9-]*):([^#\n]*).*\n((?:\t.*\n)*)`)
	makeStep  = regexp.MustCompile(`(?m)^[^#\n]*\bstep (?:\S+ )?make (.*)`)
	comment   = regexp.MustCompile(`(?m)(^|\s)#.*`)
	script    = regexp.MustCompile(`\.ci/[a-z-]+`)

	testFunction = regexp.MustCompile(`(?m)^func (Test\w+)\(`)
)

type target struct {
	prerequisites []string
	recipe        string
}

type makefile map[string]target

func parseMakefile(text string) makefile {
	targets := makefile{}
	for _, match := range rule.FindAllStringSubmatch(text, -1) {
		targets[match[1]] = target{strings.Fields(match[2]), match[3]}
	}
	return targets
}

// reached returns the targets that the steps of the scripts make, directly or as prerequisites.
func (m makefile) reached(scripts string) makefile {
	var pending []string
	for _, match := range makeStep.FindAllStringSubmatch(comment.ReplaceAllString(scripts, ""), -1) {
		pending = append(pending, strings.Fields(match[1])...)
	}
	reached := makefile{}
	for i := 0; i < len(pending); i++ {
		if found, ok := m[pending[i]]; ok {
			reached[pending[i]] = found
			pending = append(pending, found.prerequisites...)
		}
	}
	return reached
}

// unrun returns the checks that the scripts do not run. A target without a recipe runs if all its prerequisites do.
func (m makefile) unrun(scripts string) []string {
	reached := m.reached(scripts)
	var missing func(name string) bool
	missing = func(name string) bool {
		_, ok := reached[name]
		return !ok && (m[name].recipe != "" || slices.ContainsFunc(m[name].prerequisites, missing))
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m)), func(name string) bool { return !checkName.MatchString(name) || !missing(name) })
}

func readEntryPoints(t *testing.T) (scripts string) {
	t.Helper()
	for _, name := range entryPoints {
		scripts += read(t, name)
	}
	return scripts
}

func TestEveryCheckRuns(t *testing.T) {
	for _, name := range parseMakefile(read(t, "Makefile")).unrun(readEntryPoints(t)) {
		t.Errorf("make %s is a step of neither %s", name, strings.Join(entryPoints, " nor "))
	}
}

// calledScripts returns the given scripts and the files in .ci that they use, directly or through the Makefile.
func calledScripts(t *testing.T, scripts ...string) []string {
	t.Helper()
	var callers []string
	for _, name := range scripts {
		callers = append(callers, read(t, name))
	}
	for _, reached := range parseMakefile(read(t, "Makefile")).reached(strings.Join(callers, "")) {
		callers = append(callers, reached.recipe)
	}
	called := slices.Clone(scripts)
	for i := 0; i < len(callers); i++ {
		for _, name := range script.FindAllString(comment.ReplaceAllString(callers[i], ""), -1) {
			if !slices.Contains(called, name) {
				called = append(called, name)
				callers = append(callers, read(t, name))
			}
		}
	}
	return called
}

// TestEveryScriptRuns finds a check in .ci that has lost its caller.
func TestEveryScriptRuns(t *testing.T) {
	called := append(calledScripts(t, entryPoints...), ".ci/check") // it runs a part of .ci/run
	for _, name := range trackedFiles(t, ".ci") {
		if strings.HasPrefix(read(t, name), "#!") && !slices.Contains(called, name) {
			t.Errorf("no step of %s runs %s", strings.Join(entryPoints, " or "), name)
		}
	}
}

func TestEveryModuleIsLinted(t *testing.T) {
	var recipes string
	for _, reached := range parseMakefile(read(t, "Makefile")).reached(readEntryPoints(t)) {
		recipes += reached.recipe
	}
	// test/k8s/unittest has no code: it only pins a tool.
	for _, file := range trackedFiles(t, "*/go.mod", ":!*/testdata/*", ":!test/k8s/unittest") {
		if command := "cd " + path.Dir(file) + " && $(LINT)"; !strings.Contains(recipes, command) {
			t.Errorf("no step runs %q", command)
		}
	}
}

func TestWorkflowRunsEveryPart(t *testing.T) {
	var parts []string
	for _, match := range regexp.MustCompile(`(?m)^part_(\w+)\(`).FindAllStringSubmatch(read(t, ".ci/release-check"), -1) {
		parts = append(parts, match[1])
	}
	if want := "part: [" + strings.Join(parts, ", ") + "]"; !strings.Contains(read(t, ".github/workflows/ci.yaml"), want) {
		t.Errorf("the weekly job's matrix lacks the line %q", want)
	}
}

// TestSlowTestsHaveUniqueNames checks the list of slow tests. `make go-test` skips their names in every package, and `make slow-test` runs
// them only in the listed packages, so neither would run a test of the same name in another package.
func TestSlowTestsHaveUniqueNames(t *testing.T) {
	packages := map[string][]string{}
	for _, file := range trackedFiles(t, "*_test.go", ":!*/testdata/*") {
		for _, match := range testFunction.FindAllStringSubmatch(read(t, file), -1) {
			packages[match[1]] = append(packages[match[1]], "./"+path.Dir(file))
		}
	}
	for line := range strings.Lines(comment.ReplaceAllString(read(t, ".ci/slow-tests"), "")) {
		switch fields := strings.Fields(line); {
		case len(fields) == 0:
		case len(fields) < 3:
			t.Errorf("got line %q, want a package, a test and a reason", line)
		case !slices.Equal(packages[fields[1]], fields[:1]):
			t.Errorf("%s is defined in %v, want only in %s", fields[1], packages[fields[1]], fields[0])
		}
	}
}

func TestUnrun(t *testing.T) {
	targets := parseMakefile("build:\n\tx\nlint:\n\tx\na-test: lint ## not b-test\n\tx\nb-test: build\n\tx\nboth-test: a-test b-test\n")
	for scripts, want := range map[string]string{
		"step make both-test": "",
		"step make a-test\nalongside step .ci/unprivileged make b-test": "",
		"step make a-test # b-test\n# step make b-test":                 "b-test both-test",
		"step make b-test\necho make a-test":                            "a-test both-test lint",
	} {
		if got := strings.Join(targets.unrun(scripts), " "); got != want {
			t.Errorf("%q: got %q, want %q", scripts, got, want)
		}
	}
}
