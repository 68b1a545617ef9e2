// Package clock derives the time from the voters' clocks, provides the timestamps that a leader
// puts in log entries, and proposes timers when they are due. It is the only source of wall-clock
// time for the state machine.
//
// This package is not for applications; see docs/reference/go-packages.md.
package clock
