package backup

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
	"github.com/rowlock/rowlock/store/bucket/buckettest"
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
		m.poll(t.Context())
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
	if o, err := Find(t.Context(), bucket.Open, addressOf(t, b), Latest, "", archive.Keys{}); err != nil {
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

// TestPruningKeepsLogOfUnreadableBackup checks that the log after a backup that cannot be verified is always kept up to the next backup,
// and beyond it for as long as the policy would keep the former.
func TestPruningKeepsLogOfUnreadableBackup(t *testing.T) {
	for _, cause := range []error{bucket.ErrUnreadable, archive.ErrSignature, archive.ErrKey, archive.ErrFormat, archive.ErrDamaged} {
		list := []Entry{
			full(10, 2, func(e *Entry) { e.Err, e.Manifest = cause, archive.Manifest{} }), full(20, 1), full(30, 1), full(40, 0),
			logs(archive.Timeline0, 1, 10), logs(archive.Timeline0, 11, 20), logs(archive.Timeline0, 21, 30), logs(archive.Timeline0, 31, 40),
		}
		for daily, want := range map[int]string{3: "10 30 40 log 11-20 log 21-30 log 31-40", 2: "10 30 40 log 11-20 log 31-40", 1: "10 40 log 11-20"} {
			if got := kept(Plan(list, Policy{Daily: daily})); got != want {
				t.Errorf("%v, %d daily backups: kept %q, want %q", cause, daily, got, want)
			}
		}
	}
}

// TestPruningKeepsBackupAfterColdLog checks that a backup is kept if the log that would replace it cannot be read.
func TestPruningKeepsBackupAfterColdLog(t *testing.T) {
	list := []Entry{full(10, 9), full(20, 1), full(30, 0), logs(archive.Timeline0, 11, 20), logs(archive.Timeline0, 21, 30)}
	policy := Policy{Last: 1, Moments: 1000 * 24 * time.Hour}
	if got := kept(Plan(list, policy)); got != "10 30 log 11-20 log 21-30" {
		t.Fatalf("with a readable log: kept %q, want all but 20", got)
	}
	b, err := bucket.Open(t.Context(), buckettest.Serve(t, "", buckettest.Refuse(http.StatusForbidden, "InvalidObjectState", func(r *http.Request) bool {
		return r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, list[3].Name)
	})))
	must(t, err)
	_, err = b.Put(t.Context(), list[3].Name, strings.NewReader("cold"))
	must(t, err)
	plan, err := planWithReadableLogs(t.Context(), b, list, archive.Keys{}, policy)
	if got := kept(plan); err != nil || got != "10 20 30 log 11-20 log 21-30" {
		t.Errorf("kept %q with %v, want all", got, err)
	}
}

// TestReplacingFulls checks which backups are read before pruning: the neighbors of what is removed, and no others.
func TestReplacingFulls(t *testing.T) {
	list := []Entry{full(10, 4), full(20, 3), full(30, 2), full(40, 1), full(50, 0), logs(archive.Timeline0, 11, 20)}
	for removed, want := range map[int]string{-1: "", 0: "20", 2: "20 40", 4: "40", 5: "20"} {
		var plan, read []Decision
		for i := range list {
			plan = append(plan, Decision{Entry: &list[i], Remove: i == removed})
		}
		for _, e := range replacingFulls(plan) {
			read = append(read, Decision{Entry: e})
		}
		if got := kept(read); got != want {
			t.Errorf("removing archive %d: reads %q, want %q", removed, got, want)
		}
	}
}
