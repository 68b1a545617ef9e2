package main

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// sample is a module with one package for each way in which tests can depend on a file.
var sample = map[string]string{
	"go.mod":                         "module sample\n",
	"cmd/rowlock/main.go":            `package main; import _ "sample/middle"`,
	"internal/test/process/build.go": "package process",
	"leaf/leaf.go":                   "package leaf",
	"leaf/leaf_test.go":              "package leaf",
	"leaf/inner/inner_test.go":       "package inner",
	"middle/middle.go":               `package middle; import _ "sample/leaf"`,
	"top/top.go":                     `package top; import (_ "sample/middle"; _ "sample/pages"; _ "sample/top/gone")`,
	"top/top_test.go":                "package top",
	"pages/pages.go":                 "package pages\nimport \"embed\"\n//go:embed all:static\nvar files embed.FS",
	"pages/static/index.html":        "",
	"support/support.go":             "package support",
	"inside/inside.go":               "package inside",
	"inside/inside_test.go":          `package inside; import _ "sample/support"`,
	"above/above_test.go":            `package above; import _ "sample/inside"`,
	"external/external_test.go":      `package external_test; import _ "sample/support"`,
	"system/system_test.go":          "//go:build system\n\npackage system\nimport _ \"sample/internal/test/process\"",
	"reader/reader_test.go":          `package reader; var a, b = "../docs/limits.md", filepath.Join("..", "docs", "guides", name)`,
	"builder/builder_test.go":        `package builder; var program = "./examples/go/" + name`,
	"examples/go/hello/main.go":      "package main",
	"broken/broken_test.go":          `package broken; var page = "../deploy/README.md"; func (`,
}

func writeFiles(t *testing.T, root string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func load(t *testing.T, root string) module {
	t.Helper()
	packages, err := loadModule(root)
	if err != nil {
		t.Fatal(err)
	}
	return packages
}

func loadSample(t *testing.T) module {
	t.Helper()
	root := t.TempDir()
	writeFiles(t, root, sample)
	return load(t, root)
}

func names(reasons map[string]string) string {
	return strings.Join(slices.Sorted(maps.Keys(reasons)), " ")
}

func TestSelectedPackages(t *testing.T) {
	packages := loadSample(t)
	for file, want := range map[string]string{
		"leaf/leaf.go":              "leaf system top",
		"leaf/leaf_test.go":         "leaf",
		"leaf/testdata/deep/a.txt":  "leaf",
		"leaf/inner/testdata/a.txt": "leaf/inner",
		"support/support.go":        "external inside", // above links inside, but not its tests
		"pages/static/deleted.html": "top",
		"pages/README.md":           "",
		"top/gone/gone.go":          "top",
		"docs/limits.md":            "reader",
		"docs/guides/retries.md":    "reader",
		"docs/limits.md.orig":       "",
		"examples/go/hello/main.go": "builder",
		"deploy/README.md":          "broken",
	} {
		if got := names(newPlan(packages, []string{file}).packages); got != want {
			t.Errorf("%s: got the packages %q, want %q", file, got, want)
		}
	}
}

func TestSelectedChecks(t *testing.T) {
	packages := loadSample(t)
	for file, want := range map[string]string{
		"leaf/leaf.go":         "behavior-test celery-test demo fan-out-test lint outbox-test python-test step-rules-test typescript-test verify",
		"leaf/leaf_test.go":    "lint verify",
		"web/src/app.tsx":      "verify web-lint web-unit-test",
		"sdk/celery/README.md": "celery-test sdk-lint",
		"CONTRIBUTING.md":      "",
	} {
		if got := names(newPlan(packages, []string{file}).checks); got != want {
			t.Errorf("%s: got the checks %q, want %q", file, got, want)
		}
	}
}

func TestUnknownFileSelectsEverything(t *testing.T) {
	packages := loadSample(t)
	for _, file := range []string{"Makefile", "go.mod", "go.sum", ".ci/test", "new/notes.md", "removed/removed.go"} {
		got := newPlan(packages, []string{"CONTRIBUTING.md", file})
		if len(got.checks) != len(checks) || len(got.packages) != got.testable {
			t.Errorf("%s: got only the checks %q and the packages %q", file, names(got.checks), names(got.packages))
		}
	}
}

func TestSelectionInThisRepository(t *testing.T) {
	packages := load(t, "../../..")
	for _, c := range []struct{ file, selected, omitted string }{
		{"task/cron/cron.go", "test/e2e", "cert"},
		{"task/hold_test.go", "task", "test/e2e"},
		{"cmd/rowlock/main.go", "examples/manual/steps", "task"},
		{"web/dist/index.html", "test/compat", "raftfsm"},
		{"sdk/conformance/prefetch.json", "worker", "store"},
		{"docs/guides/filters.md", "task/filter", "test/sim"},
		{"CHANGELOG.md", "test/release", "test/e2e"},
	} {
		got := newPlan(packages, []string{c.file}).packages
		if got[c.selected] == "" || got[c.omitted] != "" {
			t.Errorf("%s: got the packages %q, want %s and not %s", c.file, names(got), c.selected, c.omitted)
		}
	}
	for _, dir := range append([]string{server}, serverBuilders...) {
		if _, ok := packages[dir]; !ok {
			t.Errorf("the package %s does not exist", dir)
		}
	}
}

func TestTableNamesExistingFiles(t *testing.T) {
	patterns := slices.Clone(goTestsOnly)
	for _, c := range checks {
		patterns = slices.Concat(patterns, c.files, c.programs, c.tests)
	}
	for _, pattern := range patterns {
		if found, err := filepath.Glob(filepath.Join("../../..", pattern)); len(found) == 0 {
			t.Errorf("nothing matches %s (error: %v)", pattern, err)
		}
	}
}

func TestTableHasEveryCheckOfCI(t *testing.T) {
	script, err := os.ReadFile("../../../.ci/run")
	if err != nil {
		t.Fatal(err)
	}
	// These prepare the checks, or run the Go tests.
	others := []string{"-k", "setup-go", "setup-other", "compile-tests", "test", "go-test"}
	var want []string
	for _, step := range regexp.MustCompile(`\bstep (?:\S+ )?make ([a-z -]+)`).FindAllSubmatch(script, -1) {
		want = append(want, strings.Fields(string(step[1]))...)
	}
	want = slices.DeleteFunc(want, func(target string) bool { return slices.Contains(others, target) })
	slices.Sort(want)

	var got []string
	for _, c := range checks {
		got = append(got, c.target)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("the table has the checks %q, but .ci/run has %q", got, want)
	}
}
