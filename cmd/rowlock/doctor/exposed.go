package doctor

import (
	"io/fs"
	"os"
	"path/filepath"
)

// maxWalked is how many files of a directory are looked at.
const maxWalked = 10_000

// Exposed returns what other users of this machine may read or change: the file itself, or the first such one in the directory. Empty:
// nothing, or it isn't there. The group may: that is how a service gets a key that isn't its own.
func Exposed(path string) string { return exposed(path, false) }

// ExposedInPod is Exposed for a Kubernetes volume. It ignores the mode of the directory itself: many provisioners set 0777, the pod cannot
// change it, and access from the node depends on parent directories that the pod cannot see.
func ExposedInPod(path string) string { return exposed(path, true) }

func exposed(path string, volume bool) string {
	real, err := filepath.Abs(path)
	if err == nil {
		real, err = filepath.EvalSymlinks(real)
	}
	if err != nil || !entered(filepath.Dir(real)) {
		return ""
	}
	found, walked := "", 0
	_ = filepath.WalkDir(real, func(name string, e fs.DirEntry, err error) error { // what can't be read here isn't everybody's
		if err != nil {
			return nil //nolint:nilerr // see above
		}
		info, err := e.Info()
		if err != nil {
			return nil //nolint:nilerr // it was removed meanwhile
		}
		if walked++; walked > maxWalked {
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

// entered reports whether everybody may enter a directory, and all those above it.
func entered(dir string) bool {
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
