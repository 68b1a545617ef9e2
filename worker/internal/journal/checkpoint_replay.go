package journal

import (
	"bytes"
	"slices"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// A replay repeats the saves of earlier attempts. Writing them would take the checkpoint back and count as progress, so they stay in memory
// until the replay has caught up with the stored value. All SDKs use this rule; docs/adr/0024 gives its reasons.

// replayedSaves is what an attempt has saved in a stored checkpoint without writing it.
type replayedSaves struct {
	slot *slot // of the checkpoint
	next *slot // the entry that followed the stored save, or nil

	held      []byte // the latest value
	changes   uint64 // the saves that differed from the one before
	sawStored bool   // one of them was the stored value
}

// entryAfter returns the first loaded entry that the handler reached after the entry with a number was written, or nil. Checkpoints and
// patch markers do not count, because a handler often reaches them long before the place where it wrote them.
func (j *Journal) entryAfter(number uint32) (first *slot) {
	for i := range j.loaded {
		s := &j.loaded[i]
		position := s.entry().GetPosition()
		if position > number && s.kind != pb.JournalEntry_checkpoint && !s.isMarker() && (first == nil || position < first.entry().GetPosition()) {
			first = s
		}
	}
	return first
}

// caughtUp reports whether the replay has passed the stored save. There are three signs of that. A deploy can remove or fake any one of
// them, so two decide. A checkpoint with one revision has no earlier value to return to. The caller holds mu.
func (j *Journal) caughtUp(r *replayedSaves) bool {
	revision := r.slot.entry().GetRevision()
	counted := r.changes >= revision || j.horizon > 0 // a handler that resumes from a cursor skips saves
	passed := r.next == nil || r.next.reached || j.skips(r.next)
	return revision <= 1 || r.sawStored && (counted || passed) || counted && passed
}

// skips reports whether an entry precedes a checkpoint from which the handler has resumed. The caller holds mu.
func (j *Journal) skips(s *slot) bool { return s.entry().GetPosition() < j.horizon }

// NoteRead is called when the handler reads the value. If that is the stored one, the handler continues from there instead of repeating
// its saves.
func (c *Checkpoint) NoteRead() {
	c.saving.Lock()
	defer c.saving.Unlock()
	if r, j := c.replay, c.journal; r != nil && r.changes == 0 {
		j.mu.Lock()
		defer j.mu.Unlock()
		c.replay, j.horizon = nil, max(j.horizon, r.slot.entry().GetNumber())
	}
}

// hold keeps a save in memory if it may repeat an earlier one, and reports whether it did. stopping means that no later write may come.
// The caller holds saving.
func (c *Checkpoint) hold(value []byte, stopping bool) bool {
	r, j := c.replay, c.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	if r == nil || j.slots[c.key] != r.slot {
		return false
	}
	if r.changes == 0 {
		j.held = append(j.held, c)
	}
	if r.changes == 0 || !bytes.Equal(value, r.held) {
		r.changes++
	}
	r.held, r.sawStored = value, r.sawStored || bytes.Equal(value, c.value)
	isNew := r.changes > r.slot.entry().GetRevision() || j.working || stopping
	return !isNew || !j.caughtUp(r)
}

// saveHeld writes the held values of the checkpoints with which the replay has caught up. If the handler has completed, it writes all.
func (j *Journal) saveHeld(completed bool) error {
	j.mu.Lock()
	held := slices.Clone(j.held)
	j.working = true
	j.mu.Unlock()
	for _, c := range held {
		if err := c.saveHeld(completed); err != nil {
			return err
		}
	}
	return nil
}

func (c *Checkpoint) saveHeld(completed bool) error {
	c.saving.Lock()
	defer c.saving.Unlock()
	r, j := c.replay, c.journal
	j.mu.Lock()
	holds := r != nil && j.slots[c.key] == r.slot // another checkpoint may have forgotten this one
	behind := holds && !completed && !j.caughtUp(r)
	if !behind {
		c.replay, j.held = nil, slices.DeleteFunc(j.held, func(other *Checkpoint) bool { return other == c })
	}
	j.mu.Unlock()
	if behind || !holds || bytes.Equal(r.held, c.value) {
		return nil
	}
	return c.write(r.held, nil)
}
