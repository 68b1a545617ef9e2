//go:build system

package stepdeploy

import (
	"slices"
	"strings"
)

// points are where an order can stop. It is killed at all of them, except in its sleep and its wait.
var points = []string{
	"before reserve", "inside reserve", "after reserve", "before fraud-check", "inside fraud-check",
	"before charge", "inside charge", "after charge", "cooling-off", "before pack", "inside pack", "after pack", "pickup",
	"before ship", "inside ship", "after ship", "before notify", "inside notify", "after notify",
}

// model is an order as the guide describes it.
type model struct {
	steps   []string        // the recorded ones
	waits   []string        // likewise
	answers map[string]bool // of the patches
	calls   []string        // the steps that have had their effect
	missed  []string

	// The remaining fields describe the current run.
	stop    string
	stopped bool
	reached int // the steps, waits and patches that the run has found or recorded
}

// run runs a handler that has the changes, and reports whether it came to the point stop.
func (m *model) run(changes, stop string) bool {
	m.stop, m.stopped, m.reached, m.missed = stop, false, 0, slices.Clone(m.steps)
	patched := func(change, name string) bool { return strings.Contains(changes, change) && m.patched(name) }
	m.step("reserve", "reserve")
	if patched("add", "fraud-check") {
		m.step("fraud-check", "fraud-check")
	}
	switch {
	case patched("rename", "payment"):
		m.step("payment", "charge")
	case patched("retype", "receipt"):
		m.step("charge-v2", "charge")
	default:
		m.step("charge", "charge")
	}
	m.wait("cooling-off")
	if !patched("remove", "no-pack") {
		m.step("pack", "pack")
	}
	m.at("after pack")
	m.wait("pickup")
	m.step("ship", "ship")
	m.step("notify", "notify")
	return m.stopped
}

func (m *model) at(point string) (stopped bool) {
	m.stopped = m.stopped || point == m.stop
	return m.stopped
}

func (m *model) step(name, role string) {
	m.missed = slices.DeleteFunc(m.missed, func(recorded string) bool { return recorded == name })
	if !slices.Contains(m.steps, name) {
		if m.at("before " + role) {
			return
		}
		if m.calls = append(m.calls, name); m.at("inside " + role) {
			return
		}
		m.steps = append(m.steps, name)
	}
	m.reached++
	m.at("after " + role)
}

func (m *model) wait(name string) {
	if !m.stopped && !slices.Contains(m.waits, name) {
		m.waits = append(m.waits, name)
	}
	m.reached++
	m.at(name)
}

func (m *model) patched(name string) bool {
	if _, recorded := m.answers[name]; !recorded && !m.stopped {
		m.answers[name] = m.reached == len(m.steps)+len(m.waits)+len(m.answers)
	}
	m.reached++
	return m.answers[name]
}
