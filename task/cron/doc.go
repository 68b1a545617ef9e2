// Package cron parses cron expressions and computes their next times. Only code that proposes
// commands may use it, never package task: time zone data can differ between members, so computed
// times are carried in commands.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// An expression has five fields (minute, hour, day of month, month, day of week) and an optional
// leading seconds field. Fields accept *, numbers, month and day names, ranges, lists and steps. If
// both day fields are restricted, a day matches when either does. The shorthands are @hourly,
// @daily, @weekly, @monthly, @yearly, and @every with a duration in whole seconds. @every fires at
// multiples of its duration since the schedule's start, or since the Unix epoch if there is none.
//
// Prepare reads new input: it translates the dialects of other schedulers, refuses ambiguous
// expressions and returns warnings. Stored reads an expression in the dialect with which it was
// stored, so its meaning never changes.
//
// # Daylight saving time
//
// Expressions use the wall clock of the schedule's time zone. A local time that is skipped when the
// clock moves forward fires at the transition; several skipped times fire there once. A local time
// that occurs twice fires the first time. Expressions with * as the hour follow elapsed time
// instead: skipped times do not fire, and repeated times fire twice, so "*/15 * * * *" fires every
// 15 minutes all year.
//
// Time zones come from package zoneinfo.
package cron
