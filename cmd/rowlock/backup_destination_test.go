package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/store/archive"
)

// destination is a directory of backups, and the server that commands use.
type destination struct {
	t         *testing.T
	addr, dir string
	fulls     []string // oldest first; they have 1, 2 and 3 tasks, and the log adds a fourth
}

// newDamagedDestination saves three verified backups and the log, and damages some of the backups.
func newDamagedDestination(t *testing.T, damaged ...int) *destination {
	t.Helper()
	server, err := boot("dev", "--data-dir", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer server.stop()
	d := &destination{t: t, addr: server.API, dir: t.TempDir()}
	d.want(0, "", "enqueue", "mail")
	for range 3 {
		d.want(0, "", "backup", "save", "--to", d.dir)
		d.want(0, "", "backup", "verify", "--from", d.dir)
		d.want(0, "", "enqueue", "mail")
		d.want(0, "", "backup", "log", "--to", d.dir)
	}
	d.fulls, _ = filepath.Glob(filepath.Join(d.dir, "*", "full", "*"))
	for _, i := range damaged {
		flipInBody(t, d.fulls[i], 100)
	}
	return d
}

// flipInBody flips a bit at the start of an archive, so that its manifest stays readable.
func flipInBody(t *testing.T, path string, at int) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[at] ^= 1
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

func (d *destination) want(code int, text string, args ...string) string {
	d.t.Helper()
	got, stdout, stderr := call(d.addr, args...)
	if got != code || !strings.Contains(stdout+stderr, text) {
		d.t.Fatalf("%q: got exit code %d, want %d and %q in:\n%s%s", args, got, code, text, stdout, stderr)
	}
	return stdout
}

func TestRestoreSkipsDamagedBackups(t *testing.T) {
	t.Parallel()
	d := newDamagedDestination(t, 1, 2)
	d.want(0, "4 live tasks", "backup", "restore", "--from", d.dir, "--dry-run")
	d.want(0, "archive is damaged", "backup", "restore", "--from", d.dir, "--dry-run", "--set-aside", filepath.Join(t.TempDir(), "aside"))
	index := strings.TrimLeft(strings.TrimSuffix(filepath.Base(d.fulls[1]), ".rowlock"), "0-")
	d.want(0, "Extracted 2 tasks", "backup", "extract", "--from", d.dir, "--to-index", index)

	// Without the log, the oldest backup has an older state, which must not be restored in place of the latest.
	if err := os.RemoveAll(filepath.Join(d.fulls[0], "..", "..", "log")); err != nil {
		t.Fatal(err)
	}
	d.want(1, "no earlier backup and its log lead to the same state", "backup", "restore", "--from", d.dir, "--dry-run")
}

// repack replaces a backup with a valid archive of a changed state file or manifest, as a damaged
// member of an earlier version could save.
func repack(t *testing.T, path string, change func(state []byte, m *archive.Manifest)) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	packed, err := os.ReadFile(path)
	check(err)
	from, err := archive.Open(bytes.NewReader(packed), int64(len(packed)), archive.Keys{})
	check(err)
	body, err := from.Body()
	check(err)
	defer body.Close()
	state, err := io.ReadAll(body)
	check(err)

	manifest := from.Manifest()
	change(state, &manifest)
	var out bytes.Buffer
	to, err := archive.Create(&out, archive.Options{})
	check(err)
	_, err = to.Write(state)
	check(err)
	_, err = to.Close(manifest)
	check(err)
	check(os.WriteFile(path, out.Bytes(), 0o600))
}

func TestRestoreSkipsBackupsWithCorruptContents(t *testing.T) {
	t.Parallel()
	d := newDamagedDestination(t)
	repack(t, d.fulls[2], func(state []byte, _ *archive.Manifest) {
		copy(state, bytes.ReplaceAll(state, []byte("mail"), []byte("nail")))
	})
	d.want(0, "corrupt", "backup", "restore", "--from", d.dir, "--dry-run")
	repack(t, d.fulls[1], func(_ []byte, m *archive.Manifest) { m.Hash = archive.HashText(1) })
	d.want(0, "4 live tasks", "backup", "restore", "--from", d.dir, "--dry-run")
}

