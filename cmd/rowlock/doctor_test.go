package main

import (
	"encoding/json"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/doctor"
	"github.com/rowlock/rowlock/internal/test/faultproxy"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// waitTimeout limits the wait for an expected condition. It is long enough for a heavily loaded machine.
const waitTimeout = time.Minute

// findings runs the doctor and returns the findings that are not Good.
func findings(t *testing.T, addr string, flags ...string) (list []doctor.Finding) {
	t.Helper()
	code, out, stderr := run(t, addr, append([]string{"doctor", "-o", "json"}, flags...)...)
	var all []doctor.Finding
	if err := json.Unmarshal([]byte(out), &all); err != nil || code != cli.ExitDone && code != cli.ExitFailed {
		t.Fatalf("exit code %d, %v: %s", code, err, stderr)
	}
	for _, f := range all {
		if f.Grade != doctor.Good {
			list = append(list, f)
		}
	}
	return list
}

// awaitFinding waits until the doctor reports a finding that contains cause and fix, and returns the finding's complete fix.
func awaitFinding(t *testing.T, addr, cause, fix string, flags ...string) string {
	t.Helper()
	var list []doctor.Finding
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); <-time.After(50 * time.Millisecond) {
		list = findings(t, addr, flags...)
		for _, f := range list {
			if strings.Contains(f.Found, cause) && strings.Contains(f.Fix, fix) {
				return f.Fix
			}
		}
	}
	t.Fatalf("want a finding %q with the fix %q, got %+v", cause, fix, list)
	return ""
}

// expectOnlyFinding runs the doctor once, and checks that it reports only the expected finding.
func expectOnlyFinding(t *testing.T, addr, cause, fix string, flags ...string) {
	t.Helper()
	list := findings(t, addr, append(flags, "--call-timeout", waitTimeout.String())...)
	if len(list) != 1 || !strings.Contains(list[0].Found, cause) || !strings.Contains(list[0].Fix, fix) {
		t.Errorf("want only the finding %q with the fix %q, got %+v", cause, fix, list)
	}
}

// TestDoctorWaitsForCallTimeout examines a member that needs longer to respond than a check gets by default.
func TestDoctorWaitsForCallTimeout(t *testing.T) {
	t.Parallel()
	s := started(t, "dev", "--data-dir", filepath.Join(t.TempDir(), "data"))
	defer s.stop()
	proxy, err := faultproxy.Start("127.0.0.1:0", s.API)
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	proxy.Responses.Pause()
	defer time.AfterFunc(4*time.Second, proxy.Responses.Resume).Stop()
	_, out, _ := run(t, proxy.Addr(), "doctor", "--client-only", "--call-timeout", waitTimeout.String())
	if !regexp.MustCompile(`(?m)^ok +health +` + proxy.Addr()).MatchString(out) {
		t.Errorf("want a healthy member, got:\n%s", out)
	}
}

