package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"testing"

	"github.com/rowlock/rowlock/internal/render"
)

// TestSigningKeyRotation changes the key of a cron job twice, and restores the state of each key's period.
func TestSigningKeyRotation(t *testing.T) {
	t.Parallel()
	server := started(t, "dev", "--data-dir", t.TempDir())
	defer server.stop()
	d, first := &destination{t: t, addr: server.API, dir: t.TempDir()}, t.TempDir()
	encrypt, identity := "--recipient="+d.keygen(first), "--identity="+first+"/backup.agekey"
	var verify, points []string
	withKeys := func(args ...string) []string { return append(args, verify...) }
	for range 3 {
		keys := t.TempDir()
		d.keygen(keys)
		sign := "--sign-key=" + keys + "/backup-sign.key"
		verify = append(verify, "--verify-key="+keys+"/backup-sign.pub")
		d.want(0, "", "enqueue", "mail")
		d.want(0, "", "backup", "save", "--to", d.dir, encrypt, sign)
		d.want(0, "", "enqueue", "mail")
		out := d.want(0, "", withKeys("backup", "log", "--to", d.dir, encrypt, sign)...)
		points = append(points, regexp.MustCompile(`up to (\d+)`).FindStringSubmatch(out)[1])
	}
	for i, point := range points {
		d.want(0, fmt.Sprint(2*i+2, " live tasks"), withKeys("backup", "restore", "--from", d.dir, identity, "--dry-run", "--to-index", point)...)
	}
	d.want(0, "Extracted 2 tasks", withKeys("backup", "extract", "--from", d.dir, identity, "--to-index", points[0])...)
	d.want(0, `"fulls": 3`, withKeys("backup", "coverage", "--from", d.dir, "-o", "json")...)
	d.want(0, "3 full backups", withKeys("backup", "verify", "--log", "--from", d.dir, identity)...)
	d.want(1, "an unknown key", "backup", "verify", "--log", "--from", d.dir, identity, verify[0], verify[2])

	d.want(0, "  unknown key  ", "backup", "list", "--from", d.dir, verify[2])
	var list []render.Backup
	out := d.want(0, "", "backup", "list", "--from", d.dir, "--logs", verify[2], "-o", "json")
	if err := json.Unmarshal([]byte(out), &list); err != nil || len(list) != 6 {
		t.Fatalf("got %v, want three backups and three log archives in:\n%s", err, out)
	}
	for i, b := range list {
		if unknown := i%3 < 2; !b.Encrypted || b.SignedBy == "" || b.UnknownSigner != unknown || (b.Problem != "") != unknown {
			t.Errorf("got %+v, want it encrypted and signed, with an unknown signer: %t", b, unknown)
		}
	}
	d.want(0, "4 removed, 2 kept", withKeys("backup", "prune", "--from", d.dir, identity, "--keep-last", "1", "--archive-keep", "0", "--yes")...)
}
