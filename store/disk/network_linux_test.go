package disk

import (
	"errors"
	"syscall"
	"testing"
)

// TestSpaceOfOtherFileSystems covers the different ways in which file systems fill in statfs.
func TestSpaceOfOtherFileSystems(t *testing.T) {
	for name, x := range map[string]struct {
		said        syscall.Statfs_t
		free, total uint64
	}{
		"blocks reserved for root":  {syscall.Statfs_t{Bsize: 4096, Frsize: 4096, Blocks: 100, Bfree: 30, Bavail: 25}, 25 * 4096, 95 * 4096},
		"large preferred I/O size":  {syscall.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 100, Bfree: 30, Bavail: 30}, 30 * 4096, 100 * 4096},
		"old kernel without Frsize": {syscall.Statfs_t{Bsize: 512, Blocks: 100, Bfree: 30, Bavail: 30}, 30 * 512, 100 * 512},
		"full":                      {syscall.Statfs_t{Bsize: 4096, Frsize: 4096, Blocks: 100, Bfree: 5}, 0, 95 * 4096},
		"no size reported":          {syscall.Statfs_t{Bsize: 512}, unknownSize, unknownSize},
	} {
		if free, total := space(&x.said); free != x.free || total != x.total {
			t.Errorf("%s: %d of %d bytes are free, want %d of %d", name, free, total, x.free, x.total)
		}
	}
}

// TestSyncIgnoresUnsupportedDirectorySync uses /proc, which cannot sync directories, like some network file systems. A file that cannot be
// synced must still be an error.
func TestSyncIgnoresUnsupportedDirectorySync(t *testing.T) {
	if err := Sync("/proc"); err != nil {
		t.Error(err)
	}
	if err := Sync("/proc/version"); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("a file that can't be fsynced: %v", err)
	}
}
