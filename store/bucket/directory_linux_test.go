package bucket

import (
	"bytes"
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/disk/disktest"
)

// TestDirectoryFull checks that Put on a full disk returns ErrNoSpace, leaves no temporary file, and keeps existing objects.
func TestDirectoryFull(t *testing.T) {
	suite.System(t)
	dir, _ := disktest.Small(t, 1<<20)
	b := open(t, dir)
	_, err := b.Put(t.Context(), "c/full/1", bytes.NewReader(noise(600_000)))
	must(t, err)
	for _, name := range []string{"c/full/2", "c/full/1"} {
		if _, err := b.Put(t.Context(), name, bytes.NewReader(noise(700_000))); !errors.Is(err, ErrNoSpace) {
			t.Errorf("put %s: got %v, want ErrNoSpace", name, err)
		}
	}
	if got := readAll(t, b, "c/full/1"); !bytes.Equal(got, noise(600_000)) {
		t.Error("the existing object was changed")
	}
	files, err := os.ReadDir(filepath.Join(dir, "c", "full"))
	must(t, err)
	if len(files) != 1 {
		t.Errorf("left behind: %v", files)
	}
}

// TestTemporaryFilesAreHiddenAndExpire checks that files left by a killed process are not listed, and are removed once they are stale.
func TestTemporaryFilesAreHiddenAndExpire(t *testing.T) {
	dir := t.TempDir()
	b := open(t, dir)
	put := func(name string) {
		t.Helper()
		_, err := b.Put(t.Context(), name, strings.NewReader("x"))
		must(t, err)
	}
	put("c/1")
	old, young := filepath.Join(dir, "c", ".unfinished-1"), filepath.Join(dir, "c", ".unfinished-2")
	for _, path := range []string{old, young} {
		must(t, os.WriteFile(path, []byte("half"), 0o600))
	}
	past := time.Now().Add(-48 * time.Hour)
	must(t, os.Chtimes(old, past, past))
	if list, err := b.List(t.Context(), ""); err != nil || len(list) != 1 {
		t.Errorf("%v, %v", list, err)
	}
	put("c/2")
	if _, err := os.Stat(old); err == nil {
		t.Error("the stale temporary file was not removed")
	}
	if _, err := os.Stat(young); err != nil {
		t.Error(err)
	}
	info, err := os.Stat(filepath.Join(dir, "c", "1"))
	must(t, err)
	if info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v", info.Mode())
	}
}

// TestListFollowsSymlinks checks that objects written through symbolic links can be listed and read, even if a link forms a cycle.
func TestListFollowsSymlinks(t *testing.T) {
	dir := t.TempDir()
	must(t, os.MkdirAll(filepath.Join(dir, "disk", "c"), 0o700))
	must(t, os.Mkdir(filepath.Join(dir, "elsewhere"), 0o700))
	must(t, os.Symlink("disk", filepath.Join(dir, "link")))
	must(t, os.Symlink("../../elsewhere", filepath.Join(dir, "disk", "c", "full")))
	must(t, os.Symlink("..", filepath.Join(dir, "disk", "c", "back")))
	b := open(t, filepath.Join(dir, "link"))
	for _, name := range []string{"c/full/1", "c/log/2"} {
		_, err := b.Put(t.Context(), name, strings.NewReader(name))
		must(t, err)
	}
	for _, prefix := range []string{"", "c/", "c/full/", "c/f"} {
		list, err := b.List(t.Context(), prefix)
		must(t, err)
		var names []string
		for _, i := range list {
			names = append(names, i.Name)
		}
		if want := map[string]string{"": "c/full/1 c/log/2", "c/": "c/full/1 c/log/2"}[prefix]; strings.Join(names, " ") != cmp.Or(want, "c/full/1") {
			t.Errorf("under %q: %v", prefix, names)
		}
	}
	if got := readAll(t, b, "c/full/1"); string(got) != "c/full/1" {
		t.Errorf("%q", got)
	}
}

// TestListReportsUnreadableObjects checks that unreadable entries are listed with an error, along with the readable ones. It uses links to
// themselves, which not even root can read.
func TestListReportsUnreadableObjects(t *testing.T) {
	dir := t.TempDir()
	b := open(t, dir)
	_, err := b.Put(t.Context(), "c/full/1", strings.NewReader("x"))
	must(t, err)
	must(t, os.Symlink("2", filepath.Join(dir, "c", "full", "2")))
	must(t, os.Symlink("log", filepath.Join(dir, "c", "log")))
	list, err := b.List(t.Context(), "c/")
	must(t, err)
	if len(list) != 3 || list[0].Err != nil || !errors.Is(list[1].Err, ErrUnreadable) || !errors.Is(list[2].Err, ErrUnreadable) || list[2].Name != "c/log" {
		t.Errorf("%+v", list)
	}
	if _, err := b.Open(t.Context(), "c/full/2"); !errors.Is(err, ErrUnreadable) {
		t.Errorf("open: got %v, want ErrUnreadable", err)
	}
}

// TestRootWritesForTheDirectorysOwner checks that a backup under sudo leaves nothing that the server's user cannot read or remove.
func TestRootWritesForTheDirectorysOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	const uid, gid = 65532, 65533
	dir := t.TempDir()
	must(t, os.Chown(dir, uid, gid))
	_, err := open(t, dir).Put(t.Context(), "c/full/1", strings.NewReader("x"))
	must(t, err)
	for _, name := range []string{"c", "c/full", "c/full/1"} {
		var info syscall.Stat_t
		must(t, syscall.Lstat(filepath.Join(dir, name), &info))
		if info.Uid != uid || info.Gid != gid {
			t.Errorf("%s belongs to %d:%d, want %d:%d", name, info.Uid, info.Gid, uid, gid)
		}
	}
}

func TestReadOnlyDirectoryDoesNotBlamePermissions(t *testing.T) {
	suite.System(t)
	dir, _ := disktest.Small(t, 1<<20)
	must(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
	err := open(t, filepath.Join(dir, "backups")).Probe(t.Context())
	if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "ReadWritePaths=") || strings.Contains(err.Error(), "permission") {
		t.Errorf("got %v, want ErrRefused with advice on read-only mounts", err)
	}
}
