package doctor

import "github.com/rowlock/rowlock/internal/render"

// pausedSchedules counts the paused schedules. A pause is deliberate, so it is not a warning, but
// nothing else shows a forgotten one.
func (d *Doctor) pausedSchedules(n int) {
	if n > 0 {
		d.good("schedule", "all", "%s paused: rowlock schedule list --paused", render.Count(n, "schedule"))
	}
}
