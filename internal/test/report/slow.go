package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

const (
	// slowSeconds is the duration from which a test counts as slow.
	slowSeconds = 5
	// slowest is the maximum number of slow tests to list.
	slowest = 20
)

// timed is how long a test took.
type timed struct {
	name    testName
	seconds float64
}

// time records a slow test. It ignores subtests.
func (r *report) time(name testName, seconds float64) {
	if seconds >= slowSeconds && !strings.Contains(name.test, "/") {
		r.slow = append(r.slow, timed{name, seconds})
	}
}

// showSlowest lists the slowest tests.
func (r *report) showSlowest() {
	slices.SortStableFunc(r.slow, func(a, b timed) int { return cmp.Compare(b.seconds, a.seconds) })
	for _, t := range r.slow[:min(len(r.slow), slowest)] {
		fmt.Fprintf(r.out, "--- SLOW: %.1f s %s %s\n", t.seconds, t.name.pkg, t.name.test)
	}
}
