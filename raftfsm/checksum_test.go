package raftfsm

import (
	"errors"
	"testing"

	"github.com/rowlock/rowlock/store"
)

func TestChecksumsDetectDivergence(t *testing.T) {
	dir := t.TempDir()
	c := &checksums{dir: dir, metrics: newMetrics(nil)}
	if c.last() != 0 || len(c.list()) != 0 {
		t.Errorf("at the start: %v", c.list())
	}
	for i := range uint64(checksumsKept + 3) {
		c.add(Checksum{Index: 10 + i, Hash: i})
	}
	if list := c.list(); len(list) != checksumsKept || list[0].Index != 13 || c.last() != 10+checksumsKept+2 {
		t.Errorf("kept %v", list)
	}
	for _, agreed := range []Checksum{{}, {Index: 12, Hash: 99}, {Index: 14, Hash: 4}} { // no verdict, evicted hash, equal hash
		if err := c.check(agreed); err != nil {
			t.Errorf("%+v: %v", agreed, err)
		}
	}
	if _, marked, err := store.Divergence(dir); marked || err != nil {
		t.Errorf("marked as diverged without a mismatch: %v", err)
	}
	if err := c.check(Checksum{Index: 14, Hash: 5}); !errors.Is(err, ErrDiverged) {
		t.Errorf("another hash: got %v, want ErrDiverged", err)
	}
	if _, marked, err := store.Divergence(dir); !marked || err != nil || counterValue(c.metrics.mismatches) != 1 {
		t.Errorf("marked %v, %v, counted %v", marked, err, counterValue(c.metrics.mismatches))
	}
	c.clear() // as when a snapshot replaces the state
	if err := c.check(Checksum{Index: 14, Hash: 5}); err != nil {
		t.Errorf("a verdict on the replaced state was applied: %v", err)
	}
}
