package store

import (
	"fmt"
	"testing"
)

// TestEpochsDistinguishHistories checks that epochs identify an entry of another history with the same index and term, without access to
// the entry.
func TestEpochsDistinguishHistories(t *testing.T) {
	command := func(who string, term uint64) []byte {
		return fmt.Appendf(nil, "%s's first command of term %d", who, term)
	}
	pass := func(e Epochs, who string, first, term uint64) Epochs {
		for i := range uint64(10) { // only the first command of a term counts
			e = e.Pass(first+i, term, append(command(who, term), byte(i)))
		}
		return e
	}
	var common Epochs
	common = pass(common, "ours", 2, 1)
	common = pass(common, "ours", 20, 3)
	ours, copied := pass(common, "ours", 40, 4), pass(common, "copy", 45, 4)
	of := func(e Epochs, index uint64) Epoch {
		one, _ := e.Of(index)
		return one
	}
	if len(ours) != 3 || len(common) != 2 {
		t.Fatalf("%d and %d epochs", len(ours), len(common))
	}
	// A member that has recorded epochs only since an upgrade in term 3.
	late := Epochs{{Term: 3}}.Pass(50, 4, append(command("ours", 4), 0))
	late[1] = ours[2]
	for name, c := range map[string]struct {
		index   uint64
		epoch   Epoch
		by      Epochs
		applied uint64
		want    Kinship
	}{
		"the past of both":             {25, of(common, 25), ours, 60, Ours},
		"our end":                      {60, of(ours, 60), ours, 60, Ours},
		"of the copy":                  {50, of(copied, 50), ours, 60, Foreign},
		"ours, to the copy":            {41, of(ours, 41), copied, 60, Foreign},
		"copy's tail of the old epoch": {42, of(common, 42), ours, 60, Foreign},
		"not applied yet":              {61, of(ours, 61), ours, 60, Foreign},
		"unknown later term":           {50, of(pass(ours, "ours", 48, 6), 50), ours, 60, Foreign},
		"unknown earlier term":         {15, Epoch{Term: 2, First: 12}, ours, 60, Foreign},
		"before the upgrade":           {25, of(common, 25), late, 60, Unknown},
		"long before the upgrade":      {5, of(common, 5), late, 60, Unknown},
		"since the upgrade":            {60, of(ours, 60), late, 60, Ours},
		"the copy since the upgrade":   {60, of(copied, 60), late, 60, Foreign},
		"archive without an epoch":     {25, Epoch{}, ours, 60, Unknown},
	} {
		if got := c.by.Judge(c.index, c.epoch, c.applied); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
	if _, ok := late.Of(30); ok {
		t.Error("Of returned an epoch for an entry whose epoch is unknown")
	}
	many := ours
	for term := range uint64(2 * maxEpochs) {
		many = many.Pass(100+term, 10+term, nil)
	}
	if len(many) != maxEpochs || many.Judge(25, of(common, 25), 1<<20) != Unknown {
		t.Errorf("%d epochs are kept, want %d and Unknown for a dropped epoch", len(many), maxEpochs)
	}
}
