//go:build !linux

package disktest

import "testing"

// Small skips the test.
func Small(t testing.TB, _ int) (dir string, resize func(bytes int)) {
	t.Helper()
	t.Skip("only Linux mounts small disks here")
	return "", nil
}

// Disk is an ext4 file system on a loop device.
type Disk struct{ Dir string }

// New skips the test.
func New(t testing.TB, _ int64) *Disk {
	t.Helper()
	t.Skip("only Linux mounts disks of its own here")
	return nil
}

// Remount is never called, because New skips the test.
func (*Disk) Remount(testing.TB) {}

// CutPower is never called, because New skips the test.
func (*Disk) CutPower(testing.TB) {}

// Freeze is never called, because New skips the test.
func (*Disk) Freeze(testing.TB) (thaw func()) { return nil }
