package calendar

import (
	"time"

	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/cron"
)

// A stored tick is outdated if this member's time zone data does not produce it, because an earlier
// leader had other data. Its counterpart is the nearest tick that this member's data does produce.
// The leader moves an outdated tick to its counterpart, but never back into the past: if that time
// has passed, the tick fires once at its stored time.
//
// A new leader examines all schedules with RetimeStep. Scheduler.Commands examines each due tick
// too, so no tick has to wait for the others to be examined.
//
// Ticks that are at most twice the shift apart cannot be told from their neighbors, so one of them
// can still be added or lost.

// maxShift is the largest distance between a tick and its counterpart.
const maxShift = task.Duration(3 * time.Hour / time.Microsecond)

// RetimeStep examines the next few schedules whose names sort after the given name. It returns the
// moves of their outdated ticks, and the last name that it examined, or "" if there was none.
func RetimeStep(
	read func(fn func(state task.View)), now task.Time, after string,
) (moves []task.TickMove, last string) {
	var schedules []task.DueSchedule
	read(func(state task.View) { schedules = state.NextTicks(after, fireBatch) })

	for i := range schedules {
		schedule := &schedules[i]
		last = schedule.Name
		if !mayBeOutdated(schedule) {
			continue
		}
		parsed, err := cron.Stored(&schedule.Spec)
		if err != nil {
			continue // the Scheduler reports it
		}
		if move, ok := newCalendar(parsed, schedule).move(schedule, now); ok {
			moves = append(moves, move)
		}
	}
	return moves, last
}

// mayBeOutdated reports whether a schedule has a next tick that depends on time zone data.
func mayBeOutdated(schedule *task.DueSchedule) bool {
	zone := schedule.Spec.TimeZone
	return schedule.Nominal != 0 && zone != "" && zone != "UTC"
}

// newCalendar returns the calendar of a schedule, with the counterpart of its stored tick.
func newCalendar(parsed *cron.Schedule, schedule *task.DueSchedule) calendar {
	c := calendar{Schedule: parsed, name: schedule.Name}
	if mayBeOutdated(schedule) {
		c.counterpart = c.findCounterpart(schedule.Nominal)
	}
	return c
}

// findCounterpart returns the counterpart of a stored tick, or no tick if it is not outdated or has
// none. Of two ticks at the same distance it chooses the later, which cannot repeat a run.
func (c calendar) findCounterpart(stored task.Time) (nearest nominalTick) {
	later := c.after(stored - 1)
	if later.nominal == stored {
		return nominalTick{}
	}

	reach := maxShift // how far back a tick may be
	if later.nominal != 0 && later.nominal-stored <= maxShift {
		nearest = later
		reach = later.nominal - stored - 1
	}

	earlier := c.after(stored - reach - 1)
	for earlier.nominal != 0 && earlier.nominal < stored {
		nearest = earlier
		earlier = c.after(earlier.nominal)
	}
	return nearest
}

// move returns the move of a schedule's stored tick to its counterpart, if it should move.
func (c calendar) move(schedule *task.DueSchedule, now task.Time) (task.TickMove, bool) {
	to := c.counterpart
	if to.nominal <= min(schedule.Nominal, now) { // also if there is no counterpart
		return task.TickMove{}, false
	}

	// An overdue tick that a quota has postponed stays postponed; see Scheduler.catchUp.
	postponed := schedule.Due > schedule.Nominal+schedule.Spec.Jitter
	if postponed && to.nominal <= now {
		to.due = max(to.due, schedule.Due)
	}

	return task.TickMove{
		Schedule: schedule.Name,
		Revision: schedule.Revision,
		From:     schedule.Nominal,
		Next:     to.nominal,
		Due:      to.due,
	}, true
}
