package store

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/rowlock/rowlock/store/disk"
)

// TestClaimAfterCrashedRestore checks that the leftovers of each step of a restore can be claimed, but a directory with unrelated files
// cannot.
func TestClaimAfterCrashedRestore(t *testing.T) {
	claims := func(dirs ...string) error {
		t.Helper()
		claims, err := ClaimForRestore(dirs)
		for _, c := range claims {
			must(t, c.Close())
		}
		return err
	}
	left := func(names ...string) string {
		dir := t.TempDir()
		for _, name := range names {
			must(t, os.WriteFile(filepath.Join(dir, name), []byte(`{"cluster_id":"c"}`), 0o600))
		}
		return dir
	}
	mark := filepath.Base(Dir("").Restoring())
	for name, dir := range map[string]string{
		"nothing": left(), "a mark that wasn't written yet": left(mark + disk.New), "a mark": left(mark), "a mark and a part": left(mark, "rowlock.db"),
	} {
		if err := claims(dir); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := claims(left(mark+disk.New), left("notes.txt")); !errors.Is(err, ErrNotEmpty) {
		t.Errorf("directory with an unrelated file: got %v, want ErrNotEmpty", err)
	}
}