func TestRestoreNamesTheLastPointBeforeADamagedLog(t *testing.T) {
	t.Parallel()
	d := newDamagedDestination(t)
	logs, _ := filepath.Glob(filepath.Join(d.dir, "*", "log", "*"))
	flipInBody(t, logs[len(logs)-1], 30)
	_, _, stderr := call(d.addr, "backup", "restore", "--from", d.dir, "--dry-run")
	_, index, found := strings.Cut(strings.TrimSpace(stderr), "pass --to-index ")
	if !found {
		t.Fatalf("got %q, want the flag that restores an earlier point", stderr)
	}
	d.want(0, "3 live tasks", "backup", "restore", "--from", d.dir, "--dry-run", "--to-index", index)
}

func TestRestoreSkipsABackupForAnotherKey(t *testing.T) {
	t.Parallel()
	d, keys := &destination{t: t, dir: t.TempDir()}, t.TempDir()
	d.want(0, "", "backup", "keygen", "--dir", keys)
	server := started(t, "server", "--data-dir", t.TempDir(), "--node-id", "n1", "--bootstrap-expect", "1", "--archive-to", d.dir)
	defer server.stop()
	d.addr = server.API
	archived := func(tasks string) {
		t.Helper()
		for end := time.Now().Add(waitTimeout); ; <-time.After(200 * time.Millisecond) {
			code, stdout, stderr := call(d.addr, "backup", "restore", "--from", d.dir, "--dry-run")
			if code == 0 && strings.Contains(stdout+stderr, tasks) {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("got exit code %d, want a restore of %s:\n%s%s", code, tasks, stdout, stderr)
			}
		}
	}
	d.want(0, "", "enqueue", "mail")
	d.await("full/*.rowlock")
	d.want(0, "", "enqueue", "mail")
	archived("2 live tasks")
	d.want(0, "", "enqueue", "mail")
	d.want(0, "", "backup", "save", "--to", d.dir, "--recipients-file", keys+"/backup.agepub")
	d.want(0, "", "enqueue", "mail")
	archived("4 live tasks")
}

func TestPruneKeepsWhatADamagedBackupWouldReplace(t *testing.T) {
	t.Parallel()
	d := newDamagedDestination(t, 2)
	d.want(0, "it is damaged", "backup", "prune", "--from", d.dir, "--keep-last", "1", "--archive-keep", "0", "--yes")
	d.want(0, "4 live tasks", "backup", "restore", "--from", d.dir, "--dry-run")
	if _, err := os.Stat(d.fulls[0]); !os.IsNotExist(err) {
		t.Errorf("the oldest backup: got %v, want it removed, because the second is intact", err)
	}
}

func TestFailedVerificationDeletesTheRecord(t *testing.T) {
	t.Parallel()
	d := newDamagedDestination(t, 2)
	for _, tt := range []struct {
		flag     string
		verified int
	}{{"--no-mark", 3}, {"--no-mark=false", 2}} {
		d.want(1, "archive is damaged", "backup", "verify", "--from", d.dir, tt.flag)
		list := d.want(0, "", "backup", "list", "--from", d.dir, "-o", "json")
		if got := strings.Count(list, `"verified": "`); got != tt.verified {
			t.Errorf("%s: got %d verified backups, want %d:\n%s", tt.flag, got, tt.verified, list)
		}
	}
}

// await returns the first file that matches a pattern in a cluster's directory.
func (d *destination) await(pattern string) string {
	d.t.Helper()
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); <-time.After(20 * time.Millisecond) {
		if files, _ := filepath.Glob(filepath.Join(d.dir, "*", pattern)); len(files) > 0 {
			return files[0]
		}
	}
	d.t.Fatalf("no file matches %s", pattern)
	return ""
}

