package main

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/store"
)

// withDamagedPayload returns the data directory of a stopped server, in which one of two pending tasks
// is damaged.
func withDamagedPayload(t *testing.T) (d *destination, dir string) {
	t.Helper()
	dir = t.TempDir()
	server := started(t, "server", "--data-dir", dir, "--node-id", "n1", "--bootstrap-expect", "1")
	d = &destination{t: t, addr: server.API}
	d.want(0, "", "enqueue", "mail", "--payload", `"in-the-payload"`)
	d.want(0, "", "enqueue", "mail")
	server.stop()
	flipInPlace(t, store.Dir(dir).State(), "in-the-payload")
	return d, dir
}

func TestRecoverRefusesDamagedFiles(t *testing.T) {
	t.Parallel()
	d, dir := withDamagedPayload(t)
	d.want(4, "rowlock check --repair --data-dir "+dir, "cluster", "recover", "--data-dir", dir, "--yes")

	d.want(1, "1 finding", "check", "--data-dir", dir)
	d.want(0, "repaired", "check", "--repair", "--data-dir", dir, "--yes")
	if mark := store.ReadDamageMark(dir); mark != nil {
		t.Errorf("the repaired member is marked as damaged: %+v", mark)
	}
	d.want(0, "recovered", "cluster", "recover", "--data-dir", dir, "--yes")
}

func TestMemberKnowsTheDamageThatACheckFound(t *testing.T) {
	t.Parallel()
	d, dir := withDamagedPayload(t)
	d.want(1, "1 finding", "check", "--data-dir", dir)

	server := started(t, "server", "--data-dir", dir, "--node-id", "n1")
	defer server.stop()
	d.addr = server.API
	if _, members, _ := call(d.addr, "cluster", "members"); !strings.Contains(members, "damaged") {
		t.Errorf("the member is not shown as damaged:\n%s", members)
	}
	d.want(1, "no other member has the data, so restore a backup", "check")
}

func TestCheckDoesNotMarkARestoredDirectory(t *testing.T) {
	t.Parallel()
	d, dir := newDamagedDestination(t), t.TempDir()
	d.want(0, "", "backup", "restore", "--from", d.dir, "--data-dir", dir, "--node-id", "n1", "--yes")
	d.want(1, "there is no log", "check", "--data-dir", dir)
	if mark := store.ReadDamageMark(dir); mark != nil {
		t.Errorf("it is marked as damaged: %+v", mark)
	}
}
