package chaos

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/disk/disktest"
)

// TestFillDiskDuringWrites fills a disk whose used size keeps growing. That must not fail the run.
func TestFillDiskDuringWrites(t *testing.T) {
	suite.System(t)
	for range 20 {
		network := &isolatedNetwork{}
		network.disks[0], _ = disktest.Small(t, 16<<20)
		path := filepath.Join(network.disks[0], "growing")
		started := make(chan struct{})
		ended := make(chan error, 1)
		go func() { ended <- writeUntilError(path, started) }()
		<-started

		if err := network.fill(t.Context(), 0); err != nil {
			t.Errorf("fill: %v", err)
		}
		if err := <-ended; !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("the writer got %v, want ENOSPC", err)
		}
	}
}

// writeUntilError appends pages to a new file. It closes started after the first write.
func writeUntilError(path string, started chan<- struct{}) error {
	file, err := os.Create(path)
	if err != nil {
		close(started)
		return err
	}
	defer file.Close()

	page := make([]byte, os.Getpagesize())
	_, err = file.Write(page)
	close(started)
	for err == nil {
		_, err = file.Write(page)
	}
	return err
}
