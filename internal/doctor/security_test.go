package doctor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestEncryptionAndAccessGrades checks the grades for combinations of TLS, tokens and listen addresses.
func TestEncryptionAndAccessGrades(t *testing.T) {
	elsewhere := &rowlockv1.GetSecurityResponse{Listeners: []*rowlockv1.Listener{{Port: "api"}, {Port: "raft", Reachable: true}}}
	here := &rowlockv1.GetSecurityResponse{Listeners: []*rowlockv1.Listener{{Port: "api"}, {Port: "raft"}}}
	certified := &rowlockv1.GetSecurityResponse{RequiresCertificate: true, Listeners: elsewhere.Listeners}
	for _, c := range []struct {
		name               string
		plain, encrypted   authResult
		own                *rowlockv1.GetSecurityResponse
		addr               string
		encryption, access Grade
	}{
		{"TLS and tokens", authNoResponse, authRequired, elsewhere, "n1:7300", Good, Good},
		{"TLS and tokens, settings unknown", authNoResponse, authRequired, nil, "n1:7300", Good, Good},
		{"open, on loopback", authDisabled, authNoResponse, here, "127.0.0.1:7300", Good, Good},
		{"open, and its Raft port isn't on loopback", authDisabled, authNoResponse, elsewhere, "127.0.0.1:7300", Bad, Bad},
		{"open, reached from elsewhere", authDisabled, authNoResponse, nil, "n1:7300", Bad, Bad},
		{"open, listen addresses unknown", authDisabled, authNoResponse, nil, "127.0.0.1:7300", Unknown, Unknown},
		{"tokens in plain text", authRequired, authNoResponse, elsewhere, "n1:7300", Bad, Good},
		{"TLS is being turned on", authRequired, authRequired, elsewhere, "n1:7300", Warning, Good},
		{"tokens are being turned on", authNoResponse, authOptional, elsewhere, "n1:7300", Good, Warning},
		{"encrypted, and open", authNoResponse, authDisabled, elsewhere, "n1:7300", Good, Bad},
		{"client certificates only", authNoResponse, authDisabled, certified, "n1:7300", Good, Warning},
	} {
		d := newDoctor()
		r := exposureOf(c.addr, c.own)
		d.checkEncryption("x", c.plain, c.encrypted, r)
		d.checkAccess("x", max(c.plain, c.encrypted), c.own, r)
		if d.Findings[0].Grade != c.encryption || d.Findings[1].Grade != c.access {
			t.Errorf("%s: got %+v, want %s and %s", c.name, d.Findings, c.encryption, c.access)
		}
		for _, f := range d.Findings {
			if (f.Grade == Good) != (f.Fix == "") {
				t.Errorf("%s: %+v: want a fix if and only if the grade is not Good", c.name, f)
			}
		}
	}
}

// TestUnansweredProbeIsUnknown checks a member that reports its status, so that no other finding shows that its access was not checked.
func TestUnansweredProbeIsUnknown(t *testing.T) {
	d := newDoctor()
	d.members = []*member{{addr: "n1:7300", status: &rowlockv1.GetStatusResponse{NodeId: "n1"}}}
	d.checkProtection(t.Context(), "n1:7300")
	if f := d.only(t); f.Grade != Unknown || f.Subject != "n1" {
		t.Errorf("got %+v, want the access of n1 to be unknown", f)
	}
}

