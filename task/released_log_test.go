package task_test

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"testing"
)

// TestEarlierLevelsStay replays logs of the model tests that released versions recorded. It expects the same state hash after every
// entry and the same saved records, because old and new members compare hashes and exchange state files during a rolling upgrade.
func TestEarlierLevelsStay(t *testing.T) {
	for _, c := range []struct {
		file  string
		tight bool // recorded with the bounds of Tighten
		saved string
	}{
		{"levels.log.gz", true, "0b8a796fc2f42c91ce59ba67dd77c136113598f134bac88e60444fabf267a152"}, // levels 1 to 3
		{"level4-tight.log.gz", true, "89cca4389f693c00b06d19cc0f481f0ff80ce6137f8741b00503d2ef316ef847"},
		{"level4.log.gz", false, "af822a54acc60e9c1237b3c3eef5dc364cb0ebe94bcd2b599f81cad4eff29cd3"},
	} {
		t.Run(c.file, func(t *testing.T) { replayRecorded(t, c.file, c.tight, c.saved) })
	}
}

// replayRecorded reads length-prefixed frames. An empty frame starts a log; the others hold the term, the state hash and the entry.
func replayRecorded(t *testing.T, file string, tight bool, wantSaved string) {
	log := readGzip(t, "testdata/"+file)
	var r *replica
	entries, saved := 0, sha256.New()
	for ; len(log) > 0; entries++ {
		n := binary.BigEndian.Uint32(log)
		piece := log[4 : 4+n]
		log = log[4+n:]
		if n == 0 {
			r = newReplica()
			if tight {
				r.tighten()
			}
			continue
		}
		term, want, entry := uint64(piece[0]), binary.BigEndian.Uint64(piece[1:]), piece[9:]
		if _, _, err := r.apply(term, entry); err != nil {
			t.Fatalf("entry %d: %v", entries, err)
		}
		if r.machine.Hash() != want {
			t.Fatalf("entry %d, of level %d: the state differs from what it became before: %x", entries, r.machine.View().FeatureLevel(), entry)
		}
		if entries%7 == 0 || len(log) == 0 || binary.BigEndian.Uint32(log) == 0 {
			if err := r.checkpoint(); err != nil {
				t.Fatal(err)
			}
			r.disk.print(saved)
		}
	}
	same(t, "the sum of all that was saved", hex.EncodeToString(saved.Sum(nil)), wantSaved)
	if entries < 1000 {
		t.Errorf("%d entries were replayed", entries)
	}
}
