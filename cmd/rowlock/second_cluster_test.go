package main

import (
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/doctor"
	"github.com/rowlock/rowlock/raftfsm/stream"
)

// dialAsOtherCluster dials a Raft port without TLS as a member of another cluster, twice before it returns and then until the test ends.
func dialAsOtherCluster(t *testing.T, address string) {
	t.Helper()
	layer, err := stream.Listen(stream.Config{Addr: "127.0.0.1:0", ClusterID: "other", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	layer.DialPeer(t.Context(), address)
	layer.DialPeer(t.Context(), address)
	done := make(chan struct{})
	t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		defer layer.Close()
		for t.Context().Err() == nil {
			layer.DialPeer(t.Context(), address)
			time.Sleep(100 * time.Millisecond)
		}
	}()
}

// activateGuard dials a server as another cluster, and waits until the server reports it. A server rejects a dial before it records it.
func activateGuard(t *testing.T, s *booted) {
	t.Helper()
	dialAsOtherCluster(t, s.Raft)
	awaitFinding(t, s.API, "members of another cluster keep dialing it", "")
}

func TestRestoreWhileAnotherClusterDials(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := started(t, "server", "--data-dir", filepath.Join(dir, "data"), "--bootstrap-expect", "1")
	t.Cleanup(func() { s.stop() })
	mustRun(t, s.API, "enqueue", "mail")
	activateGuard(t, s)
	for end := time.Now().Add(waitTimeout); ; { // a stalled process may see a gap between the dials
		code, _, stderr := run(t, s.API, "queue", "list", "--call-timeout", "1s")
		if code == cli.ExitUnavailable && strings.Contains(stderr, "another cluster") {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("exit code %d, want a refusal: %s", code, stderr)
		}
	}
	for _, f := range findings(t, s.API) {
		if strings.Contains(f.Found, "rpc error") {
			t.Errorf("the doctor shows a raw error: %s", f.Found)
		}
	}
	mustRun(t, s.API, "cluster", "status")
	mustRun(t, s.API, "cluster", "members")
	mustRun(t, s.API, "backup", "save", "--to", filepath.Join(dir, "saved.rowlock"))
	mustRun(t, s.API, "backup", "restore", "--from", filepath.Join(dir, "saved.rowlock"), "--yes")
	mustRun(t, s.API, "cluster", "resume")
	mustRun(t, s.API, "enqueue", "mail")
}

func TestBackupSkipsASecondClusterAmongSeveralAddresses(t *testing.T) {
	t.Parallel()
	guarded := started(t, "server", "--data-dir", t.TempDir(), "--node-id", "guarded", "--bootstrap-expect", "1")
	t.Cleanup(func() { guarded.stop() })
	original := started(t, "server", "--data-dir", t.TempDir(), "--node-id", "original", "--bootstrap-expect", "1")
	activateGuard(t, guarded)
	both := guarded.API + "," + original.API
	saved := mustRun(t, both, "backup", "save", "--to", t.TempDir(), "-o", "json")
	if !strings.Contains(saved, `"original"`) {
		t.Errorf("the backup is not from the original cluster: %s", saved)
	}
	original.stop()
	code, _, stderr := run(t, both, "backup", "save", "--to", t.TempDir(), "--call-timeout", "300ms")
	if code != cli.ExitUnavailable {
		t.Errorf("while the original cluster is down: exit code %d: %s", code, stderr)
	}
}

func TestDialerWithoutACertificateDoesNotStopAServer(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := started(t, slices.Concat([]string{"server", "--data-dir", filepath.Join(dir, "data"), "--bootstrap-expect", "1"}, memberTLS(t, dir))...)
	t.Cleanup(func() { s.stop() })
	dialAsOtherCluster(t, s.Raft)
	mustRun(t, s.API, "enqueue", "mail", "--tls-ca", filepath.Join(dir, "ca.pem"))
}

func TestOnlyAReachableServerWaitsForFormerMembers(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]bool{"127.0.0.1:0": false, "LOCALHOST:0": true} { // see reachablePort
		s := started(t, "server", "--data-dir", t.TempDir(), "--bootstrap-expect", "1", "--insecure", "--raft-addr", address)
		s.stop()
		if got := strings.Contains(s.log.String(), "waiting for members of an earlier cluster"); got != want {
			t.Errorf("%s: waited: %t, want %t", address, got, want)
		}
	}
}

func TestDoctorWarnsOfAGrownClusterWithoutJoin(t *testing.T) {
	t.Parallel()
	first := started(t, "server", "--data-dir", t.TempDir(), "--node-id", "n1", "--bootstrap-expect", "1")
	defer first.stop()
	warned := func() (members []string) {
		for _, f := range findings(t, first.API) {
			if f.Check == "join" && f.Grade == doctor.Warning {
				members = append(members, f.Subject)
			}
		}
		return members
	}
	if got := warned(); len(got) > 0 {
		t.Errorf("a single server got a warning: %v", got)
	}
	second := started(t, "server", "--data-dir", t.TempDir(), "--node-id", "n2", "--join", first.API)
	defer second.stop()
	awaitFinding(t, first.API, "no --join", "restart it with --join")
	if got := warned(); slices.Contains(got, "n2") {
		t.Errorf("got warnings for %v, although n2 has --join", got)
	}
}

func TestJoiningTwoClustersIsRefused(t *testing.T) {
	t.Parallel()
	first := started(t, "server", "--data-dir", t.TempDir(), "--bootstrap-expect", "1")
	defer first.stop()
	second := started(t, "server", "--data-dir", t.TempDir(), "--bootstrap-expect", "1")
	defer second.stop()
	s, err := boot("server", "--data-dir", t.TempDir(), "--node-id", "new", "--join", first.API+","+second.API)
	if err == nil {
		s.stop()
		t.Fatal("the server joined")
	}
	for _, want := range []string{first.API + " is in ", second.API + " is in ", "only one cluster in --join"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestDoctorExaminesTheOriginalCluster(t *testing.T) {
	t.Parallel()
	guarded := started(t, "server", "--data-dir", t.TempDir(), "--node-id", "guarded", "--bootstrap-expect", "1")
	t.Cleanup(func() { guarded.stop() })
	first := started(t, "server", "--data-dir", t.TempDir(), "--node-id", "n1", "--bootstrap-expect", "1")
	defer first.stop()
	second := started(t, "server", "--data-dir", t.TempDir(), "--node-id", "n2", "--join", first.API)
	defer second.stop()
	activateGuard(t, guarded)
	_, report, _ := run(t, guarded.API+","+first.API, "doctor", "-o", "json")
	for text, want := range map[string]bool{
		"keep dialing it":             true,
		second.Raft:                   true, // only the original cluster lists it
		"election may be in progress": false,
		"the member's log and disk":   false,
	} {
		if strings.Contains(report, text) != want {
			t.Errorf("want %q in the report: %t: %s", text, want, report)
		}
	}
}
