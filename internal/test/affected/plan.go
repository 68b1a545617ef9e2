package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// plan holds the reason to run each selected check and the tests of each selected package.
type plan struct {
	checks   map[string]string // by target
	packages map[string]string // by directory
	testable int               // how many packages have tests
}

func newPlan(m module, changed []string) plan {
	p := plan{checks: map[string]string{}, packages: map[string]string{}}
	for _, found := range m {
		if found.hasTests {
			p.testable++
		}
	}
	for _, file := range changed {
		if !m.isKnown(file) {
			p.selectAll(m, file+" changed, which can affect any check")
			return p
		}
	}

	rebuilt := m.rebuilt(changed)
	retested := m.retested(changed, rebuilt)
	for dir, file := range retested {
		p.packages[dir] = file + " changed"
	}
	for _, c := range checks {
		if file, ok := c.cause(changed, rebuilt, retested); ok {
			p.checks[c.target] = file + " changed"
		}
	}
	return p
}

func (p plan) selectAll(m module, reason string) {
	for dir, found := range m {
		if found.hasTests {
			p.packages[dir] = reason
		}
	}
	for _, c := range checks {
		p.checks[c.target] = reason
	}
}

// explain writes what runs, grouped by reason, and what does not.
func (p plan) explain(out io.Writer) {
	targets := map[string][]string{}
	var omitted []string
	for _, c := range checks {
		if reason, ok := p.checks[c.target]; ok {
			targets[reason] = append(targets[reason], c.target)
		} else {
			omitted = append(omitted, c.target)
		}
	}
	packages := map[string][]string{}
	for _, dir := range slices.Sorted(maps.Keys(p.packages)) {
		reason := p.packages[dir]
		packages[reason] = append(packages[reason], dir)
	}

	reasons := slices.Concat(slices.Collect(maps.Keys(targets)), slices.Collect(maps.Keys(packages)))
	slices.Sort(reasons)
	for _, reason := range slices.Compact(reasons) {
		fmt.Fprintf(out, "Because %s:\n", reason)
		printList(out, "make", targets[reason])
		printList(out, "the Go tests of", packages[reason])
	}

	fmt.Fprintln(out, "Not run:")
	printList(out, "make", omitted)
	if others := p.testable - len(p.packages); others > 0 {
		fmt.Fprintf(out, "  the Go tests of the other %d packages\n", others)
	}
	fmt.Fprintln(out, "  make release-check, which includes the slow tests; CONTRIBUTING.md says which part covers which change")
}

func printList(out io.Writer, label string, names []string) {
	if len(names) > 0 {
		fmt.Fprintf(out, "  %s %s\n", label, strings.Join(names, " "))
	}
}

// printCommands writes a line of arguments for each run of make.
func (p plan) printCommands(out io.Writer) {
	for _, c := range checks {
		if _, ok := p.checks[c.target]; ok {
			fmt.Fprintln(out, strings.TrimSpace(c.target+"\t"+c.argument))
		}
	}
	var patterns []string
	for _, dir := range slices.Sorted(maps.Keys(p.packages)) {
		patterns = append(patterns, "./"+dir)
	}
	if len(patterns) > 0 {
		fmt.Fprintf(out, "go-test\tPACKAGES=%s\n", strings.Join(patterns, " "))
	}
}