func TestSignedDestination(t *testing.T) {
	t.Parallel()
	d, keys, other := &destination{t: t, dir: t.TempDir()}, t.TempDir(), t.TempDir()
	d.want(0, "", "backup", "keygen", "--dir", keys)
	d.want(0, "", "backup", "keygen", "--dir", other)
	server := started(t, "server", "--data-dir", t.TempDir(), "--node-id", "n1", "--bootstrap-expect", "1", "--backup-to", d.dir,
		"--backup-recipients-file", keys+"/backup.agepub", "--backup-sign-key", keys+"/backup-sign.key", "--backup-keep-last", "9")
	defer server.stop()
	d.addr = server.API
	d.await("keys.json")
	restore := []string{"backup", "restore", "--from", d.dir, "--dry-run", "--identity", keys + "/backup.agekey", "--verify-key", keys + "/backup-sign.pub"}
	sign := "--sign-key=" + keys + "/backup-sign.key"
	for _, command := range []string{"save", "drill", "log"} {
		d.want(0, "", "enqueue", "mail")
		d.want(4, "pass --sign-key", "backup", command, "--to", d.dir)
		d.want(4, "pass --recipients-file", "backup", command, "--to", d.dir, sign)
		if command != "drill" {
			d.want(0, "", "backup", command, "--to", d.dir, sign, "--recipients-file", keys+"/backup.agepub")
		}
	}
	d.want(0, "3 live tasks", restore...)
	d.wantEncrypted("--verify-key", keys+"/backup-sign.pub")

	// A wrong key is a failure, not a lack of backups.
	wrong := "--verify-key=" + other + "/backup-sign.pub"
	d.want(1, "isn't signed", "backup", "restore", "--from", d.dir, "--dry-run", "--identity", keys+"/backup.agekey", wrong)
	d.want(1, "isn't signed", "backup", "coverage", "--from", d.dir, wrong)

	// A backup for another recipient does not prevent a restore.
	d.want(0, "", "backup", "save", "--to", d.dir, sign, "--recipients-file", other+"/backup.agepub")
	d.want(0, "", "backup", "log", "--to", d.dir, sign, "--recipients-file", keys+"/backup.agepub")
	d.want(0, "3 live tasks", restore...)

	// A foreign log archive prevents a restore only until a signed backup supersedes it.
	d.dir = t.TempDir()
	d.want(0, "", "backup", "save", "--to", d.dir, "--sign-key", other+"/backup-sign.key")
	d.want(0, "", "backup", "verify", "--from", d.dir, "--verify-key", other+"/backup-sign.pub")
	restore = []string{"backup", "restore", "--from", d.dir, "--dry-run", "--verify-key", keys + "/backup-sign.pub"}
	d.want(0, "", "enqueue", "mail")
	d.want(0, "", "backup", "log", "--to", d.dir, "--sign-key", other+"/backup-sign.key")
	d.want(1, "isn't signed", restore...)
	d.want(0, "", "enqueue", "mail")
	d.want(0, "", "backup", "save", "--to", d.dir, "--sign-key", keys+"/backup-sign.key")
	d.want(0, "5 live tasks", restore...)
	d.want(1, "isn't signed", "backup", "coverage", "--from", d.dir, "--verify-key", keys+"/backup-sign.pub")
}