// TestTokenFindings checks the findings for tokens of different ages, lifetimes, roles and usage.
func TestTokenFindings(t *testing.T) {
	const never = 0
	for _, c := range []struct {
		name            string
		role            string
		queues          []string
		age, life, used time.Duration // used is the time since the last use.
		want            []string
	}{
		{"narrow and in use", "producer", []string{"billing.*"}, 30 * day, 365 * day, time.Hour, nil},
		{"new", "producer", []string{"billing.*"}, time.Hour, 365 * day, never, nil},
		{"never used", "producer", []string{"billing.*"}, 30 * day, 365 * day, never, []string{"never been used"}},
		{"no longer used", "producer", []string{"billing.*"}, 300 * day, 365 * day, 100 * day, []string{"last used"}},
		{"non-expiring", "producer", []string{"billing.*"}, 30 * day, never, time.Hour, []string{"never expires"}},
		{"old", "producer", []string{"billing.*"}, 400 * day, 500 * day, time.Hour, []string{"old"}},
		{"broad and long-lived", "worker", []string{"*"}, 30 * day, 365 * day, time.Hour, []string{"worker on all queues"}},
		{"broad and short-lived", "worker", []string{"*"}, 30 * day, 90 * day, time.Hour, nil},
		{"non-expiring admin", "admin", []string{"*"}, 30 * day, never, time.Hour, []string{"never expires", "admin on all queues"}},
		{"a reader of all queues", "reader", []string{"*"}, 30 * day, 365 * day, time.Hour, nil},
	} {
		secret := &rowlockv1.TokenSecret{Id: "abcdefghij", CreatedAt: timestamppb.New(noon.Add(-c.age))}
		if c.life != never {
			secret.ExpiresAt = timestamppb.New(noon.Add(c.life - c.age))
		}
		if c.used != never {
			secret.LastUsedAt = timestamppb.New(noon.Add(-c.used))
		}
		d := newDoctor()
		d.checkToken(&rowlockv1.Token{Name: "x", Grants: []*rowlockv1.Grant{{Role: c.role, Queues: c.queues}}, Secrets: []*rowlockv1.TokenSecret{secret}})
		ok := len(d.Findings) == len(c.want)
		for i := 0; ok && i < len(c.want); i++ {
			ok = strings.Contains(d.Findings[i].Found, c.want[i]) && strings.Contains(d.Findings[i].Fix, "rowlock token ")
		}
		if !ok {
			t.Errorf("%s: %+v, want %q", c.name, d.Findings, c.want)
		}
	}
}

// TestExposed checks which file and directory permissions give other local users access.
func TestExposed(t *testing.T) {
	top := t.TempDir()
	for dir := top; dir != filepath.Dir(dir); dir = filepath.Dir(dir) { // The parent directories may be private.
		if info, err := os.Stat(dir); err == nil && info.Mode().Perm()&0o001 == 0 {
			if err := os.Chmod(dir, info.Mode().Perm()|0o001); err != nil {
				t.Skip("cannot make the temporary directory accessible to other users")
			}
		}
	}
	for _, c := range []struct {
		name      string
		dir, file os.FileMode
		exposed   bool
	}{
		{"private", 0o755, 0o600, false},
		{"group-readable", 0o755, 0o640, false},
		{"world-readable", 0o755, 0o644, true},
		{"world-writable", 0o755, 0o602, true},
		{"in a private directory", 0o700, 0o644, false},
	} {
		dir := filepath.Join(top, strings.ReplaceAll(c.name, " ", "-"))
		file := filepath.Join(dir, "state.db")
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		for path, mode := range map[string]os.FileMode{file: c.file, dir: c.dir} {
			if err := os.Chmod(path, mode); err != nil {
				t.Fatal(err)
			}
		}
		for _, path := range []string{file, dir} {
			if got := Exposed(path); (got != "") != c.exposed {
				t.Errorf("%s: Exposed(%s) = %q, want exposed = %t", c.name, path, got, c.exposed)
			}
		}
	}
}

// TestLeaksInWorldReadableFiles checks that secrets are reported only in world-readable files, and are never printed.
func TestLeaksInWorldReadableFiles(t *testing.T) {
	token := "rowlock_abcdefghij_" + strings.Repeat("a", 52)
	for text, want := range map[string]string{
		"ROWLOCK_TOKEN=" + token: "rotate billing",
		"export X='AGE-SECRET-KEY-1" + strings.Repeat("Q", 58) + "'": "replace the key",
		"ROWLOCK_TOKEN_FILE=/etc/rowlock/token":                      "",
	} {
		path := write(t, text)
		for _, mode := range []os.FileMode{0o600, 0o644} {
			if err := os.Chmod(path, mode); err != nil {
				t.Fatal(err)
			}
			d := newDoctor()
			d.tokenNames, d.Search = map[string]string{"abcdefghij": "billing"}, []string{filepath.Dir(path)}
			d.leaks()
			f := d.only(t)
			if leaks := want != "" && Exposed(path) != ""; leaks != (f.Grade == Bad) || (leaks && !strings.Contains(f.Fix, want)) {
				t.Errorf("%q with mode %o: %+v", text, mode, f)
			}
			if strings.Contains(f.Found+f.Fix, token) {
				t.Errorf("the finding contains the token: %+v", f)
			}
		}
	}
}
