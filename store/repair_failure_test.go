package store

import (
	"errors"
	"os"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// prepareRepair runs a repair up to the replacement of the member's files. It returns the paths of
// the repaired files, by the names of the originals.
func prepareRepair(t *testing.T, dir Dir) (*repair, map[string]string) {
	t.Helper()
	quarantine, err := newQuarantine(dir, time.Unix(0, 0))
	must(t, err)
	t.Cleanup(quarantine.discard)
	r := &repair{
		options:    testOptions(string(dir)),
		dir:        dir,
		quarantine: quarantine,
		report:     RepairReport{Quarantine: quarantine.dir},
		ctx:        t.Context(),
	}

	r.source, err = r.chooseSource()
	must(t, err)
	statePath := dir.temporaryPath("repaired.db")
	must(t, r.build(statePath))
	logPath, err := r.log()
	must(t, err)
	return r, map[string]string{"state.db": statePath, "raft.db": logPath}
}

// TestFailedRepairCanBeRepeated makes the installation of each repaired file fail. A second repair
// must still recover every entry.
func TestFailedRepairCanBeRepeated(t *testing.T) { eachKind(t, testFailedRepairCanBeRepeated) }

func testFailedRepairCanBeRepeated(t *testing.T, kind LogKind) {
	// A dangling link can be renamed, but not synced. A directory can be synced, but cannot replace
	// a file.
	failSync := func(path string) error { return os.Symlink("missing", path) }
	failRename := func(path string) error { return os.Mkdir(path, 0o700) }

	for _, c := range []struct {
		name   string
		file   string
		create func(path string) error
	}{
		{"sync of the state", "state.db", failSync},
		{"sync of the log", "raft.db", failSync},
		{"rename of the state", "state.db", failRename},
		{"rename of the log", "raft.db", failRename},
	} {
		t.Run(c.name, func(t *testing.T) {
			// The position of the last checkpoint is lost, so the repair needs the previous
			// checkpoint and its log entry. The repaired log does not have that entry.
			dir := loggedDir(t, kind, 1 /* first */)
			losePage(t, dir.State(), "" /* bucket */)
			damageEntry(t, dir, kind, 2 /* index */)

			r, repaired := prepareRepair(t, dir)
			must(t, os.Remove(repaired[c.file]))
			must(t, c.create(repaired[c.file]))
			original, err := os.Lstat(dir.path(c.file))
			must(t, err)

			if err := r.replace(repaired["state.db"], repaired["raft.db"]); err == nil {
				t.Fatal("the failure was not reported")
			}
			current, err := os.Lstat(dir.path(c.file))
			must(t, err)
			if !os.SameFile(current, original) {
				t.Fatalf("%s was replaced", c.file)
			}

			_, state, end := repairedRange(t, dir)
			if state != loggedPrevious || end != loggedEnd {
				t.Errorf("the state is at %d and the log ends at %d, want %d and %d",
					state, end, loggedPrevious, loggedEnd)
			}
		})
	}
}

// TestSalvagerSurvivesFailedBegin checks that the transaction can still be rolled back, as salvage
// does on return, after the next one has failed to begin.
func TestSalvagerSurvivesFailedBegin(t *testing.T) {
	db, err := bbolt.Open(Dir(t.TempDir()).State(), 0o600, unsyncedOptions())
	must(t, err)
	s := &salvager{repair: &repair{fresh: db}}
	s.tx, err = db.Begin(true /* writable */)
	must(t, err)
	s.tx.OnCommit(func() { must(t, db.Close()) })

	err = guard(func() error {
		defer func() { _ = s.tx.Rollback() }()
		return s.nextTransaction()
	})
	if !errors.Is(err, bolterrors.ErrDatabaseNotOpen) {
		t.Errorf("got %v, want the error of Begin", err)
	}
}

// TestRepairQuarantinesPayloadWithShortKey repairs a file with a payload whose checksum is valid,
// but whose key is too short for a task ID.
func TestRepairQuarantinesPayloadWithShortKey(t *testing.T) {
	// The log does not begin with its first entry, and both of the file's commits have the payload,
	// so the repair cannot start from an earlier state.
	dir := loggedDir(t, LogBolt, loggedCheckpoint)
	db, err := bbolt.Open(dir.State(), 0o600, unsyncedOptions())
	must(t, err)
	key := []byte("short")
	for range 2 {
		must(t, db.Update(func(tx *bbolt.Tx) error {
			return tx.Bucket([]byte(bucketPayload)).Put(key, frame(&arena{}, key, []byte("payload")))
		}))
	}
	must(t, db.Close())

	report, _, _ := repairedRange(t, dir)
	if report.Records != 1 || report.LiveTasks != loggedCheckpoint*loggedTasks {
		t.Errorf("got %+v, want one quarantined record and all tasks", report)
	}
}
