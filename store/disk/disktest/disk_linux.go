package disktest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// Small mounts an in-memory file system of the given size. The returned function changes the size.
func Small(t testing.TB, bytes int) (dir string, resize func(bytes int)) {
	t.Helper()
	dir = t.TempDir()
	size := func(bytes int) string { return fmt.Sprintf("size=%d", bytes) }
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, size(bytes)); err != nil {
		t.Skipf("mounting a small tmpfs, to fill it, needs root: %v", err)
	}
	t.Cleanup(func() { unmount(t, dir) })
	return dir, func(bytes int) {
		t.Helper()
		if err := syscall.Mount("tmpfs", dir, "tmpfs", syscall.MS_REMOUNT, size(bytes)); err != nil {
			t.Fatal(err)
		}
	}
}

// Disk is an ext4 file system on a loop device. Dir is where it is mounted.
type Disk struct {
	Dir string

	image string
}

// New creates and mounts a disk of the given size.
func New(t testing.TB, bytes int64) *Disk {
	t.Helper()
	d := &Disk{Dir: t.TempDir(), image: filepath.Join(t.TempDir(), "image")}
	if err := os.WriteFile(d.image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(d.image, bytes); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("mkfs.ext4", "-q", d.image).CombinedOutput(); err != nil {
		t.Skipf("needs mkfs.ext4 (Debian: e2fsprogs): %v %s", err, out)
	}
	if err := d.mount(); err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { unmount(t, d.Dir) })
	return d
}

func (d *Disk) mount() error {
	if out, err := exec.Command("mount", "-o", "loop", d.image, d.Dir).CombinedOutput(); err != nil {
		return fmt.Errorf("this machine mounts no loop device, or not as this user: %w %s", err, out)
	}
	return nil
}

// Remount unmounts the disk and mounts it again. No files on it may be open.
func (d *Disk) Remount(t testing.TB) {
	t.Helper()
	if err := syscall.Unmount(d.Dir, 0); err != nil {
		t.Fatal(err)
	}
	// A mount namespace that another process has created in the meantime keeps the failed file
	// system alive, and mount would reuse it. A copy of the image gets a loop device of its own.
	old := d.image
	d.image = filepath.Join(t.TempDir(), "image")
	if out, err := exec.Command("cp", "--sparse=always", old, d.image).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := errors.Join(os.Remove(old), d.mount()); err != nil {
		t.Fatal(err)
	}
}

// CutPower simulates a power failure. The file system loses all unsynced data, and fails all
// operations until Remount.
func (d *Disk) CutPower(t testing.TB) {
	t.Helper()
	// See ext4_shutdown in Linux. The flag discards data that is not yet on disk.
	const shutdown, noLogFlush = 0x8004587d, 2
	if err := d.control(func(fd int) error { return unix.IoctlSetPointerInt(fd, shutdown, noLogFlush) }); err != nil {
		t.Skipf("this kernel doesn't shut ext4 down: %v", err)
	}
}

// Freeze blocks all writes to the disk until thaw is called or the test ends.
func (d *Disk) Freeze(t testing.TB) (thaw func()) {
	t.Helper()
	const freeze, unfreeze = 0xc0045877, 0xc0045878
	set := func(request uint) {
		if err := d.control(func(fd int) error { return unix.IoctlSetInt(fd, request, 0) }); err != nil {
			t.Error(err)
		}
	}
	set(freeze)
	thaw = sync.OnceFunc(func() { set(unfreeze) })
	t.Cleanup(thaw)
	return thaw
}

func (d *Disk) control(call func(fd int) error) error {
	f, err := os.Open(d.Dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return call(int(f.Fd()))
}

// unmount detaches the file system at dir, even if an exiting process still has files open on it.
func unmount(t testing.TB, dir string) {
	if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil && err != syscall.EINVAL {
		t.Error(err)
	}
}

// Flip changes one bit of each copy of text on the disk, below the file system and its cache.
func (d *Disk) Flip(t testing.TB, text string) {
	t.Helper()
	image, err := os.OpenFile(d.image, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer image.Close()

	contents, err := io.ReadAll(image)
	for at := 0; err == nil; at++ {
		next := bytes.Index(contents[at:], []byte(text))
		if next < 0 {
			return
		}
		at += next
		_, err = image.WriteAt([]byte{text[0] ^ 1}, int64(at))
	}
	t.Fatal(err)
}

// InMemory mounts a ramfs, which refuses direct reads.
func InMemory(t testing.TB) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if err := syscall.Mount("ramfs", dir, "ramfs", 0, ""); err != nil {
		t.Skipf("mounting a ramfs needs root: %v", err)
	}
	t.Cleanup(func() { unmount(t, dir) })
	return dir
}
