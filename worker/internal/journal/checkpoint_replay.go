package journal

import (
	"bytes"
	"cmp"
	"slices"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// A replay repeats the saves of earlier attempts. Writing them would take the checkpoint back and
// count as progress, so they stay in memory until the replay has caught up with the stored value.
// All SDKs use this rule; docs/adr/0024 gives its reasons.

// replayedSaves follows the saves that an attempt has made in a stored checkpoint without writing
// them.
type replayedSaves struct {
	slot *slot // of the checkpoint
	next *slot // the entry that followed the stored save, or nil

	sawStored   bool // one of the saves had the stored value
	afterNewest bool // the latest save followed the journal's newest step or wait
}

// storedNumber returns the number of the stored save within the run that made it. Without one, the
// revision has to do, although it also counts the saves of earlier runs.
func (r *replayedSaves) storedNumber() uint64 {
	return cmp.Or(r.slot.entry().GetSaveNumber(), r.slot.entry().GetRevision())
}

// isWork reports whether a slot has a step or wait that the handler has created. Checkpoints and
// patch markers do not count, because a handler often reaches them long before the place where it
// wrote them.
func (s *slot) isWork() bool {
	return s.entry().GetPosition() != 0 && s.kind != pb.JournalEntry_checkpoint && s.kind != pb.JournalEntry_message && !s.isMarker()
}

// newestWork returns the step or wait that the handler created last, or nil.
func newestWork(loaded []slot) (newest *slot) {
	for i := range loaded {
		if s := &loaded[i]; s.isWork() && s.entry().GetPosition() > newest.entry().GetPosition() {
			newest = s
		}
	}
	return newest
}

// entryAfter returns the first loaded step or wait that the handler reached after the entry with a
// number was written, or nil.
func (j *Journal) entryAfter(number uint32) (first *slot) {
	for i := range j.loaded {
		s := &j.loaded[i]
		position := s.entry().GetPosition()
		if position > number && s.isWork() && (first == nil || position < first.entry().GetPosition()) {
			first = s
		}
	}
	return first
}

// caughtUp reports whether the replay has passed the stored save. There are three signs of that. A
// deploy can remove or fake any one of them, so two decide. No save precedes the first of a run, so
// a replay cannot repeat one. The caller holds saveMu and mu.
func (c *Checkpoint) caughtUp() bool {
	r := c.replay
	j := c.journal
	stored := r.storedNumber()
	counted := c.saveNumber >= stored || j.checkpointHorizon > 0 // a handler that resumes from a cursor skips saves
	passed := j.hasPassed(r.next)
	return stored <= 1 || (r.sawStored && (counted || passed)) || (counted && passed)
}

// isCurrent reports whether the latest save is the status of a handler that suspends now: the
// replay has passed the newest step or wait. A deploy may have added that entry before the stored
// save, so an earlier save also needs the entry that followed the stored one. The caller holds
// saveMu and mu.
func (c *Checkpoint) isCurrent() bool {
	r := c.replay
	j := c.journal
	return r.afterNewest || (j.hasPassed(j.newest) && j.hasPassed(r.next))
}

// hasPassed reports whether the handler has reached or skips an entry. s may be nil, which counts
// as passed. The caller holds mu.
func (j *Journal) hasPassed(s *slot) bool { return s == nil || s.reached || j.skips(s) }

// skips reports whether an entry precedes a checkpoint from which the handler has resumed. The
// caller holds mu.
func (j *Journal) skips(s *slot) bool { return s.entry().GetPosition() < j.checkpointHorizon }

// NoteRead is called when the handler reads the value. If that is the stored one, the handler
// continues from there instead of repeating its saves, and so do the save numbers.
func (c *Checkpoint) NoteRead() {
	c.saveMu.Lock()
	defer c.saveMu.Unlock()
	if r, j := c.replay, c.journal; r != nil && c.saveNumber == 0 {
		j.mu.Lock()
		defer j.mu.Unlock()
		c.latest = c.value
		c.saveNumber = r.storedNumber()
		c.replay = nil
		j.checkpointHorizon = max(j.checkpointHorizon, r.slot.entry().GetNumber())
	}
}

// hold keeps the latest save in memory if it may repeat an earlier one, and reports whether it did.
// first means that it is the attempt's first, and stopping that no later write may come. The caller
// holds saveMu.
func (c *Checkpoint) hold(first, stopping bool) bool {
	r := c.replay
	j := c.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	if r == nil || j.slots[c.key] != r.slot {
		return false
	}
	if first {
		j.heldCheckpoints = append(j.heldCheckpoints, c)
	}
	r.sawStored = r.sawStored || bytes.Equal(c.latest, c.value)
	r.afterNewest = j.hasPassed(j.newest)
	isNew := c.saveNumber > r.storedNumber() || j.startedNewWork || stopping
	return !isNew || !c.caughtUp()
}

// occasion is why held saves are written.
type occasion uint8

const (
	atNewWork    occasion = iota // those with which the replay has caught up
	atSuspension                 // also those that are current
	atCompletion                 // all
)

// saveHeld writes the held saves that are due.
func (j *Journal) saveHeld(at occasion) error {
	j.mu.Lock()
	held := slices.Clone(j.heldCheckpoints)
	j.startedNewWork = true
	j.mu.Unlock()
	for _, c := range held {
		if err := c.saveHeld(at); err != nil {
			return err
		}
	}
	return nil
}

func (c *Checkpoint) saveHeld(at occasion) error {
	c.saveMu.Lock()
	defer c.saveMu.Unlock()
	r := c.replay
	j := c.journal
	j.mu.Lock()
	holds := r != nil && j.slots[c.key] == r.slot // another checkpoint may have forgotten this one
	behind := holds && at != atCompletion && !c.caughtUp() && (at != atSuspension || !c.isCurrent())
	if !behind {
		c.replay = nil
		j.heldCheckpoints = slices.DeleteFunc(j.heldCheckpoints, func(other *Checkpoint) bool { return other == c })
	}
	j.mu.Unlock()
	if behind || !holds || bytes.Equal(c.latest, c.value) {
		return nil
	}
	return c.write(c.latest, c.saveNumber, nil)
}
