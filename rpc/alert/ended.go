package alert

import "time"

// A cause stays in its record until the receiver has accepted its resolution, which is ResolveDelay
// after its end at the earliest. The record says that it has ended, so that every member knows.

// markEnded sets Ended in the causes that this Look has not found to hold, and clears it in the others.
// It reports whether that changed the record.
func (k *Keeper) markEnded(record *Record, found []Cause, now time.Time) (changed bool) {
	for i := range record.Causes {
		cause := &record.Causes[i]
		observed := findCause(found, cause.ID)
		if observed == nil && k.isUnknown(cause, now) {
			continue
		}
		ended := observed == nil || observed.endedAt != 0
		changed = changed || ended != cause.Ended
		cause.Ended = ended
	}
	return changed
}

// State returns the causes that hold, and those that have ended but whose resolution the receiver has
// yet to accept.
func (r *Record) State() (holding, ended []Cause) {
	for _, cause := range r.Causes {
		switch {
		case cause.ID == test:
		case cause.Over || cause.Ended:
			ended = append(ended, cause)
		default:
			holding = append(holding, cause)
		}
	}
	return holding, ended
}
