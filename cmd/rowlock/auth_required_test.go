package main

import (
	"context"
	"encoding/json"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/doctor"
	"github.com/rowlock/rowlock/internal/test/eventually"
)

// reachablePort counts as reachable, as every host name but localhost does, yet it is on loopback.
const reachablePort = "--http-addr=LOCALHOST:0"

const requireCertificates = "--tls-require-client-cert"

// mustRun runs a command that must succeed, and returns its output.
func mustRun(t *testing.T, addr string, args ...string) string {
	t.Helper()
	code, stdout, stderr := run(t, addr, args...)
	if code != cli.ExitDone {
		t.Fatalf("%v: exit code %d: %s", args, code, stderr)
	}
	return stdout
}

// memberTLS creates a CA and a member's certificate in dir, and returns the server's flags.
func memberTLS(t *testing.T, dir string) []string {
	t.Helper()
	mustRun(t, "", "cert", "init", "--dir", dir)
	mustRun(t, "", "cert", "issue", "--dir", dir, "--member", "--name", "server")
	return []string{"--tls-cert", filepath.Join(dir, "server.pem"), "--tls-key", filepath.Join(dir, "server.key"), "--tls-ca", filepath.Join(dir, "ca.pem")}
}

// checkStart starts and stops the server n1, and checks whether it refuses to run without authentication.
func checkStart(t *testing.T, dataDir, when string, refused bool, flags ...string) {
	t.Helper()
	s, err := boot(append([]string{"server", "--data-dir", dataDir, "--node-id", "n1", "--bootstrap-expect", "1"}, flags...)...)
	if err == nil {
		s.stop()
	}
	if (err != nil) != refused || refused && !strings.Contains(err.Error(), "neither a bootstrap token nor required client certificates") {
		t.Fatalf("%s: got %v, want a refusal: %t", when, err, refused)
	}
}

func TestEveryReachableStartNeedsCredentials(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	data, token, tls := filepath.Join(dir, "data"), "--bootstrap-token-file="+filepath.Join(dir, "token"), memberTLS(t, dir)
	mustRun(t, "", "token", "new", "--out", filepath.Join(dir, "token"))
	reachableWithTLS := func(flags ...string) []string { return slices.Concat(tls, flags, []string{reachablePort}) }
	checkStart(t, data, "a new server", true, reachablePort)
	checkStart(t, data, "on loopback", false)
	checkStart(t, data, "after a start on loopback", true, reachablePort)
	checkStart(t, data, "with --insecure", false, reachablePort, "--insecure")
	checkStart(t, data, "after a start with --insecure", true, reachablePort)
	checkStart(t, data, "with only TLS", true, reachableWithTLS()...)

	// The steps of the migrations in the guides.
	checkStart(t, data, "while TLS is enabled first", false, reachableWithTLS("--tls-accept-plaintext", "--insecure")...)
	checkStart(t, data, "while tokens are enabled", false, reachablePort, token, "--accept-anonymous")
	checkStart(t, data, "with a token", false, reachablePort, token)
	checkStart(t, data, "while TLS is enabled second", false, reachableWithTLS(token, "--tls-accept-plaintext")...)
	checkStart(t, data, "while both are enabled", false, reachableWithTLS(token, "--tls-accept-plaintext", "--accept-anonymous")...)
	checkStart(t, data, "with client certificates", false, reachableWithTLS(requireCertificates)...)
	checkStart(t, data, "on loopback again", true)
	checkStart(t, data, "on loopback with --insecure", false, "--insecure")
	checkStart(t, data, "on loopback after that", false)
}

// checkJoin starts and stops a server, and checks whether it refuses to join without authentication.
func checkJoin(t *testing.T, when string, refused bool, args []string) {
	t.Helper()
	s, err := boot(args...)
	if err == nil {
		s.stop()
	}
	if (err != nil) != refused || refused && !strings.Contains(err.Error(), "the cluster requires tokens") {
		t.Errorf("%s: got %v, want a refusal: %t", when, err, refused)
	}
}

// tlsCluster creates credentials. It returns the flags for a token and for an admin, and a function that returns a server's arguments.
func tlsCluster(t *testing.T) (token string, admin []string, server func(name string, flags ...string) []string) {
	t.Helper()
	dir := t.TempDir()
	tls, file := memberTLS(t, dir), filepath.Join(dir, "token")
	mustRun(t, "", "token", "new", "--out", file)
	admin = []string{"--token-file", file, "--tls-ca", filepath.Join(dir, "ca.pem")}
	server = func(name string, flags ...string) []string {
		return slices.Concat([]string{"server", "--node-id", name, "--data-dir", filepath.Join(dir, name), "--max-voters", "1"}, tls, flags)
	}
	return "--bootstrap-token-file=" + file, admin, server
}

