package doctor

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func newDoctor() *Doctor {
	return &Doctor{Now: func() time.Time { return noon }, resolvedHosts: map[string]bool{}, examinedAddrs: map[string]bool{}, settings: map[string]memberSettings{}}
}

// only checks that there is exactly one finding, and returns it.
func (d *Doctor) only(t *testing.T) Finding {
	t.Helper()
	if len(d.Findings) != 1 {
		t.Fatalf("got findings %+v, want exactly one", d.Findings)
	}
	f := d.Findings[0]
	if (f.Grade == Good) != (f.Fix == "") {
		t.Errorf("%+v: want a fix if and only if the grade is not Good", f)
	}
	return f
}

func TestCertificateExpiryGrades(t *testing.T) {
	for left, want := range map[time.Duration]Grade{-time.Hour: Bad, 2 * 24 * time.Hour: Bad, 20 * 24 * time.Hour: Warning, 90 * 24 * time.Hour: Good} {
		path := certificate(t, noon.Add(left))
		d := newDoctor()
		d.Certificates = []string{path}
		d.files()
		if f := d.only(t); f.Grade != want {
			t.Errorf("a certificate with %s left: got %+v, want %s", left, f, want)
		}
	}
	d := newDoctor()
	d.Certificates = []string{write(t, "no certificate")}
	d.files()
	if f := d.only(t); f.Grade != Bad {
		t.Errorf("a file without a certificate: %+v", f)
	}
}

func certificate(t *testing.T, end time.Time) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: end.Add(-time.Hour), NotAfter: end}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	return write(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
}

func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestThresholdGrades(t *testing.T) {
	const gib = 1 << 30
	for _, test := range []struct {
		name  string
		check func(*Doctor)
		want  Grade
	}{
		{"a half-empty disk", func(d *Doctor) { d.checkDiskUsage("x", 50*gib, 100*gib) }, Good},
		{"a nearly full disk", func(d *Doctor) { d.checkDiskUsage("x", 14*gib, 100*gib) }, Warning},
		{"a full disk", func(d *Doctor) { d.checkDiskUsage("x", gib, 100*gib) }, Bad},
		{"fast writes", func(d *Doctor) { d.fsync("x", "%s", time.Millisecond) }, Good},
		{"slow writes", func(d *Doctor) { d.fsync("x", "%s", 30*time.Millisecond) }, Warning},
		{"very slow writes", func(d *Doctor) { d.fsync("x", "%s", time.Second) }, Bad},
		{"no spare voter", func(d *Doctor) { d.listedMembers = voters(true, true, false); d.checkQuorum() }, Bad},
		{"a spare voter", func(d *Doctor) { d.listedMembers = voters(true, true, true); d.checkQuorum() }, Good},
		{"one voter", func(d *Doctor) { d.listedMembers = voters(true); d.checkQuorum() }, Warning},
		{"clocks apart", func(d *Doctor) { d.members = clocks(-time.Second, time.Second); d.checkClockSpread() }, Warning},
		{"clocks far apart", func(d *Doctor) { d.members = clocks(-4*time.Second, 4*time.Second); d.checkClockSpread() }, Bad},
		{"clocks together", func(d *Doctor) { d.members = clocks(0, time.Millisecond); d.checkClockSpread() }, Good},
	} {
		d := newDoctor()
		test.check(d)
		if f := d.only(t); f.Grade != test.want {
			t.Errorf("%s: got %+v, want %s", test.name, f, test.want)
		}
	}
}

func TestRemovedMemberIsNoSignOfAnElection(t *testing.T) {
	d := newDoctor()
	d.members = []*member{
		{status: &rowlockv1.GetStatusResponse{LeaderId: "n1"}},
		{status: &rowlockv1.GetStatusResponse{Problems: []*rowlockv1.MemberProblem{{Code: "removed"}}}},
	}
	d.listedMembers = voters(true, true)
	d.compareMembers()
	for _, f := range d.Findings {
		if strings.Contains(f.Fix, "election") || strings.Contains(f.Fix, "missing members") {
			t.Errorf("got %+v, want no advice about an election or missing members", f)
		}
	}
}

