package access

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestGrantsAddUp checks that no grant hides another, in any order.
func TestGrantsAddUp(t *testing.T) {
	grants := []Grant{{Reader, []string{"*"}}, {Producer, []string{"billing.*"}}, {Producer, []string{"billing.eu.*", "mail"}}, {Worker, []string{"billing.eu.pdf"}}}
	for range grants {
		grants = append(grants[1:], grants[0])
		p := newPrincipal("ada", "", grants)
		for _, c := range []struct {
			action Action
			queue  string
			want   bool
		}{
			{Read, "payroll", true},
			{Read, "*", true},
			{Produce, "billing.us", true},
			{Produce, "billing.eu.pdf", true},
			{Produce, "mail", true},
			{Produce, "mails", false},
			{Produce, "billing", false},
			{Produce, "Billing.eu", false},
			{Produce, "billing.*", true},   // a pattern that a grant covers
			{Produce, "billing*", false},   // a pattern that no grant covers
			{Produce, "*", false},          //
			{Work, "billing.eu.*", false},  //
			{Work, "billing.eu.pdf", true}, //
			{Operate, "mail", false},
			{Administer, "mail", false},
		} {
			if got := p.On(c.action, c.queue); got != c.want {
				t.Errorf("may %s: %v, want %v", c.action.On(c.queue), got, c.want)
			}
		}
		if !p.Everywhere(Read) || p.Everywhere(Produce) || p.Somewhere(Operate) {
			t.Error("wrong bounds")
		}
	}
	if p := newPrincipal("nobody", "", nil); p.Somewhere(Read) || p.Everywhere(Read) || p.On(Read, "a") || p.On(Read, "") {
		t.Error("a principal without grants has access")
	}
}

func TestCheckGrants(t *testing.T) {
	for text, want := range map[string]string{
		"reader:":                            "reader:*",
		" Producer : a, b ,a":                "producer:a,b",
		"admin:*":                            "admin:*",
		"admin:billing.*":                    "error use operator",
		"root:*":                             "error reader, enqueuer, producer, worker, operator, admin",
		"reader:a b":                         "error queues",
		"reader:" + strings.Repeat("a", 200): "error queues",
	} {
		role, queues, _ := strings.Cut(text, ":")
		g := Grant{Role: Role(role)}
		if queues != "" {
			g.Queues = strings.Split(queues, ",")
		}
		checked, err := CheckGrants([]Grant{g})
		if problem, bad := strings.CutPrefix(want, "error "); bad {
			if err == nil || !strings.Contains(err.Error(), problem) {
				t.Errorf("%q: %v, want an error with %q", text, err, problem)
			}
		} else if err != nil || checked[0].String() != want {
			t.Errorf("%q: %v, %v, want %s", text, checked, err, want)
		}
	}
	if _, err := CheckGrants(nil); err == nil {
		t.Error("no grant at all was taken")
	}
}

func TestReadBootstrap(t *testing.T) {
	token, id := NewToken()
	if !IsID(id) || !strings.HasPrefix(token, "rowlock_"+id+"_") || len(token) < 70 {
		t.Errorf("token %q with ID %q", token, id)
	}
	other, _ := NewToken()
	if other == token {
		t.Fatal("two tokens are the same")
	}
	for text, want := range map[string]int{
		token: 1,
		"\ufeff# ours\r\n" + token + "\r\n\r\n" + HashOf(other).String() + "\n": 2,
		strings.ToUpper(HashOf(token).String()):                                 1,
		"":                                                                      0,
		"short":                                                                 0,
		"sha256:abc":                                                            0,
		token + " " + other:                                                     0,
	} {
		file := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		b, err := ReadBootstrap(file)
		if (err == nil) != (want > 0) || len(b.Hashes) != want {
			t.Errorf("%q: %d tokens, %v, want %d", text, len(b.Hashes), err, want)
		}
		if err != nil && strings.Contains(err.Error(), token) {
			t.Errorf("the error shows the token: %v", err)
		}
		if want > 0 && b.Hashes[0] != HashOf(token) {
			t.Errorf("%q: another token was read", text)
		}
	}
}

// TestRotateSetsExpiry checks when a record's old tokens expire, and the lifetime of the new token.
func TestRotateSetsExpiry(t *testing.T) {
	at := func(day int) time.Time { return time.Date(2030, 1, day, 0, 0, 0, 0, time.UTC) }
	secret := func(id string, day int, life time.Duration) Secret {
		s := Secret{ID: id, Hash: HashOf(id), CreatedAt: at(day)}
		s.Live(life)
		return s
	}
	const days = 24 * time.Hour
	r := Record{Tokens: []Secret{secret("a", 1, 10*days)}}
	r.Rotate(secret("b", 3, 0), 2*days, true)
	r.Rotate(secret("c", 4, 0), 5*days, true) // token a keeps its earlier expiry
	ends := map[string]time.Time{"a": at(5), "b": at(9), "c": at(14)}
	for _, s := range r.Tokens {
		if !s.ExpiresAt.Equal(ends[s.ID]) {
			t.Errorf("%s ends at %s, want %s", s.ID, s.ExpiresAt, ends[s.ID])
		}
	}
	r.Rotate(secret("d", 4, 0), 0, false)
	r.Prune(at(4))
	if len(r.Tokens) != 1 || r.Tokens[0].ID != "d" || !r.Tokens[0].ExpiresAt.IsZero() {
		t.Errorf("after a rotation without overlap: got %+v, want only token d", r.Tokens)
	}
	if !r.Drop("d") || r.Drop("d") || len(r.Tokens) != 0 {
		t.Error("a token wasn't dropped once")
	}
}

// A member must not read a role of a later version as one that it knows.
func TestUnknownRoleHasNoRights(t *testing.T) {
	p := newPrincipal("p", "", []Grant{{"later", []string{Everything}}})
	for a := range actionCount {
		if p.Somewhere(a) {
			t.Errorf("it may %s", a.On("a queue"))
		}
	}
}

func TestEnqueuerIsInTheTeamOfItsQueues(t *testing.T) {
	team := func(role Role) string {
		return string(newPrincipal("p", "", []Grant{{role, []string{"billing.*"}}}).Team())
	}
	if got, want := team(Enqueuer), team(Producer); got != want {
		t.Errorf("got team %q, want %q", got, want)
	}
}