func TestClientCertificatesDoNotReplaceTokens(t *testing.T) {
	t.Parallel()
	token, _, server := tlsCluster(t)
	leader := started(t, server("leader", token, requireCertificates, "--bootstrap-expect=1")...)
	defer leader.stop()
	join := "--join=" + leader.API
	code, stderr := refusal(t, server("replacement", reachablePort, join, requireCertificates))
	if code != cli.ExitRefused || !strings.Contains(stderr, "the cluster requires tokens, but this server has no bootstrap token") {
		t.Errorf("without the token: exit code %d: %s", code, stderr)
	}
	checkJoin(t, "at its second start", true, server("replacement", reachablePort, join, requireCertificates))
	checkJoin(t, "with the token", false, server("replacement", reachablePort, join, requireCertificates, token))
	checkJoin(t, "as a member", false, server("replacement", reachablePort, join, requireCertificates))
	checkJoin(t, "with --insecure", false, server("insecure", reachablePort, join, requireCertificates, "--insecure"))
	checkJoin(t, "with --accept-anonymous", false, server("anonymous", reachablePort, join, requireCertificates, token, "--accept-anonymous"))

	open := started(t, server("loopback", join, requireCertificates)...)
	defer open.stop()
	checkJoin(t, "through a member without the token", true, server("indirect", reachablePort, "--join", open.API, requireCertificates))
}

// refusal runs a server that should refuse to join, and returns its exit code and log. It stops a server that keeps running.
func refusal(t *testing.T, args []string) (code int, log string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	var stderr strings.Builder
	args = append(args, "--api-addr=127.0.0.1:0", "--raft-addr=127.0.0.1:0")
	code = Main(ctx, args, strings.NewReader(""), io.Discard, &stderr, nil)
	return code, stderr.String()
}

func TestJoinsAreAudited(t *testing.T) {
	t.Parallel()
	token, admin, server := tlsCluster(t)
	leader := started(t, server("leader", token, "--bootstrap-expect=1")...)
	defer leader.stop()
	join := "--join=" + leader.API
	joiner := started(t, server("joiner", token, join)...)
	defer joiner.stop()

	// A member repeats its request at every start, and a refused server does so until it is stopped.
	mustRun(t, leader.API, append([]string{"cluster", "join", joiner.API}, admin...)...)
	other := started(t, server("other", token, "--bootstrap-expect=1")...)
	defer other.stop()
	if code, _, _ := run(t, leader.API, append([]string{"cluster", "join", other.API}, admin...)...); code == cli.ExitDone {
		t.Fatal("the member of another cluster joined")
	}

	type record struct{ Action, Target, From, Outcome string }
	var records []record
	eventually.True(t, "the join is recorded", func() bool {
		out := mustRun(t, leader.API, append([]string{"audit", "list", "-o", "json"}, admin...)...)
		return json.Unmarshal([]byte(out), &records) == nil && len(records) > 0
	})
	want := record{Action: "join cluster", Target: "joiner, address " + joiner.Raft, From: "127.0.0.1", Outcome: "done"}
	if !slices.Equal(records, []record{want}) {
		t.Errorf("got %+v, want only %+v", records, want)
	}
}

func TestRemovedServerWithoutTokenDoesNotRejoin(t *testing.T) {
	t.Parallel()
	token, admin, server := tlsCluster(t)
	leader := started(t, server("leader", token, "--bootstrap-expect=1", "--accept-anonymous")...)
	checkJoin(t, "while tokens are being enabled", false, server("open", reachablePort, requireCertificates, "--join", leader.API))
	leader.stop()
	leader = started(t, server("leader", token)...)
	defer leader.stop()
	open := server("open", reachablePort, requireCertificates, "--join", leader.API)
	checkJoin(t, "as a member", false, open)
	mustRun(t, leader.API, append([]string{"cluster", "remove", "open", "--yes"}, admin...)...)
	checkJoin(t, "after its removal", true, open)
}

