// Package calendar decides which schedule ticks the leader proposes: it finds due ticks and applies
// the misfire policy to late ones. Package cron computes tick times, and the state machine applies
// the ticks.
//
// This package is not for applications; see docs/reference/go-packages.md.
package calendar
