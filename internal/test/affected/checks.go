package main

import (
	"path"
	"slices"
)

// check is a target of the Makefile that .ci/run makes, with its inputs as patterns for [matches].
type check struct {
	target   string
	argument string // a variable that .ci/run sets

	extensions []string // of the files that it reads anywhere
	files      []string // that it reads
	programs   []string // the Go packages that it builds or links
	tests      []string // the Go packages of which it runs tests that `make go-test` omits
}

// goSDK lists the packages that the programs of other suites import.
var goSDK = []string{"client", "worker"}

// checks lists all checks other than the main module's Go tests, the quickest first.
var checks = []check{
	{
		target: "web-lint",
		files:  []string{"web", "rpc/gateway/*.json"},
	},
	{
		target: "web-unit-test",
		files:  []string{"web", "rpc/gateway/*.json"},
	},
	{
		target: "sdk-lint",
		files:  []string{"sdk", "bench/celery", "bench/features", "deploy/packages", "docs/offline", "examples/agent", "examples/largevalues", "test/behavior"},
	},
	{
		target:     "verify",
		extensions: []string{".go", ".proto"},
		files:      []string{"buf*.yaml", "deploy/helm", "rpc/gateway", "web"},
	},
	{
		target:     "lint",
		extensions: []string{".go", ".proto"},
		files:      []string{".golangci.yaml", "buf.yaml", "CHANGELOG.md"},
	},
	{
		target:   "demo",
		programs: []string{server, "test/demo"},
	},
	{
		target:   "fan-out-test",
		files:    []string{"sdk/python", "sdk/typescript"},
		programs: []string{server},
		tests:    []string{"examples/go/billing"},
	},
	{
		target:   "outbox-test",
		files:    []string{"test/outbox", "docs/guides/outbox.md", "sdk/conformance", "*.go"},
		programs: append([]string{server, "internal/embedded", "internal/test/postgres", "internal/test/process"}, goSDK...),
		tests:    []string{"test/e2e"},
	},
	{
		target:   "behavior-test",
		files:    []string{"test/behavior", "sdk/python", "sdk/typescript"},
		programs: append([]string{server, "test/behavior"}, goSDK...),
	},
	{
		target:   "celery-test",
		files:    []string{"sdk/celery", "sdk/python"},
		programs: []string{server},
	},
	{
		target:   "step-rules-test",
		argument: "STEP_RULES_FLAGS=-seeds 3",
		files:    []string{"sdk/conformance", "sdk/python", "sdk/typescript"},
		programs: []string{server},
		tests:    []string{"test/steps/steprules"},
	},
	{
		target:   "typescript-test",
		files:    []string{"sdk/typescript", "sdk/conformance", "client/keyring/testdata", "docs"},
		programs: []string{server},
	},
	{
		target:   "python-test",
		files:    []string{"sdk/python", "sdk/typescript", "sdk/conformance", "client/keyring/testdata", "docs"},
		programs: append([]string{server}, goSDK...),
	},
}

// goTestsOnly matches the files outside Go packages that no check of the table reads. Go tests or `make release-check` cover them.
var goTestsOnly = []string{
	"*.md", "LICENSE", ".github", ".goreleaser.yaml", "bench", "deploy", "examples",
	"test/README.md", "test/k8s", "test/monitoring/rules", "test/systemd", "test/web",
}

// reads reports whether a file is a direct input of the check.
func (c check) reads(file string) bool {
	return slices.Contains(c.extensions, path.Ext(file)) || matchesAny(c.files, file)
}

// cause returns a changed file that can affect the check.
func (c check) cause(changed []string, rebuilt, retested causes) (string, bool) {
	if i := slices.IndexFunc(changed, c.reads); i >= 0 {
		return changed[i], true
	}
	if file, ok := rebuilt.find(c.programs); ok {
		return file, true
	}
	return retested.find(c.tests)
}

// isKnown reports whether the rules account for all readers of a file.
func (m module) isKnown(file string) bool {
	if _, ok := m.owner(file); ok {
		return true
	}
	listed := func(c check) bool { return matchesAny(c.files, file) }
	return matchesAny(goTestsOnly, file) || slices.ContainsFunc(checks, listed)
}
