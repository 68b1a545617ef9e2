// Package schedules implements rowlock.v1.ScheduleService, which manages schedules, starts their runs
// on request, and reports their history.
//
// A tick is one scheduled time of a schedule. The service computes a schedule's next tick and its time
// zone offset, and passes them to the state machine in the command. The leader proposes the later ticks
// (package raftfsm/calendar).
package schedules
