package logrotate

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// content returns the contents of the log files, newest first.
func content(t *testing.T, path string) (all []string) {
	t.Helper()
	for i := 0; ; i++ {
		name := path
		if i > 0 {
			name = fmt.Sprintf("%s.%d", path, i)
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return all
		}
		all = append(all, string(text))
	}
}

// TestFileRotatesBySizeAndAge checks that lines stay whole, that the size and age limits hold across restarts, and that the oldest files
// are deleted.
func TestFileRotatesBySizeAndAge(t *testing.T) {
	now := time.Now()
	path := filepath.Join(t.TempDir(), "log")
	var rest strings.Builder
	open := func(keep int) *File {
		f := &File{Path: path, Size: 10, Age: time.Hour, Keep: keep, Else: &rest, Now: func() time.Time { return now }}
		if err := f.Open(); err != nil {
			t.Fatal(err)
		}
		return f
	}
	check := func(want ...string) {
		t.Helper()
		if got := content(t, path); fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
			t.Errorf("the files have %q, want %q", got, want)
		}
	}
	f := open(2)
	for _, line := range []string{"aaaa\n", "bbbb\n", "cccc\n", "a long line of its own\n"} {
		fmt.Fprint(f, line)
	}
	check("a long line of its own\n", "cccc\n", "aaaa\nbbbb\n")
	fmt.Fprint(f, "d\n")
	check("d\n", "a long line of its own\n", "cccc\n")
	f = open(2)
	fmt.Fprint(f, "e\n")
	check("d\ne\n", "a long line of its own\n", "cccc\n")
	now = now.Add(2 * time.Hour)
	fmt.Fprint(f, "f\n")
	check("f\n", "d\ne\n", "a long line of its own\n")
	f = open(0)
	fmt.Fprint(f, "ggggggggg\n")
	check("ggggggggg\n", "d\ne\n", "a long line of its own\n")

	// A write that fails on the file goes to Else.
	f = &File{Path: path, Size: 1000, Else: &rest, Now: time.Now}
	if err := errors.Join(f.Open(), f.file.Close()); err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(f, "h\n")
	if rest.String() != "h\n" {
		t.Errorf("got %q", rest.String())
	}
}

// TestFailedRotationKeepsWriting checks that the current file keeps growing, and the older files stay, if rotation is impossible.
func TestFailedRotationKeepsWriting(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "log")
	f := &File{Path: path, Size: 5, Keep: 2, Else: io.Discard, Now: time.Now}
	if err := f.Open(); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"aaaa\n", "bbbb\n"} {
		fmt.Fprint(f, line)
	}
	if err := os.Rename(dir, dir+"-moved"); err != nil {
		t.Fatal(err)
	}
	for range 5 {
		fmt.Fprint(f, "c\n")
	}
	if got := content(t, filepath.Join(dir+"-moved", "log")); fmt.Sprintf("%q", got) != `["bbbb\nc\nc\nc\nc\nc\n" "aaaa\n"]` {
		t.Errorf("the files have %q", got)
	}
}

func TestFileFollowsOutsideRotation(t *testing.T) {
	for name, rotate := range map[string]func(path string) error{
		"renamed":   func(path string) error { return os.Rename(path, path+"-old") },
		"replaced":  func(path string) error { return errors.Join(os.Remove(path), os.WriteFile(path, nil, 0o600)) },
		"truncated": func(path string) error { return os.Truncate(path, 0) },
	} {
		f := &File{Path: filepath.Join(t.TempDir(), "log"), Size: 10, Keep: 2, Else: io.Discard, Now: time.Now}
		if err := f.Open(); err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(f, "before\n")
		if err := rotate(f.Path); err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(f, "a\n")
		fmt.Fprint(f, "b\n")
		if got := content(t, f.Path); len(got) != 1 || got[0] != "a\nb\n" {
			t.Errorf("%s: the files have %q, want one with the two later lines", name, got)
		}
	}
}
