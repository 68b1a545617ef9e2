package doctor

import (
	"io/fs"
	"os"
	"path/filepath"
)

// maxWalked limits the number of files that are examined in a directory walk.
const maxWalked = 10_000

// Exposed returns path if all local users can read or modify it or, for a directory, the first such
// file in it. It returns "" if there is none or path does not exist. Group access is allowed,
// because that is how a service reads a key that it does not own.
func Exposed(path string) string { return exposed(path, false) }

// ExposedInPod is Exposed for a Kubernetes volume. It ignores the mode of the directory itself:
// many provisioners set 0777, the pod cannot change it, and access from the node depends on parent
// directories that the pod cannot see.
func ExposedInPod(path string) string { return exposed(path, true) }

func exposed(path string, volume bool) string {
	real, err := filepath.Abs(path)
	if err == nil {
		real, err = filepath.EvalSymlinks(real)
	}
	if err != nil || !worldTraversable(filepath.Dir(real)) {
		return ""
	}
	found := ""
	walked := 0
	_ = filepath.WalkDir(real, func(name string, e fs.DirEntry, err error) error { // Unreadable paths are not public.
		if err != nil {
			return nil //nolint:nilerr // see above
		}
		info, err := e.Info()
		if err != nil {
			return nil //nolint:nilerr // The file was removed during the walk.
		}
		walked++
		if walked > maxWalked {
			return filepath.SkipAll
		}
		mode := info.Mode()
		switch {
		case mode.IsDir() && mode.Perm()&0o001 == 0:
			return filepath.SkipDir
		case mode.IsDir() && volume && name == real:
		case mode.IsDir() && mode.Perm()&0o002 != 0 && mode&fs.ModeSticky == 0, mode.IsRegular() && mode.Perm()&0o006 != 0:
			found = name
			return filepath.SkipAll
		}
		return nil
	})
	return found
}

// worldTraversable reports whether all users have search permission on dir and all its parents.
func worldTraversable(dir string) bool {
	for {
		info, err := os.Stat(dir)
		if err != nil || info.Mode().Perm()&0o001 == 0 {
			return false
		}
		up := filepath.Dir(dir)
		if up == dir {
			return true
		}
		dir = up
	}
}
