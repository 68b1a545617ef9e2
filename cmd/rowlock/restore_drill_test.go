package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// TestDrillHasNoOutwardEffects runs a restored copy with settings that name production's resources.
func TestDrillHasNoOutwardEffects(t *testing.T) {
	t.Parallel()
	var calls atomic.Int32
	pager := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { calls.Add(1) }))
	defer pager.Close()
	production := started(t, "dev", "--data-dir", t.TempDir())
	defer production.stop()
	d, data, outside := &destination{t: t, addr: production.API, dir: t.TempDir()}, t.TempDir(), t.TempDir()
	hook := filepath.Join(t.TempDir(), "hook")
	write(t, hook, pager.URL)
	d.want(0, "", "alert", "put", "all", "--age", "24h", "--url-file", hook)
	d.want(0, "", "alert", "test", "all")
	d.want(0, "", "enqueue", "mail")
	d.want(0, "", "backup", "save", "--to", d.dir)

	raft := reserve(t, 1)[0]
	args := []string{
		"server", "--drill", "--data-dir", data, "--node-id", "drill", "--raft-addr", raft,
		"--join", production.API, "--bootstrap-expect", "3", "--advertise-host", "127.0.0.9", "--statefulset", "rowlock/rowlock",
		"--backup-to", outside + "/backups", "--archive-to", outside + "/log", "--archive-keep", "2w", "--audit-file", outside + "/audit",
		"--with-worker", "--queues", "mail", "--http", pager.URL,
	}
	d.want(4, "no state in data directory", args...)
	d.want(0, "1 live task", "backup", "restore", "--from", d.dir, "--data-dir", data, "--node-id", "drill", "--advertise-raft", raft, "--yes")
	drill := started(t, args...)
	defer drill.stop()
	d.addr = drill.API
	d.want(0, "resumed", "cluster", "resume")
	d.want(4, "the server runs with --drill", "alert", "test", "all")
	if members := d.want(0, drill.API, "cluster", "members"); strings.Contains(members, "127.0.0.9") {
		t.Errorf("the copy advertises production's host:\n%s", members)
	}
	d.want(0, "[]", "workers", "list", "-o", "json")
	if files, err := os.ReadDir(outside); err != nil || len(files) > 0 || calls.Load() != 1 {
		t.Errorf("got the files %v (%v) and %d requests, want only production's test notification", files, err, calls.Load())
	}
}

func TestPruneAllRemovesAnEarlierCluster(t *testing.T) {
	t.Parallel()
	d := newDamagedDestination(t, 1)
	home := filepath.Dir(filepath.Dir(d.fulls[0]))
	old := filepath.Base(home)
	write(t, home+"/keys.json", "{}")
	write(t, home+"/notes.txt", "not a backup")
	server := started(t, "dev", "--data-dir", t.TempDir())
	defer server.stop()
	d.addr = server.API
	prune := func(code int, text string, args ...string) {
		t.Helper()
		d.want(code, text, append([]string{"backup", "prune", "--from", d.dir, "--all"}, args...)...)
	}
	prune(2, "requires --cluster-id", "--yes")
	prune(2, "keeps nothing", "--cluster-id", old, "--keep-last", "1", "--yes")
	prune(4, "has no valid backup", "--cluster-id", old, "--yes")

	d.want(0, "", "enqueue", "mail")
	_, name, _ := strings.Cut(d.want(0, "", "backup", "save", "--to", d.dir, "-o", "json"), `"name": "`)
	name, _, _ = strings.Cut(name, `"`)
	current, _, _ := strings.Cut(name, "/")
	prune(4, "is the running cluster", "--cluster-id", current, "--yes")
	prune(3, "has none", "--cluster-id", current+"/", "--yes")
	file := filepath.Join(d.dir, name)
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	intact := string(content)
	content[100] ^= 1
	write(t, file, string(content))
	prune(4, "archive is damaged", "--cluster-id", old, "--yes")
	write(t, file, intact)

	prune(2, "--yes", "--cluster-id", old)
	prune(0, "6 to remove", "--cluster-id", old, "--dry-run")
	prune(0, "6 removed", "--cluster-id", old, "--yes")
	nested, _ := filepath.Glob(home + "/*/*")
	if top, _ := filepath.Glob(home + "/*.*"); len(nested) > 0 || len(top) != 1 || filepath.Base(top[0]) != "notes.txt" {
		t.Errorf("got %v and %v, want only notes.txt", top, nested)
	}
	d.want(0, "1 live task", "backup", "restore", "--from", d.dir, "--dry-run")
}