func TestRestoredDirectoryIsNotServedOpen(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	mustRun(t, "", "token", "new", "--out", file("token"))
	s := started(t, "dev", "--bootstrap-token-file", file("token"))
	mustRun(t, s.API, "backup", "save", "--to", file("saved.rowlock"), "--token-file", file("token"))
	s.stop()
	mustRun(t, "", "backup", "verify", "--from", file("saved.rowlock"))
	mustRun(t, "", "backup", "restore", "--from", file("saved.rowlock"), "--data-dir", file("data"), "--node-id", "n1",
		"--advertise-raft", "127.0.0.1:1", "--yes")

	checkStart(t, file("data"), "a drill on loopback", false, "--drill")
	checkStart(t, file("data"), "a reachable drill", true, "--drill", reachablePort)
	code, _, stderr := run(t, "", "server", "--data-dir", file("data"), "--node-id", "n1", "--credentials-dir", file("missing"),
		"--api-addr=127.0.0.1:0", "--raft-addr=127.0.0.1:0", reachablePort)
	if code != cli.ExitRefused || !strings.Contains(stderr, "into --credentials-dir "+file("missing")) || !strings.Contains(stderr, "--insecure") {
		t.Errorf("before the credentials are copied: exit code %d: %s", code, stderr)
	}
	flags := []string{"server", "--data-dir", file("data"), "--node-id", "n1", reachablePort}
	code, _, stderr = run(t, "", append(flags, "--api-addr=127.0.0.1:0", "--raft-addr=127.0.0.1:0")...)
	if code != cli.ExitRefused || !strings.Contains(stderr, "--tls-ca and --bootstrap-token-file") {
		t.Errorf("without --credentials-dir: exit code %d: %s", code, stderr)
	}
	s = started(t, append(flags, "--bootstrap-token-file", file("token"))...)
	code, _, stderr = run(t, s.API, "queue", "list")
	s.stop()
	if code == cli.ExitDone || !strings.Contains(stderr, "requires a token") {
		t.Errorf("with only the token, an anonymous request: exit code %d: %s", code, stderr)
	}
	if log := s.log.String(); !strings.Contains(log, "requires a token but not TLS") || strings.Contains(log, "has full access") {
		t.Errorf("with only the token, the server logs %s", log)
	}
	checkStart(t, file("data"), "as the chart runs it with insecure: true", false, reachablePort, "--insecure")
}

func TestDoctorNamesTokensCreatedWithoutAuthentication(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	bootstrap := filepath.Join(dir, "token")
	mustRun(t, "", "token", "new", "--out", bootstrap)
	admin, secured := "--token-file="+bootstrap, "--bootstrap-token-file="+bootstrap
	on := func(flags []string, commands ...string) {
		t.Helper()
		s := started(t, append([]string{"server", "--data-dir", filepath.Join(dir, "data"), "--node-id", "n1", "--bootstrap-expect", "1"}, flags...)...)
		defer s.stop()
		for _, c := range commands {
			mustRun(t, s.API, strings.Fields(strings.Replace(c, "ADMIN", admin, 1))...)
		}
	}
	on([]string{secured}, "token create honest --role admin ADMIN", "token create rotated --role admin ADMIN")
	on([]string{"--insecure"}, "token create open --role admin", "token create replaced --role admin", "token rotate rotated", "token create sso --role admin --subject x")
	on([]string{secured, "--accept-anonymous"}, "token create early --role admin", "token rotate replaced --overlap 0 ADMIN")

	s := started(t, "dev", "--data-dir", filepath.Join(dir, "data"), secured)
	defer s.stop()
	for _, command := range [][]string{{"doctor"}, {"doctor", "security"}} {
		_, out, _ := run(t, s.API, append(command, admin, "-o", "json")...)
		var all []doctor.Finding
		if err := json.Unmarshal([]byte(out), &all); err != nil {
			t.Fatal(err)
		}
		var named []string
		for _, f := range all {
			if strings.Contains(f.Found, "created without authentication") {
				named = append(named, f.Subject)
				if strings.Contains(f.Fix, "token rotate") && !strings.Contains(f.Fix, "--overlap 0") {
					t.Errorf("the fix leaves the token valid: %s", f.Fix)
				}
			}
		}
		if want := []string{"early", "open", "rotated", "sso"}; !slices.Equal(named, want) {
			t.Errorf("%v names %v, want %v", command, named, want)
		}
	}
}

func TestUnknownTokenNamesTheServer(t *testing.T) {
	t.Parallel()
	token, admin, server := tlsCluster(t)
	s := started(t, server("unrelated", token, "--bootstrap-expect=1")...)
	defer s.stop()
	other := filepath.Join(t.TempDir(), "token")
	mustRun(t, "", "token", "new", "--out", other)
	_, _, stderr := run(t, s.API, slices.Concat([]string{"queue", "list"}, admin, []string{"--token-file", other})...)
	if !strings.Contains(stderr, "refused by server unrelated") {
		t.Errorf("the error does not name the server: %s", stderr)
	}
}
