package store

import (
	"crypto/sha256"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rowlock/rowlock/store/disk"
)

// useEverything performs each operation that creates or deletes files in a data directory, and calls after each.
func useEverything(t *testing.T, dir string, after func(step string)) {
	for _, kind := range []LogKind{LogWAL, LogBolt, LogWAL} { // each change converts the log
		o := testOptions(dir)
		o.LogKind = kind
		s, err := Open(o)
		must(t, err)
		l, err := OpenLog(o)
		must(t, err)
		must(t, l.SetUint64([]byte("CurrentTerm"), 1))
		_, stateErr := s.Vacuum(t.Context(), VacuumOptions{})
		_, logErr := l.Vacuum(t.Context(), VacuumOptions{})
		sum := sha256.Sum256([]byte("x"))
		image, err := s.ReceiveImage(sum, 1, strings.NewReader("x"))
		must(t, errors.Join(stateErr, logErr, err, s.AdoptImage(sum, image), SaveIdentity(dir, Identity{NodeID: "a", Incarnation: "1"})))
		after("a start with the log in " + string(kind))
		must(t, errors.Join(s.DropImages(), l.Close(), s.Close()))
		after("a stop")
	}
	_, err := Repair(t.Context(), testOptions(dir))
	must(t, err)
	after("a repair")
	must(t, disk.WriteDurably(Dir(dir).Restoring(), nil))
	claims, err := ClaimForRestore([]string{dir})
	must(t, err)
	must(t, errors.Join(claims[0].Begin("c"), claims[0].Close()))
	after("a repeated restore")
}

func TestOnlyRowlocksFilesAreDeleted(t *testing.T) {
	own := tree{
		"incoming/contract.pdf": "a", "incoming/image1": "b", "incoming/create2/new.db": "c", "incoming/sss": "d",
		"images/logo.png": "e", "images/cafe.db": "f", "raft-log/notes.txt": "g",
	}
	dir := own.create(t)
	must(t, MarkOwned(dir))
	left := Dir(dir).temporaryPath("left")
	must(t, os.MkdirAll(filepath.Join(left, "by a crash"), 0o700))
	useEverything(t, dir, func(step string) {
		files := readTree(t, dir)
		for name, want := range own {
			if got := files[name]; got != want {
				t.Fatalf("after %s, %s contains %q, want %q", step, name, got, want)
			}
		}
	})
	if _, err := os.Lstat(left); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v for a temporary directory, want it removed", err)
	}
}

func TestRootGivesFilesToTheDirectorysOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	const uid, gid = 65532, 65533
	owner := func(path string) [2]uint32 {
		info, err := os.Lstat(path)
		must(t, err)
		return [2]uint32{info.Sys().(*syscall.Stat_t).Uid, info.Sys().(*syscall.Stat_t).Gid}
	}
	dir := t.TempDir()
	must(t, os.Chown(dir, uid, gid))
	check := func(step string) {
		for name := range readTree(t, dir) {
			if got := owner(filepath.Join(dir, name)); got != [2]uint32{uid, gid} {
				t.Errorf("after %s, %s belongs to %v, want %d and %d", step, name, got, uid, gid)
			}
		}
	}
	useEverything(t, dir, check)
	_, err := SetAside(dir, Identity{NodeID: "a", Incarnation: "2"}, time.Now())
	must(t, err)
	check("a rebuild")

	roots := tree{"file": "kept"}.create(t)
	file, missing := filepath.Join(roots, "file"), filepath.Join(roots, "missing")
	for _, target := range []string{file, missing} {
		must(t, errors.Join(os.Remove(Dir(dir).Lock()), os.Symlink(target, Dir(dir).Lock())))
		if _, err := Hold(dir); err == nil || !strings.Contains(err.Error(), "symbolic link") {
			t.Errorf("got %v for a lock that links to %s, want a refusal", err, target)
		}
	}
	must(t, errors.Join(os.Symlink(roots, filepath.Join(dir, "linked")), disk.MkdirAll(filepath.Join(dir, "linked"))))
	must(t, os.Link(file, filepath.Join(dir, "hard")))
	f, err := disk.OpenFile(filepath.Join(dir, "hard"), os.O_RDWR|os.O_CREATE, 0o600)
	must(t, err)
	must(t, f.Close())
	if got := readTree(t, roots); len(got) != 2 || got["file"] != "kept" || owner(roots)[0] != 0 || owner(file)[0] != 0 {
		t.Errorf("got %q of the users %v and %v, want root's files unchanged", got, owner(roots), owner(file))
	}
}

// TestFilesAreCreatedByPackageDisk keeps the rule of ownership complete, also in the code that the tests above do not reach.
func TestFilesAreCreatedByPackageDisk(t *testing.T) {
	creates := regexp.MustCompile(`\bos\.(Create|CreateTemp|OpenFile|WriteFile|Mkdir|MkdirAll|MkdirTemp)\(|disk\.MakeDirs\(filepath`)
	for _, pattern := range []string{"*.go", "wal/*.go", "output/*.go", "../raftfsm/*.go", "../raftfsm/*/*.go", "../rpc/activity/*.go"} {
		paths, err := filepath.Glob(pattern)
		must(t, err)
		for _, path := range paths {
			source, err := os.ReadFile(path)
			must(t, err)
			if call := creates.Find(source); call != nil && !strings.HasSuffix(path, "_test.go") {
				t.Errorf("%s calls %s), want the function of package disk", path, call)
			}
		}
	}
}
