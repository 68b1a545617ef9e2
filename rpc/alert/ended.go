package alert

import (
	"slices"
	"time"
)

// A cause stays in its record until the receiver has been told of it, so a record whose webhook
// fails has causes that ended long ago. The leader remembers which ones. That is not stored, because
// each Look finds it again.

// noteEnded remembers the causes of a record that this Look has not found to hold.
func (k *Keeper) noteEnded(record *Record, found []Cause, now time.Time) {
	var ids []string
	for i := range record.Causes {
		cause := &record.Causes[i]
		observed := findCause(found, cause.ID)
		holds := observed != nil && observed.endedAt == 0
		if !holds && !k.isUnknown(cause, now) {
			ids = append(ids, cause.ID)
		}
	}
	k.ended.Store(record.Name, ids)
}

// forgetDeleted forgets the ended causes of the alerts that no longer exist.
func (k *Keeper) forgetDeleted(records []*Record) {
	for name := range k.ended.Range {
		if !slices.ContainsFunc(records, func(r *Record) bool { return r.Name == name }) {
			k.ended.Delete(name)
		}
	}
}

// Causes returns the causes for which an alert is firing, and those that have ended while its
// notifications cannot be delivered.
func (k *Keeper) Causes(record *Record) (firing, ended []Cause) {
	if record.Problem == "" {
		return record.Firing(), nil
	}

	known, _ := k.ended.Load(record.Name)
	ids, _ := known.([]string)
	for _, cause := range record.Causes {
		switch {
		case cause.ID == test:
		case cause.Over || slices.Contains(ids, cause.ID):
			ended = append(ended, cause)
		default:
			firing = append(firing, cause)
		}
	}
	return firing, ended
}
