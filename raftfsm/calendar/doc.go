// Package calendar decides which schedule ticks the leader proposes: it finds due ticks, applies
// the misfire policy to late ones, and moves those that were computed from other time zone data.
// Package cron computes tick times, and the state machine applies the ticks.
//
// This package is not for applications; see docs/reference/go-packages.md.
package calendar
