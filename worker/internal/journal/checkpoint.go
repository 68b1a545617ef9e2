package journal

import (
	"context"
	"strings"
	"sync"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Checkpoint is an entry that can be overwritten.
type Checkpoint struct {
	key    key
	saving sync.Mutex // orders the revisions
}

// OpenCheckpoint returns a checkpoint, its value, and whether it was ever saved.
func OpenCheckpoint(ctx context.Context, name string) (c *Checkpoint, value []byte, saved bool, err error) {
	s, err := enterLive(ctx, key{})
	if err != nil {
		return nil, nil, false, err
	}
	defer s.journal.leave()
	c = &Checkpoint{key: key{pb.JournalEntry_checkpoint, name}}
	e, err := s.journal.claim(c.key)
	if err != nil || e == nil {
		return c, nil, false, err
	}
	value, err = s.journal.value(e)
	return c, value, true, err
}

// Save overwrites the checkpoint, and removes the entries whose names start with one of the prefixes. It also writes after ctx is done, so
// that a handler can save its progress at a shutdown, but then returns the context's error.
func (c *Checkpoint) Save(ctx context.Context, value []byte, prefixes []string) error {
	s, err := enter(ctx, key{})
	if err != nil {
		return err
	}
	j := s.journal
	defer j.leave()
	w, err := j.valueWrite(c.key, value)
	if err != nil {
		return err
	}
	c.saving.Lock()
	defer c.saving.Unlock()
	j.mu.Lock()
	w.Revision = j.entries[c.key].GetRevision() + 1
	old := j.withPrefix(prefixes, c.key)
	j.mu.Unlock()
	if err := j.forget(w, old...); err != nil || ctx.Err() == nil {
		return err
	}
	return j.interrupted(interruption(ctx))
}

// withPrefix returns the entries to forget. It keeps signals that this attempt has not waited for. The caller holds mu.
func (j *Journal) withPrefix(prefixes []string, except key) (entries []*pb.JournalEntry) {
	if len(prefixes) == 0 {
		return nil
	}
	for k, e := range j.entries {
		if k == except || k.kind == pb.JournalEntry_signal && !j.used[k] {
			continue
		}
		for _, prefix := range prefixes {
			if strings.HasPrefix(k.name, prefix) {
				entries = append(entries, e)
				break
			}
		}
	}
	return entries
}