func TestDoctorNamesQuarantinedTasksAndQueuesWithoutWorkers(t *testing.T) {
	s := started(t, "dev")
	defer s.stop()
	conn, err := grpc.NewClient(s.API, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	workers := rowlockv1.NewWorkerServiceClient(conn)
	session, err := workers.OpenSession(t.Context(), &rowlockv1.OpenSessionRequest{Worker: &rowlockv1.WorkerInfo{
		WorkerId: "w", Queues: []*rowlockv1.QueueWeight{{Queue: "crashes"}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	_, id, _ := run(t, s.API, "enqueue", "crashes", "--max-worker-deaths", "1")
	run(t, s.API, "enqueue", "unserved")
	request := &rowlockv1.ExchangeRequest{SessionId: session.GetSessionId(), MaxTasks: 1}
	leased, err := workers.Exchange(t.Context(), request)
	if err != nil || len(leased.GetTasks()) != 1 {
		t.Fatalf("got %v, error %v, want one task", leased, err)
	}
	l := leased.GetTasks()[0]
	request.Outcomes = []*rowlockv1.Outcome{{TaskId: l.GetId(), Token: l.GetToken(), Result: &rowlockv1.Outcome_Crashed{Crashed: "SIGSEGV"}}}
	if _, err := workers.Exchange(t.Context(), request); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range findings(t, s.API, "--client-only", "--call-timeout", waitTimeout.String()) {
		if f.Check == "queue" || f.Check == "task" {
			got = append(got, string(f.Grade)+" "+f.Subject)
		}
	}
	if want := []string{"warning unserved", "warning " + strings.TrimSpace(id)}; !slices.Equal(got, want) {
		t.Errorf("got the findings %q, want %q", got, want)
	}
}

// TestDoctorIdentifiesWrongPort checks that the doctor recognizes a member's HTTP and Raft ports.
func TestDoctorIdentifiesWrongPort(t *testing.T) {
	s := started(t, "server", "--data-dir", filepath.Join(t.TempDir(), "data"), "--node-id", "n1", "--bootstrap-expect", "1")
	defer s.stop()
	awaitFinding(t, s.HTTP, "the HTTP port of member n1", "--addr "+s.API)
	expectOnlyFinding(t, s.Raft, "the Raft port of a member", "", "--client-only")
}

// TestDoctorReportsFormingCluster examines a server that is waiting for two others to bootstrap a cluster.
func TestDoctorReportsFormingCluster(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0") // a server that does not respond yet
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	httpAddr := reserve(t, 1)[0]
	s, err := bootUntil("looking for a cluster", "server", "--data-dir", filepath.Join(t.TempDir(), "data"), "--node-id", "n1",
		"--bootstrap-expect", "3", "--join", other.Addr().String(), "--http-addr", httpAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()
	expectOnlyFinding(t, s.API, "is waiting to join a cluster", "--bootstrap-expect")
	expectOnlyFinding(t, httpAddr, "the HTTP port of a server that is waiting to join a cluster", "", "--client-only")
}

// TestDoctorDiagnosesMemberFailures stops the members of a cluster one by one, and then repairs the cluster by following the doctor's
// advice.
func TestDoctorDiagnosesMemberFailures(t *testing.T) {
	dir := t.TempDir()
	args := func(id string, more ...string) []string {
		return append([]string{"server", "--data-dir", filepath.Join(dir, id), "--node-id", id}, more...)
	}
	at := reserve(t, 7) // The members must restart on the same ports.
	a := started(t, args("n1", "--bootstrap-expect", "1", "--api-addr", at[0], "--http-addr", at[1], "--raft-addr", at[2])...)
	b := started(t, args("n2", "--join", a.API, "--api-addr", at[3], "--http-addr", at[4], "--raft-addr", at[5])...)
	const host = "127.0.0.2" // n3 advertises a proxy for its Raft port.
	proxy, err := faultproxy.Start(strings.Replace(at[6], "127.0.0.1", host, 1), at[6])
	if err != nil {
		t.Skip("this machine has one loopback address")
	}
	defer proxy.Close()
	c := started(t, args("n3", "--join", a.API, "--raft-addr", at[6], "--advertise-host", host, "--api-addr", host+":0", "--http-addr", host+":0")...)
	for end := time.Now().Add(waitTimeout); ; <-time.After(50 * time.Millisecond) {
		_, out, _ := run(t, a.API, "cluster", "members", "-o", "json")
		if strings.Count(out, `"role": "voter"`) == 3 && strings.Count(out, `"healthy": true`) == 3 {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("want 3 healthy voters, got %s", out)
		}
	}

	if suite.Long() {
		proxy.Block("ROWLOCK1") // Raft's preface. The members' gRPC requests still pass.
		awaitFinding(t, a.API, "has no contact with the leader", "from its Raft port")
	}
	c.stop()
	proxy.Close()
	remove := awaitFinding(t, a.API, "has not responded to the leader", "rowlock cluster remove n3 --yes")
	b.stop()
	awaitFinding(t, a.API, "1 of 3 voters respond, and quorum is 2", "start n2, n3: quorum needs 1 more")

	a.stop()
	again := func(old *booted, until, id, raft string) *booted {
		s, err := bootUntil(until, args(id, "--api-addr", old.API, "--http-addr", old.HTTP, "--raft-addr", raft)...)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	if suite.Long() { // Both restart on new Raft ports, which neither can learn without a leader.
		one, other := again(a, "state loaded", "n1", "127.0.0.1:0"), again(b, "state loaded", "n2", "127.0.0.1:0")
		awaitFinding(t, a.API+","+b.API, "unreachable for n1 ("+a.Raft+"), n2 ("+b.Raft+")", "--raft-addr")
		one.stop()
		other.stop()
	}
	one := again(a, "state loaded", "n1", a.Raft)
	defer one.stop()
	defer again(b, "ready", "n2", b.Raft).stop()

	command := strings.Fields(regexp.MustCompile(`rowlock cluster remove .*`).FindString(remove))
	if code, _, stderr := run(t, a.API, command[1:]...); code != cli.ExitDone {
		t.Fatalf("%s: exit code %d: %s", command, code, stderr)
	}
	var left []doctor.Finding
	for end := time.Now().Add(waitTimeout); ; <-time.After(50 * time.Millisecond) {
		left = slices.DeleteFunc(findings(t, a.API), func(f doctor.Finding) bool {
			return f.Subject != "n3" && f.Check != "port" && f.Subject != "leader"
		})
		if len(left) == 0 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("findings remain after the repair: %+v", left)
		}
	}
}

func TestDoctorReportsLostDisk(t *testing.T) {
	t.Parallel()
	a := started(t, "server", "--data-dir", t.TempDir(), "--node-id", "n1", "--bootstrap-expect", "1")
	defer a.stop()
	at := reserve(t, 2)
	second := []string{"server", "--node-id", "n2", "--join", a.API, "--api-addr", at[0], "--raft-addr", at[1], "--data-dir"}
	b := started(t, append(second, t.TempDir())...)
	awaitFinding(t, a.API, "2 of 2 voters are healthy", "")
	b.stop()
	awaitFinding(t, a.API, "1 of 2 voters respond", "")
	b, err := bootUntil("looking for a cluster", append(second, t.TempDir())...)
	if err != nil {
		t.Fatal(err)
	}
	defer b.stop()
	awaitFinding(t, a.API+","+at[0], "1 of 2 voters restarted with empty data directories", "disaster.md")
	awaitFinding(t, a.API, "the Raft port is open at n2", "--addr")
	got := slices.DeleteFunc(findings(t, a.API), func(f doctor.Finding) bool { return f.Check != "backup" })
	if len(got) != 1 || got[0].Grade != doctor.Unknown {
		t.Errorf("got %+v for the backups, want one unknown finding", got)
	}
}

// TestDoctorReportsRefusedToken checks that a member with an empty disk, which knows no named token, is not mistaken for a wrong address.
func TestDoctorReportsRefusedToken(t *testing.T) {
	t.Parallel()
	root, named := filepath.Join(t.TempDir(), "root"), filepath.Join(t.TempDir(), "named")
	do := func(addr string, args ...string) {
		t.Helper()
		if code, _, stderr := run(t, addr, args...); code != cli.ExitDone {
			t.Fatalf("%s: exit code %d: %s", args, code, stderr)
		}
	}
	at := reserve(t, 2)
	do(at[0], "token", "new", "--out", root)
	a := started(t, "server", "--data-dir", t.TempDir(), "--node-id", "n1", "--bootstrap-expect", "1", "--bootstrap-token-file", root)
	defer a.stop()
	do(a.API, "token", "create", "oncall", "--role", "admin", "--out", named, "--token-file", root)
	second := []string{
		"server", "--node-id", "n2", "--join", a.API, "--api-addr", at[0], "--raft-addr", at[1], "--bootstrap-token-file", root, "--data-dir",
	}
	b := started(t, append(second, t.TempDir())...)
	awaitFinding(t, a.API, "2 of 2 voters are healthy", "", "--token-file", named)
	b.stop()
	awaitFinding(t, a.API, "1 of 2 voters respond", "", "--token-file", root)
	b, err := bootUntil("looking for a cluster", append(second, t.TempDir())...)
	if err != nil {
		t.Fatal(err)
	}
	defer b.stop()
	both := a.API + "," + at[0]
	awaitFinding(t, both, "restarted with empty data directories", "disaster.md", "--token-file", root)
	for _, flag := range []string{"--client-only=false", "--client-only"} {
		var causes []string
		for _, f := range findings(t, both, "--token-file", named, flag) {
			if f.Grade == doctor.Bad && !strings.Contains(f.Found, "not ready") {
				causes = append(causes, f.Check)
				if !strings.Contains(f.Fix, "bootstrap token") {
					t.Errorf("%s: got %+v, want the advice to use the bootstrap token", flag, f)
				}
			}
		}
		if !slices.Equal(causes, []string{"token", "group"}) {
			t.Errorf("%s: the bad findings are %q, want the token and the missing leader", flag, causes)
		}
	}
}

// reserve returns n addresses that stay reserved until the test ends.
func reserve(t *testing.T, n int) []string {
	t.Helper()
	ports, err := process.Reserve(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(ports.Release)
	return ports.Addrs
}

// TestFindingTitles checks that the title of each kind of finding is a natural phrase.
func TestFindingTitles(t *testing.T) {
	for want, f := range map[string][2]string{
		"quorum of the cluster": {"group", "quorum"}, "backup of the cluster": {"backup", "group"}, "log archive": {"archive", "log"},
		"ID of the cluster":   {"group", "cluster"},
		"proof of the backup": {"backup", "proof"}, "member n2": {"member", "n2"}, "port API n1:7300": {"port", "API n1:7300"}, "clock of members": {"clock", "members"},
	} {
		if got := findingTitle(f[0], []string{f[1]}); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// TestSharedFixIsPrintedOnce checks that a finding that several members share is printed once.
func TestSharedFixIsPrintedOnce(t *testing.T) {
	var b strings.Builder
	printFixes(&b, []doctor.Finding{
		{Grade: doctor.Warning, Check: "backup", Subject: "n1", Found: "there is none", Fix: "set --backup-to"},
		{Grade: doctor.Good, Check: "disk", Subject: "n1", Found: "half full"},
		{Grade: doctor.Bad, Check: "disk", Subject: "n2", Found: "full", Fix: "make room"},
		{Grade: doctor.Warning, Check: "backup", Subject: "n2", Found: "there is none", Fix: "set --backup-to"},
	})
	const want = "\nwarning: backup of n1, n2: there is none\n  fix: set --backup-to\n\nbad: disk of n2: full\n  fix: make room\n"
	if b.String() != want {
		t.Errorf("got %q, want %q", b.String(), want)
	}
}
