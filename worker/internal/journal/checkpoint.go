package journal

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Checkpoint is an entry that can be overwritten.
type Checkpoint struct {
	journal *Journal
	key     key
	saving  sync.Mutex     // orders the revisions, and guards what follows
	value   []byte         // the last written value, decoded
	replay  *replayedSaves // nil unless the handler may be repeating the saves of earlier attempts

	latest     []byte // the value of the latest save, even if it is held
	saveNumber uint64 // of that save; it counts the saves that differed from the one before
}

// OpenCheckpoint returns a checkpoint, its value, and whether it was ever saved.
func OpenCheckpoint(ctx context.Context, name string) (c *Checkpoint, value []byte, saved bool, err error) {
	s, err := enterLive(ctx, key{})
	if err != nil {
		return nil, nil, false, err
	}
	defer s.leave()
	j := s.journal
	c = &Checkpoint{journal: j, key: key{pb.JournalEntry_checkpoint, name}}
	slot, err := j.claim(c.key)
	if slot.entry() == nil {
		return c, nil, false, err
	}
	c.replay = &replayedSaves{slot: slot, next: j.entryAfter(slot.entry().GetNumber())}
	c.value, err = j.value(slot.entry())
	return c, c.value, true, err
}

// Save overwrites the checkpoint, and removes the entries whose names start with one of the
// prefixes. It also writes after ctx is done, so that a handler can save its progress at a
// shutdown, but then returns the context's error.
func (c *Checkpoint) Save(ctx context.Context, value []byte, prefixes []string) error {
	s, err := enter(ctx, key{})
	if err != nil {
		return err
	}
	j := s.journal
	defer s.leave()
	c.saving.Lock()
	first := c.saveNumber == 0
	if first || !bytes.Equal(value, c.latest) {
		c.saveNumber++
	}
	c.latest = value
	number := c.saveNumber
	held := len(prefixes) == 0 && c.hold(first, ctx.Err() != nil)
	if !held {
		c.replay = nil
	}
	c.saving.Unlock()
	if !held {
		err = c.writeNew(value, number, prefixes)
	}
	if err != nil || ctx.Err() == nil {
		return err
	}
	return j.interrupted(interruption(ctx))
}

// writeNew writes a value that does not repeat an earlier save.
func (c *Checkpoint) writeNew(value []byte, number uint64, prefixes []string) error {
	if err := c.journal.beforeRecord(true); err != nil {
		return err
	}
	c.saving.Lock()
	defer c.saving.Unlock()
	return c.write(value, number, prefixes)
}

// write writes a value with its save number. The caller holds saving.
func (c *Checkpoint) write(value []byte, number uint64, prefixes []string) error {
	j := c.journal
	w, err := j.valueWrite(c.key, value)
	if err != nil {
		return err
	}
	w.SaveNumber = number
	recorded, old := j.lookup(c.key).entry(), j.prepareForget(w, prefixes)
	// An unchanged value keeps its revision, so that the servers do not count it as progress. They
	// cannot compare encrypted values.
	changed := recorded == nil || !bytes.Equal(value, c.value)
	w.Revision = recorded.GetRevision()
	if changed {
		w.Revision++
	}
	result, err := j.write(w, old...)
	if err != nil {
		return err
	}
	if n := result.GetIteration(); n > 0 {
		j.mu.Lock()
		j.iterations[w.GetForgetPrefix()] = n
		j.mu.Unlock()
	}
	c.value = value
	if changed && len(old) > 0 {
		j.restarted.Store(true)
	}
	return nil
}

// Restarted reports whether a checkpoint has restarted the count of attempts, which makes this
// attempt the first.
func (j *Journal) Restarted() bool { return j.restarted.Load() }

// prepareForget returns the entries that a checkpoint's write forgets, and adds what follows from
// that to the write. It keeps signals that this attempt has not waited for.
func (j *Journal) prepareForget(w *pb.JournalWrite, prefixes []string) (old []*slot) {
	if len(prefixes) == 0 {
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for k, s := range j.slots {
		signal := k.kind == pb.JournalEntry_signal
		if s.entry() == nil || k == (key{w.GetKind(), w.GetName()}) || signal && !s.used ||
			!slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(k.name, prefix) }) {
			continue
		}
		old = append(old, s)
		if signal && !s.given && j.level6() { // its message returns to the mailbox
			w.Cancel = append(w.Cancel, s.entry().GetNumber())
		}
	}
	if j.level6() && len(old) > 0 {
		w.ForgetPrefix = commonPrefix(prefixes)
	}
	return old
}

// commonPrefix returns the prefix that starts a new iteration for all of several, because a write
// has only one.
func commonPrefix(prefixes []string) string {
	common := prefixes[0]
	for _, p := range prefixes {
		for !strings.HasPrefix(p, common) {
			common = common[:len(common)-1]
		}
	}
	return strings.ToValidUTF8(common, "")
}

// IdempotencyKey returns the key of a step, which is the same in all attempts and differs between
// the iterations of a loop.
func (j *Journal) IdempotencyKey(name string) string {
	j.loading.Do(j.load)
	j.mu.Lock()
	defer j.mu.Unlock()
	if s := j.slots[key{pb.JournalEntry_step, name}]; s != nil {
		name = cmp.Or(s.keyName, name)
	}
	iteration := j.iterationOf(name)
	prefix := cmp.Or(j.attempt.Task.GetKeyPrefix(), j.attempt.Task.GetId())
	if iteration == 0 {
		return prefix + "/" + name
	}
	return fmt.Sprintf("%s.%d/%s", prefix, iteration, name)
}

// iterationOf returns the current iteration of a step's name. The caller holds mu.
func (j *Journal) iterationOf(name string) (iteration uint32) {
	for prefix, n := range j.iterations {
		if strings.HasPrefix(name, prefix) {
			iteration = max(iteration, n)
		}
	}
	return iteration
}
