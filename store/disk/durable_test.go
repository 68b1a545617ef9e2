package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestMakeDirsThroughSymlink checks that a dangling link is rejected with an error that names its target, and that a link to a directory is
// followed.
func TestMakeDirsThroughSymlink(t *testing.T) {
	to, link := filepath.Join(t.TempDir(), "disk"), filepath.Join(t.TempDir(), "data")
	if err := os.Symlink(to, link); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{link, filepath.Join(link, "below")} {
		if err := MakeDirs(dir); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), to) {
			t.Errorf("make %s: %v", dir, err)
		}
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{link, filepath.Join(link, "below")} {
		if err := MakeDirs(dir); err != nil {
			t.Error(err)
		}
	}
	if _, err := os.Stat(filepath.Join(to, "below")); err != nil {
		t.Error(err)
	}
}
