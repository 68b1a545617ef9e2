package store

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/disk/disktest"
	"github.com/rowlock/rowlock/task"
)

// scrubsOf fills dir with a member's files, each of which has its own name in a value. It returns the
// scrub of each file.
func scrubsOf(t *testing.T, dir string) map[string]func() error {
	s := openTest(t, dir)
	record := task.Record{Kind: task.KindDocument, Key: []byte("k"), Value: []byte("in the state" + strings.Repeat(".", 300_000))}
	must(t, s.Commit(&task.Checkpoint{Records: []task.Record{record}}, Position{Index: 1, Term: 1}))
	must(t, SaveIdentity(dir, Identity{NodeID: "in the identity", Incarnation: "1"}))

	l := newLogIn(t, dir, LogWAL)
	old := entry(1, 0)
	old.Data = []byte("in the log")
	must(t, errors.Join(l.StoreLog(old), l.StoreLog(entry(2, 300_000)), l.Set([]byte("LastVoteCand"), []byte("in the votes"))))

	return map[string]func() error{
		"in the state":    func() error { return s.Scrub(t.Context(), ScrubOptions{}) },
		"in the log":      func() error { return l.Scrub(t.Context(), ScrubOptions{}) },
		"in the votes":    l.ScrubVotes,
		"in the identity": func() error { _, _, err := LoadIdentity(dir); return err },
	}
}

func TestScrubReadsTheDiskBelowTheCache(t *testing.T) {
	suite.System(t)
	device := disktest.New(t, 128<<20)
	for text, scrub := range scrubsOf(t, filepath.Join(device.Dir, "data")) {
		must(t, scrub())
		device.Flip(t, text)
		if err := scrub(); !errors.Is(err, ErrCorrupt) {
			t.Errorf("a flipped bit %s: got %v", text, err)
		}
	}
}

func TestScrubWorksWithoutDirectReads(t *testing.T) {
	suite.System(t)
	tmpfs, _ := disktest.Small(t, 128<<20)
	for _, dir := range []string{tmpfs, disktest.InMemory(t)} {
		scrubs := scrubsOf(t, dir)
		for _, scrub := range scrubs {
			must(t, scrub())
		}
		flipText(t, Dir(dir).State(), "in the state")
		if err := scrubs["in the state"](); !errors.Is(err, ErrCorrupt) {
			t.Errorf("got %v", err)
		}
	}
}
