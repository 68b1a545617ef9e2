package journal

import (
	"cmp"
	"slices"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxMissed is the number of missed steps that the servers keep.
const maxMissed = 10

// Missed returns the names of the first recorded steps that the handler did not reach, if the
// attempt has suspended or completed.
func (j *Journal) Missed() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.missed
}

// reportMissed finds the missed steps, and warns of them. A deploy may have renamed them, which
// repeats their work.
func (j *Journal) reportMissed() {
	var missed []*slot
	j.mu.Lock()
	for i := range j.loaded {
		if s := &j.loaded[i]; s.kind == pb.JournalEntry_step && !s.reached && !s.isMarker() && !j.skips(s) && !j.Delegated.Load() {
			missed = append(missed, s)
		}
	}
	slices.SortStableFunc(missed, func(a, b *slot) int { return cmp.Compare(a.entry().GetPosition(), b.entry().GetPosition()) })
	var names []string
	for _, s := range missed[:min(len(missed), maxMissed)] {
		names = append(names, s.name)
	}
	j.missed = names
	j.mu.Unlock()
	if len(names) > 0 && j.attempt.Warner != nil {
		j.attempt.Warner.WarnOfMissedSteps(names, len(missed))
	}
}

// reportUnused is reportMissed for a handler that has completed without using its journal.
func (j *Journal) reportUnused() {
	if page := j.attempt.Task.GetJournal(); j.Delegated.Load() || (len(page.GetEntries()) == 0 && !page.GetMore()) {
		return
	}
	j.keepOutcome(func() { j.loadOnce.Do(j.load) })
	j.reportMissed()
}
