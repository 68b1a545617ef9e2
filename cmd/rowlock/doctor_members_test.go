package main

import (
	"encoding/json"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/doctor"
	"github.com/rowlock/rowlock/internal/test/eventually"
)

// diagnose runs a command of the doctor, and returns its exit code and the findings of one check as "grade subject: found".
func diagnose(t *testing.T, addr, check string, args ...string) (code int, lines []string) {
	t.Helper()
	code, out, stderr := run(t, addr, slices.Concat([]string{"doctor"}, args, []string{"-o", "json"})...)
	var all []doctor.Finding
	if err := json.Unmarshal([]byte(out), &all); err != nil {
		t.Fatalf("%v: %s", err, stderr)
	}
	for _, f := range all {
		if f.Check == check {
			lines = append(lines, string(f.Grade)+" "+f.Subject+": "+f.Found)
		}
	}
	return code, lines
}

func hasPrefix(lines []string, prefix string) bool {
	return slices.ContainsFunc(lines, func(line string) bool { return strings.HasPrefix(line, prefix) })
}

// awaitListed waits until the leader has learned a member's API address, by which the doctor finds the member.
func awaitListed(t *testing.T, leader, member *booted, admin []string) {
	t.Helper()
	eventually.True(t, "the leader lists "+member.API, func() bool {
		return strings.Contains(mustRun(t, leader.API, append([]string{"cluster", "members", "-o", "json"}, admin...)...), `"`+member.API+`"`)
	})
}

// alternate starts a load balancer that sends each connection to the next target, and returns its address.
func alternate(t *testing.T, targets ...string) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	t.Cleanup(func() { listener.Close() })
	pipe := func(to, from net.Conn) {
		io.Copy(to, from)
		to.Close()
	}
	running.Go(func() {
		for turn := 0; ; turn++ {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", targets[turn%len(targets)])
			if err != nil {
				client.Close()
				continue
			}
			running.Go(func() { pipe(client, server) })
			running.Go(func() { pipe(server, client) })
		}
	})
	return listener.Addr().String()
}

func TestDoctorFindsAnOpenFollower(t *testing.T) {
	t.Parallel()
	token, admin, server := tlsCluster(t)
	leader := started(t, server("leader", token, "--bootstrap-expect=1")...)
	stopLeader := sync.OnceFunc(func() { leader.stop() })
	defer stopLeader()
	open := started(t, server("open", reachablePort, "--insecure", "--join", leader.API)...)
	defer open.stop()
	awaitListed(t, leader, open, admin)
	scoped := filepath.Join(t.TempDir(), "token")
	mustRun(t, leader.API, append([]string{"token", "create", "mail", "--role=viewer", "--queues=mail", "--out", scoped}, admin...)...)

	expect := func(when, addr string, flags []string, want ...string) {
		t.Helper()
		code, found := diagnose(t, addr, "access", append([]string{"security"}, flags...)...)
		if code != cli.ExitFailed || slices.ContainsFunc(want, func(prefix string) bool { return !hasPrefix(found, prefix) }) {
			t.Errorf("%s: exit code %d and %q, want a failure and %q", when, code, found, want)
		}
	}
	expect("with an admin token", leader.API, admin, "ok leader:", "bad open: no tokens")
	expect("with a scoped token", leader.API, append(slices.Clone(admin), "--token-file", scoped), "ok leader:", "bad open: no tokens")
	expect("without a token or CA", open.API, nil, "bad open: no tokens")
	for turn := range 5 { // the open member gets one connection in five
		targets := slices.Repeat([]string{leader.API}, 5)
		targets[turn] = open.API
		expect("through a load balancer", alternate(t, targets...), admin, "ok leader:", "bad open: no tokens")
	}
	if _, found := diagnose(t, leader.API, "settings", "security"); !hasPrefix(found, "unknown members: cannot discover") {
		t.Errorf("without a token, got %q, want the other members to be unknown", found)
	}
	stopLeader()
	expect("without a leader", open.API, admin, "bad open: no tokens")
}

func TestDoctorComparesMembers(t *testing.T) {
	t.Parallel()
	token, admin, server := tlsCluster(t)
	dir := filepath.Dir(admin[1])
	mustRun(t, "", "cert", "issue", "--dir", dir, "--ca", dir, "--name", "operator")
	admin = append(admin, "--tls-cert", filepath.Join(dir, "operator.pem"), "--tls-key", filepath.Join(dir, "operator.key"))
	copies := t.TempDir()
	same := []string{token, requireCertificates, "--backup-to", copies, "--archive-to", copies}
	leader := started(t, server("n1", append(same, "--bootstrap-expect=1")...)...)
	defer leader.stop()
	follower := started(t, server("n2", append(same, "--join", leader.API)...)...)
	defer follower.stop()
	awaitListed(t, leader, follower, admin)

	expect := func(when string, flags []string, want ...string) {
		t.Helper()
		for _, command := range [][]string{nil, {"security"}} {
			_, found := diagnose(t, leader.API, "settings", append(command, flags...)...)
			found = slices.DeleteFunc(found, func(line string) bool { return !strings.Contains(line, " members: ") })
			if !slices.Equal(found, want) {
				t.Errorf("%s, doctor %v found %q, want %q", when, command, found, want)
			}
		}
	}
	expect("with equal flags", admin, "ok members: they agree on whether to use tokens, client certificates, backups and archiving")

	viewer := filepath.Join(dir, "viewer")
	mustRun(t, leader.API, append([]string{"token", "create", "viewer", "--role=viewer", "--out", viewer}, admin...)...)
	expect("with a viewer's token", append(slices.Clone(admin), "--token-file", viewer), "unknown members: cannot compare the settings of n1, n2")

	replacement := started(t, server("n3", token, "--accept-anonymous", "--join", leader.API)...)
	stopReplacement := sync.OnceFunc(func() { replacement.stop() })
	defer stopReplacement()
	awaitListed(t, leader, replacement, admin)
	expect("with other flags", admin,
		"warning members: they differ in tokens: optional on n3; required on n1, n2",
		"warning members: they differ in client certificates: off on n3; required on n1, n2",
		"warning members: they differ in backups: enabled on n1, n2; off on n3",
		"warning members: they differ in archiving: enabled on n1, n2; off on n3")
	if code, _ := diagnose(t, leader.API, "settings", append([]string{"security"}, admin...)...); code != cli.ExitDone {
		t.Errorf("the differences cause the exit code %d", code)
	}

	stopReplacement()
	expect("while a member is down", admin, "unknown members: cannot compare the settings of n3")
}
