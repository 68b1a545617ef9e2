package disk_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/disk/disktest"
)

// TestDirsSurvivePowerLoss checks that MakeDirs makes a directory and its parents durable, even if nothing in it is synced.
func TestDirsSurvivePowerLoss(t *testing.T) {
	suite.System(t)
	d := disktest.New(t, 16<<20)
	dir := filepath.Join(d.Dir, "a", "b")
	for range 2 { // the second call finds the directory
		if err := disk.MakeDirs(dir); err != nil {
			t.Fatal(err)
		}
	}
	d.CutPower(t)
	d.Remount(t)
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("%v, %v", info, err)
	}
}

// TestSpaceMatchesDf compares Space with df on a file system that reserves blocks for root.
func TestSpaceMatchesDf(t *testing.T) {
	suite.System(t)
	d := disktest.New(t, 64<<20)
	free, total, err := disk.Space(d.Dir)
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("df", "--block-size=1", "--output=used,avail", d.Dir).Output()
	if err != nil {
		t.Fatal(err)
	}
	var titles [2]string
	var used, available uint64
	if _, err := fmt.Sscan(string(out), &titles[0], &titles[1], &used, &available); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if free != available || total != used+available {
		t.Errorf("%d of %d are free, df has %d of %d", free, total, available, used+available)
	}
}
