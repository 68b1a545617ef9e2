package disk

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// setDirect turns direct reads on or off, and reports whether that has changed the file's mode. Some
// file systems, such as ramfs and older versions of tmpfs, refuse them.
func setDirect(file *os.File, direct bool) (changed bool) {
	old, err := unix.FcntlInt(file.Fd(), unix.F_GETFL, 0)
	flags := old &^ unix.O_DIRECT
	if direct {
		flags |= unix.O_DIRECT
	}
	if err != nil || flags == old {
		return false
	}
	_, err = unix.FcntlInt(file.Fd(), unix.F_SETFL, flags)
	return err == nil
}

// readDirect makes one read, which is short at the end of the file. File.ReadAt would continue there
// at an offset that is not aligned.
func readDirect(file *os.File, b []byte, offset int64) (int, error) {
	for {
		n, err := unix.Pread(int(file.Fd()), b, offset)
		switch {
		case err == nil:
			return n, nil
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EINVAL) && setDirect(file, false): // the device needs a larger alignment
		default:
			return 0, &fs.PathError{Op: "read", Path: file.Name(), Err: err}
		}
	}
}
