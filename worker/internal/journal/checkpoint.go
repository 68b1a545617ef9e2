package journal

import (
	"bytes"
	"context"
	"strings"
	"sync"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Checkpoint is an entry that can be overwritten.
type Checkpoint struct {
	key    key
	saving sync.Mutex // orders the revisions, and guards value
	value  []byte     // the last saved value, decoded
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
	c.value, err = s.journal.value(e)
	return c, c.value, true, err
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
	recorded, old := j.entries[c.key], j.withPrefix(prefixes, c.key)
	j.mu.Unlock()
	// An unchanged value keeps its revision, so that the servers do not count it as progress. They cannot compare encrypted values.
	changed := recorded == nil || !bytes.Equal(value, c.value)
	if w.Revision = recorded.GetRevision(); changed {
		w.Revision++
	}
	if err := j.forget(w, old...); err != nil {
		return err
	}
	if c.value = value; changed && len(old) > 0 {
		j.restarted.Store(true)
	}
	if ctx.Err() == nil {
		return nil
	}
	return j.interrupted(interruption(ctx))
}

// Restarted reports whether a checkpoint has restarted the count of attempts, which makes this attempt the first.
func (j *Journal) Restarted() bool { return j.restarted.Load() }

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
