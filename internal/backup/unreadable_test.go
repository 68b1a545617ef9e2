package backup

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
)

// hide replaces an object with a symbolic link to itself, which even root cannot read.
func hide(t *testing.T, b bucket.Bucket, name string) {
	t.Helper()
	path := filepath.Join(addressOf(t, b), filepath.FromSlash(name))
	must(t, os.RemoveAll(path))
	must(t, os.Symlink(filepath.Base(path), path))
}

// TestScheduleSkipsUnreadableBackup checks that an unreadable backup is listed and kept, and does not stop the schedule.
func TestScheduleSkipsUnreadableBackup(t *testing.T) {
	n := startNode(t)
	b, c := directory(t), &clock{}
	c.at.Store(time.Now().Unix())
	m := newMember(t, n, b, c)
	for day := range 4 {
		enqueue(t, n, "mail", 1)
		m.step(t.Context())
		if day == 0 {
			hide(t, b, saves(t, b)[0].Name)
		}
		c.advance(25 * time.Hour)
	}
	if v, _ := m.value(t, "rowlock_backup_failures_total"); v != 0 {
		t.Errorf("%v failures", v)
	}
	good, hidden := 0, 0
	for _, e := range saves(t, b) {
		switch {
		case e.Good():
			good++
		case errors.Is(e.Err, bucket.ErrUnreadable):
			hidden++
		}
	}
	if good != 2 || hidden != 1 {
		t.Errorf("got %d good and %d unreadable backups, want 2 and 1", good, hidden)
	}
	if o, err := Find(t.Context(), addressOf(t, b), Latest, "", archive.Keys{}); err != nil {
		t.Errorf("latest: %v", err)
	} else {
		o.Close()
	}
}

// TestUnreadableDirectoryPreventsPruning checks that none of a cluster's archives are pruned while one of its directories is unreadable.
func TestUnreadableDirectoryPreventsPruning(t *testing.T) {
	b := directory(t)
	saved, err := Save(t.Context(), fake(nil, agreed, ""), b, opts())
	must(t, err)
	cluster := saved.Manifest.ClusterID
	hide(t, b, cluster+"/"+archive.Log)
	old := saves(t, b)
	if len(old) != 2 || old[1].Kind != Unknown || old[1].ClusterID != cluster {
		t.Fatalf("%+v", old)
	}
	older, newer, newest := full(1, 9), full(2, 8), full(3, 7)
	newer.ClusterID, newest.ClusterID = "other", "other"
	for _, d := range Plan([]Entry{older, old[0], old[1], newer, newest}, Policy{Last: 1}) {
		if want := d.ClusterID == "other" && d.Index == 2; d.Remove != want {
			t.Errorf("%s: removed %t: %s", d.Name, d.Remove, d.Why)
		}
	}
}