func TestCommandWithoutKeysUsesTheRecord(t *testing.T) {
	t.Parallel()
	d, keys, other := &destination{t: t, dir: t.TempDir()}, t.TempDir(), t.TempDir()
	recipient := d.keygen(keys)
	d.keygen(other)
	server := started(t, "server", "--data-dir", t.TempDir(), "--node-id", "n1", "--bootstrap-expect", "1", "--backup-to", d.dir,
		"--archive-recipients-file", keys+"/backup.agepub", "--backup-prune=false")
	defer server.stop()
	d.addr = server.API
	d.await("full/*.rowlock")
	for _, command := range []string{"save", "drill", "log"} {
		d.want(0, "", "enqueue", "mail")
		d.want(0, "keys.json: "+recipient, "backup", command, "--to", d.dir)
	}
	d.want(0, "3 live tasks", "backup", "restore", "--from", d.dir, "--dry-run", "--identity", keys+"/backup.agekey")
	d.wantEncrypted()

	// A command that has any key never takes another from the record.
	d.want(4, "pass --recipients-file", "backup", "save", "--to", d.dir, "--sign-key", other+"/backup-sign.key")
	d.want(0, "", "backup", "save", "--to", d.dir, "--recipients-file", other+"/backup.agepub")
	d.want(1, "can't be decrypted", "backup", "verify", "--from", d.dir, "--identity", keys+"/backup.agekey")

	if err := os.WriteFile(d.await("keys.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	d.want(0, "", "enqueue", "mail")
	d.want(4, "keys.json is damaged", "backup", "save", "--to", d.dir)
	d.want(0, "cannot read the recorded keys", "backup", "save", "--to", d.dir,
		"--recipients-file", keys+"/backup.agepub", "--sign-key", keys+"/backup-sign.key")
	d.wantEncrypted()
}

// keygen generates keys in dir, and returns the recipient.
func (d *destination) keygen(dir string) string {
	d.t.Helper()
	return strings.Fields(d.want(0, "recipient", "backup", "keygen", "--dir", dir))[1]
}

// TestManualBackupLeavesOtherJobsAlone checks that one encrypted backup changes nothing for a job without keys.
func TestManualBackupLeavesOtherJobsAlone(t *testing.T) {
	t.Parallel()
	server := started(t, "dev", "--data-dir", t.TempDir())
	defer server.stop()
	d, keys := &destination{t: t, addr: server.API, dir: t.TempDir()}, t.TempDir()
	encrypt := "--recipient=" + d.keygen(keys)
	d.want(0, "", "backup", "save", "--to", d.dir)
	d.want(0, "", "enqueue", "mail")
	d.want(0, "is known to have these recipients", "backup", "log", "--to", d.dir, encrypt)
	d.want(0, "", "backup", "save", "--to", d.dir, encrypt)
	d.want(0, "the newest unencrypted backup", "backup", "prune", "--from", d.dir, "--keep-last", "1", "--archive-keep", "0", "--yes")
	if files, _ := filepath.Glob(filepath.Join(d.dir, "*", "keys.json")); len(files) > 0 {
		t.Errorf("a command wrote %s", files)
	}
	d.want(0, "", "enqueue", "mail")
	d.want(0, "", "backup", "save", "--to", d.dir)
	d.want(0, "2 live tasks", "backup", "restore", "--from", d.dir, "--dry-run")
}

// TestSigningKeepsRecoveryWindow checks that a server's one set of keys protects its archive, and that pruning spares what preceded them.
func TestSigningKeepsRecoveryWindow(t *testing.T) {
	t.Parallel()
	d, keys := &destination{t: t, dir: t.TempDir()}, t.TempDir()
	d.keygen(keys)
	args := []string{"server", "--data-dir", t.TempDir(), "--node-id", "n1", "--bootstrap-expect", "1", "--archive-to", d.dir}
	server := started(t, args...)
	d.await("full/*.rowlock")
	d.want(0, "", "enqueue", "mail", "--addr", server.API)
	server.stop()
	plain, _ := filepath.Glob(filepath.Join(d.dir, "*", "*", "*.rowlock"))

	verify := "--verify-key=" + keys + "/backup-sign.pub"
	server = started(t, append(args, "--backup-recipients-file", keys+"/backup.agepub", "--backup-sign-key", keys+"/backup-sign.key")...)
	for end := time.Now().Add(waitTimeout); ; <-time.After(20 * time.Millisecond) {
		if code, _, _ := call("", "backup", "verify", "--from", d.dir, verify, "--identity", keys+"/backup.agekey"); code == 0 {
			break
		} else if time.Now().After(end) {
			t.Fatal("there is no signed backup")
		}
	}
	server.stop()
	d.want(0, `"encrypted": true`, "backup", "inspect", "--from", d.dir, verify, "-o", "json")
	d.want(0, "follows a backup that cannot be verified", "backup", "prune", "--from", d.dir, verify, "--keep-last", "1", "--archive-keep", "0", "--yes")
	for _, file := range plain {
		if _, err := os.Stat(file); err != nil {
			t.Error(err)
		}
	}
}

// wantEncrypted inspects every archive with the given flags.
func (d *destination) wantEncrypted(flags ...string) {
	d.t.Helper()
	files, _ := filepath.Glob(filepath.Join(d.dir, "*", "*", "*.rowlock"))
	for _, file := range files {
		d.want(0, `"encrypted": true`, append([]string{"backup", "inspect", "--from", file, "-o", "json"}, flags...)...)
	}
}

func TestServerWritesNothingWeaker(t *testing.T) {
	t.Parallel()
	d, keys := &destination{t: t, dir: t.TempDir()}, t.TempDir()
	d.want(0, "", "backup", "keygen", "--dir", keys)
	args := []string{"server", "--data-dir", t.TempDir(), "--node-id", "n1", "--bootstrap-expect", "1", "--archive-to", d.dir}
	server := started(t, append(args, "--archive-recipients-file", keys+"/backup.agepub")...)
	d.await("full/*.rowlock")
	server.stop()

	args = append(args, "--backup-to", d.dir)
	server = started(t, args...)
	d.want(0, "", "enqueue", "mail", "--addr", server.API)
	awaitFinding(t, server.API, "archiving the log is failing: the destination requires more protection", "")
	awaitFinding(t, server.API, "cannot use the destination: the destination requires more protection", "")
	server.stop()
	d.wantEncrypted()

	// Deleting the record lowers the protection, and a manual backup does not raise it again.
	if err := os.Remove(d.await("keys.json")); err != nil {
		t.Fatal(err)
	}
	server = started(t, args...)
	d.await("keys.json")
	d.want(0, "", "enqueue", "mail", "--addr", server.API)
	d.want(0, "", "backup", "save", "--to", d.dir, "--sign-key", keys+"/backup-sign.key", "--addr", server.API)
	server.stop()
	if log := server.log.String(); !strings.Contains(log, "the archive is complete") {
		t.Errorf("the archive is incomplete:\n%s", log)
	}
}

func TestPruneKeepsOtherClusters(t *testing.T) {
	t.Parallel()
	d := newDamagedDestination(t)
	server := started(t, "dev", "--data-dir", t.TempDir())
	defer server.stop()
	d.addr = server.API
	for range 2 {
		d.want(0, "", "enqueue", "mail")
		d.want(0, "", "backup", "save", "--to", d.dir)
	}
	other := filepath.Base(filepath.Dir(filepath.Dir(d.fulls[0])))
	d.want(0, other+"\n", "backup", "list", "--from", d.dir)
	prune := []string{"backup", "prune", "--from", d.dir, "--keep-last", "1", "--archive-keep", "0", "--yes"}
	d.want(2, "--cluster-id", append(prune, "--addr", reserve(t, 1)[0])...)
	d.want(0, "1 removed, 1 kept", prune...)
	if _, err := os.Stat(d.fulls[0]); err != nil {
		t.Errorf("the other cluster's oldest backup: %v", err)
	}
}

func TestRecoverRecommendsNewestState(t *testing.T) {
	t.Parallel()
	d, data, stale := &destination{t: t, dir: t.TempDir()}, t.TempDir(), t.TempDir()
	args := []string{"server", "--data-dir", data, "--node-id", "n1", "--bootstrap-expect", "1", "--archive-to", d.dir, "--archive-every", "1h"}
	server := started(t, args...)
	d.await("full/*.rowlock")
	server.stop()
	if err := os.CopyFS(stale, os.DirFS(data)); err != nil {
		t.Fatal(err)
	}
	server = started(t, args...)
	d.want(0, "", "enqueue", "mail", "--addr", server.API)
	server.stop()
	d.want(2, "No archive is newer", "cluster", "recover", "--data-dir", data, "--archive-to", d.dir)
	d.want(2, "may be newer", "cluster", "recover", "--data-dir", stale, "--archive-to", t.TempDir())
	advice := d.want(0, "The archive is newer", "cluster", "recover", "--data-dir", stale, "--backup-to", d.dir, "--yes", "-o", "json")
	if !strings.Contains(advice, "newer_archive") {
		t.Errorf("got %s, want newer_archive", advice)
	}

	args[2] = stale
	old := filepath.Base(filepath.Dir(d.await("full")))
	server = started(t, args...)
	d.want(0, "1 live task", "backup", "restore", "--from", d.dir, "--cluster-id", old, "--yes", "--addr", server.API)
	awaitFinding(t, server.API, "has been suspended", "rowlock cluster resume")
	server.stop()
	if log := server.log.String(); !strings.Contains(log, "the archive may be incomplete") {
		t.Errorf("the suspended member did not report its unarchived log:\n%s", log)
	}
}

func TestVerifyChecksEveryCluster(t *testing.T) {
	t.Parallel()
	d, newer := newDamagedDestination(t), newDamagedDestination(t)
	if err := os.CopyFS(d.dir, os.DirFS(newer.dir)); err != nil {
		t.Fatal(err)
	}
	d.want(0, "other_clusters", "backup", "verify", "--from", d.dir, "-o", "json")

	flipInBody(t, d.fulls[2], 100)
	d.want(1, filepath.Base(d.fulls[2]), "backup", "verify", "--from", d.dir)
	d.want(1, filepath.Base(d.fulls[2]), "backup", "verify", d.dir)
	id := filepath.Base(filepath.Dir(filepath.Dir(newer.fulls[0])))
	d.want(0, "sound", "backup", "verify", "--from", d.dir, "--cluster-id", id)
}

func TestVerifyFailsIfAClusterHasLostItsBackups(t *testing.T) {
	t.Parallel()
	d, other := newDamagedDestination(t), newDamagedDestination(t)
	id := filepath.Base(filepath.Dir(filepath.Dir(other.fulls[0])))
	remove := func(name string) {
		if err := os.RemoveAll(filepath.Join(d.dir, id, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.CopyFS(d.dir, os.DirFS(other.dir)); err != nil {
		t.Fatal(err)
	}

	remove("full")
	d.want(1, "cluster "+id+" has lost all its full backups", "backup", "verify", "--from", d.dir)
	remove("verified") // as at a destination that has only ever had its log
	d.want(0, "cluster "+id+" has only a log archive", "backup", "verify", "--from", d.dir)
}

func TestVerifyIgnoresARetiredCluster(t *testing.T) {
	t.Parallel()
	d := newDamagedDestination(t)
	retired := filepath.Base(filepath.Dir(filepath.Dir(d.fulls[0])))
	server := started(t, "dev", "--data-dir", t.TempDir())
	defer server.stop()
	d.addr = server.API
	d.want(0, "", "backup", "save", "--to", d.dir)
	d.want(0, "removed", "backup", "prune", "--from", d.dir, "--cluster-id", retired, "--all", "--yes")
	if code, out, errs := call(d.addr, "backup", "verify", "--from", d.dir); code != 0 || strings.Contains(out+errs, retired) {
		t.Errorf("got exit code %d:\n%s%s", code, out, errs)
	}
}
