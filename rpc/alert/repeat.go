package alert

import (
	"cmp"
	"time"
)

const (
	// Alertmanager forgets an alert at its end time and when it restarts, so a firing alert is sent
	// again every refreshEvery. It reminds people by itself.
	refreshEvery = time.Minute
	// remindEvery is how often other receivers are told that a cause still holds.
	remindEvery = 4 * time.Hour
	// retriggerEvery is the least time between two events for one PagerDuty incident. With
	// maxCauses, that stays below PagerDuty's limit of 120 events per minute for an integration
	// key.
	retriggerEvery = 30 * time.Second
)

// repeat reports whether the receiver must be told again of a cause that it knows. For PagerDuty,
// it marks such causes as new: someone may have closed the incident, and only another trigger event
// opens it again.
func (r *Record) repeat(found []Cause, now time.Time) (due bool) {
	if r.Format == FormatAlertmanager {
		return len(r.Causes) > 0 && now.Sub(r.SentAt).Abs() >= refreshEvery
	}
	for i := range r.Causes {
		c := &r.Causes[i]
		f := findCause(found, c.ID)
		if f == nil || c.New || c.Over {
			continue
		}
		if c.Latest <= f.acknowledgedThrough && f.acknowledgedThrough < f.Latest && f.acknowledgedThrough != 0 { // acknowledged and failed again between two evaluations
			c.New = true
			due = true
			continue
		}
		quiet := now.Sub(cmp.Or(c.SentAt, r.SentAt)).Abs() // 0.5.0 did not record the time for each cause
		again := f.endedAt == 0 && quiet >= remindEvery
		if c.Condition == omitted { // announce reports new members, and a reminder gives the count
			c.New = again
		} else if r.Format == FormatPagerDuty {
			again = again || (f.Latest > c.Latest && quiet >= retriggerEvery)
			c.New = again
		}
		due = due || again
	}
	return due
}