// TestDegradedMemberWithoutProblemsIsReported uses the status of a member of the previous release.
func TestDegradedMemberWithoutProblemsIsReported(t *testing.T) {
	d := newDoctor()
	const text = "it has been missing log entries for 60 s"
	d.checkDegraded(t.Context(), nil, &member{status: &rowlockv1.GetStatusResponse{Degraded: text, Condition: &rowlockv1.Condition{}}})
	if f := d.only(t); f.Grade != Bad || f.Found != text {
		t.Errorf("got %+v, want a bad finding with %q", f, text)
	}
}

func voters(healthy ...bool) (list []*rowlockv1.MemberState) {
	for _, h := range healthy {
		list = append(list, &rowlockv1.MemberState{Member: &rowlockv1.Member{Role: "voter"}, Healthy: h})
	}
	return list
}

func clocks(offsets ...time.Duration) (list []*member) {
	for _, o := range offsets {
		list = append(list, &member{clockOffset: o, hasClockOffset: true})
	}
	return list
}

// TestDataDirCheck checks that the fsync test leaves no file behind, and that a world-readable or missing directory is reported.
func TestDataDirCheck(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "state.db"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	d := newDoctor()
	d.DataDir = dir
	d.dataDir()
	left, err := os.ReadDir(dir)
	if err != nil || len(left) != 1 {
		t.Errorf("left %v, %v", left, err)
	}
	grades := map[string]Grade{}
	for _, f := range d.Findings {
		grades[f.Check] = f.Grade
	}
	if grades["files"] != Warning || grades["fsync"] == "" || grades["disk"] == "" {
		t.Errorf("findings %+v", d.Findings)
	}
	d = newDoctor()
	d.DataDir = filepath.Join(dir, "missing")
	d.dataDir()
	if f := d.only(t); f.Grade != Bad || !strings.Contains(f.Fix, "--data-dir") {
		t.Errorf("a missing directory: %+v", f)
	}
}

// TestDataDirOwner checks that root may examine the directory of the server's user, and that other users get a complete fix.
func TestDataDirOwner(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	owner := cmp.Or(os.Geteuid(), 1234)
	if err := os.Chown(dir, owner, -1); err != nil {
		t.Fatal(err)
	}
	for user, want := range map[int]Grade{0: Good, owner: Good, owner + 1: Warning} {
		d := newDoctor()
		d.permissions(dir, user)
		if f := d.only(t); f.Grade != want || want == Warning && !strings.HasSuffix(f.Fix, "chown -R USER: "+dir) {
			t.Errorf("as user %d: got %+v, want %s", user, f, want)
		}
	}
}

// TestRejectedTokenIsReported checks the findings for a missing token and for an invalid token.
func TestRejectedTokenIsReported(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		if given := metadata.ValueFromIncomingContext(ctx, "authorization"); len(given) != 1 || given[0] != "Bearer right" {
			return nil, status.Error(codes.Unauthenticated, "unknown token")
		}
		return handler(ctx, req)
	}))
	healthpb.RegisterHealthServer(server, health.NewServer())
	go func() { _ = server.Serve(l) }() // Serve returns after Stop.
	defer server.Stop()
	for token, fix := range map[string]string{"": "pass a token with --token-file", "wrong": "invalid, expired or revoked"} {
		d := &Doctor{Addrs: []string{l.Addr().String()}, Now: time.Now, ClientOnly: true}
		if token != "" {
			d.Credentials = client.Token(func() (string, error) { return token, nil }, true)
		}
		d.Examine(t.Context())
		if f := d.Findings[len(d.Findings)-1]; d.Count(Bad) != 1 || f.Check != "token" || !strings.Contains(f.Fix, fix) {
			t.Errorf("with the token %q: %+v", token, d.Findings)
		}
	}
}
