package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/rowlock/rowlock/store"
)

// Checksum is the hash of a member's state immediately after a log entry.
type Checksum struct {
	Index uint64
	Hash  uint64
}

// checksumsKept is the number of hashes that a member keeps. They cover a few minutes, so that they
// can still be compared with those of a lagging member, and with a verdict, which arrives in a
// later entry.
const checksumsKept = 16

// checksums holds this member's most recent state hashes.
//
// Each hash is computed after an entry with a Checksum command and before the next entry, so
// members with the same state have the same hash at that index.
type checksums struct {
	dir     string // data directory, which is marked if the state has diverged
	metrics *metrics

	mu      sync.Mutex    // guards the fields below
	kept    []Checksum    // by ascending index
	agreed  Checksum      // latest verdict that matched one of the kept hashes
	changed chan struct{} // closed when agreed changes; created on demand by awaitAgreed
}

// Checksums returns the last hashes of this member's state, by ascending index, for the leader to
// compare.
func (n *Node) Checksums() []Checksum { return n.replica.checksums.list() }

func (c *checksums) add(x Checksum) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.kept) == checksumsKept {
		c.kept = append(c.kept[:0], c.kept[1:]...)
	}
	c.kept = append(c.kept, x)
}

func (c *checksums) list() []Checksum {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]Checksum(nil), c.kept...)
}

// clear discards the hashes after the state has been replaced, because verdicts on the old state do
// not apply to the new one.
func (c *checksums) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.kept = nil
	c.agreed = Checksum{}
}

// last returns the index of the newest hash, or 0 if there is none.
func (c *checksums) last() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := len(c.kept); n > 0 {
		return c.kept[n-1].Index
	}
	return 0
}

// check compares this member's hash with the majority's hash, if this member has a hash at
// agreed.Index. On a mismatch, it marks the data directory as diverged and returns ErrDiverged, and
// the caller must stop the node.
func (c *checksums) check(agreed Checksum) error {
	own, known := hashAt(c.list(), agreed.Index)
	if !known {
		return nil
	}
	if own == agreed.Hash {
		c.agree(agreed)
		return nil
	}
	c.metrics.mismatches.Inc()
	where := fmt.Sprintf("after entry %d its hash is %016x, the majority's %016x", agreed.Index, own, agreed.Hash)
	return errors.Join(fmt.Errorf("%w: %s", ErrDiverged, where), store.MarkDiverged(c.dir, where))
}

// hashAt returns the hash at index from list.
func hashAt(list []Checksum, index uint64) (hash uint64, ok bool) {
	for _, c := range list {
		if c.Index == index {
			return c.Hash, true
		}
	}
	return 0, false
}

// refuseDiverged returns an error if the data directory is marked as diverged from the cluster.
func refuseDiverged(dir string) error {
	where, marked, err := store.Divergence(dir)
	if !marked {
		return err
	}
	if strings.Contains(where, ": repeat 'rowlock ") { // an offline command was interrupted, and this may be the last copy of the data
		return fmt.Errorf("cannot serve from data directory %s: %s", dir, where)
	}
	return errors.Join(fmt.Errorf("%w: %s. Empty %s and restart: the server rejoins as a new member and copies the state from the others",
		ErrDiverged, where, dir), err)
}

// agree records a verdict that matches this member's state.
func (c *checksums) agree(x Checksum) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x.Index <= c.agreed.Index {
		return
	}
	c.agreed = x
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// awaitAgreed waits for a matching verdict at or after index, and returns it.
func (c *checksums) awaitAgreed(ctx context.Context, index uint64) (Checksum, error) {
	for {
		c.mu.Lock()
		agreed := c.agreed
		if c.changed == nil {
			c.changed = make(chan struct{})
		}
		changed := c.changed
		c.mu.Unlock()
		if agreed.Index >= index {
			return agreed, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return Checksum{}, ctx.Err()
		}
	}
}
