//go:build !windows

package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// foreignDir is an open directory of another user. Its entries are reached through the descriptor,
// so a file gets the owner of the directory that it is really in, even if that user replaces a part
// of the path in the meantime.
type foreignDir struct{ fd, uid, gid int }

// foreignParent returns the directory that contains path if this process is root and the directory
// is not root's. Otherwise it returns nil.
func foreignParent(path string) *foreignDir {
	if os.Geteuid() != 0 {
		return nil
	}
	fd, err := openAt(unix.AT_FDCWD, filepath.Dir(path), unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil { // the caller's own operation reports it
		return nil
	}
	d := &foreignDir{fd: fd}
	info := unix.Stat_t{}
	if unix.Fstat(fd, &info) != nil || info.Uid == 0 {
		d.close()
		return nil
	}
	d.uid = int(info.Uid)
	d.gid = int(info.Gid)
	return d
}

func (d *foreignDir) close() { _ = unix.Close(d.fd) }

// openFile changes the owner only of a file that it creates, because an existing entry may be a
// hard link to any file.
func (d *foreignDir) openFile(path string, flag int, perm os.FileMode) (*os.File, error) {
	name := filepath.Base(path)
	fd := -1
	var err error = unix.EEXIST
	if flag&os.O_CREATE != 0 {
		fd, err = openAt(d.fd, name, flag|unix.O_EXCL, perm)
	}
	switch {
	case err == nil:
		if err = unlessForbidden(unix.Fchown(fd, d.uid, d.gid)); err != nil {
			_ = unix.Close(fd)
			_ = unix.Unlinkat(d.fd, name, 0)
		}
	case errors.Is(err, unix.EEXIST) && flag&os.O_EXCL == 0:
		fd, err = openAt(d.fd, name, flag&^os.O_CREATE|unix.O_NOFOLLOW, 0)
	}
	if errors.Is(err, unix.ELOOP) {
		err = errors.New("root does not follow a symbolic link in another user's directory: run as that user")
	}
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// adopt leaves the entry alone if a link or a file has taken the place of the directory or socket.
func (d *foreignDir) adopt(path string) error {
	name := filepath.Base(path)
	info := unix.Stat_t{}
	fd, err := openAt(d.fd, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err == nil {
		err = unlessForbidden(unix.Fchown(fd, d.uid, d.gid))
		_ = unix.Close(fd)
	} else if unix.Fstatat(d.fd, name, &info, unix.AT_SYMLINK_NOFOLLOW) == nil && info.Mode&unix.S_IFMT == unix.S_IFSOCK && info.Nlink == 1 {
		err = unlessForbidden(unix.Fchownat(d.fd, name, d.uid, d.gid, unix.AT_SYMLINK_NOFOLLOW)) // a socket cannot be opened
	}
	if err != nil {
		return &fs.PathError{Op: "chown", Path: path, Err: err}
	}
	return nil
}

// unlessForbidden drops the errors with which a container or a network file system denies root a
// change of owner. The file stays root's.
func unlessForbidden(err error) error {
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

func openAt(dir int, name string, flag int, perm os.FileMode) (int, error) {
	for {
		fd, err := unix.Openat(dir, name, flag|unix.O_CLOEXEC, uint32(perm.Perm()))
		if !errors.Is(err, unix.EINTR) {
			return fd, err
		}
	}
}
