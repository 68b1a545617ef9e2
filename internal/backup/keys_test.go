package backup

import (
	"context"
	"crypto/ed25519"
	"errors"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
)

// newKeys returns options that encrypt to a new recipient, and the keys that decrypt.
func newKeys(t *testing.T) (archive.Options, archive.Keys) {
	t.Helper()
	id, err := age.GenerateX25519Identity()
	must(t, err)
	return archive.Options{Recipients: []age.Recipient{id.Recipient()}}, archive.Keys{Identities: []age.Identity{id}}
}

// TestScheduleAfterChangeOfKeys checks that new keys start one backup at once, and that pruning spares the old backup if they cannot verify it.
func TestScheduleAfterChangeOfKeys(t *testing.T) {
	n := startNode(t)
	old, _ := newKeys(t)
	encrypts, decrypts := newKeys(t)
	signs := archive.Options{Signer: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}
	for name, tt := range map[string]struct {
		before, after archive.Options
		keys          archive.Keys
		unverifiable  int
	}{
		"encryption":                  {archive.Options{}, encrypts, decrypts, 0},
		"a recipient":                 {old, encrypts, archive.Keys{}, 0},
		"a recipient and an identity": {old, encrypts, decrypts, 1},
		"signing":                     {archive.Options{}, signs, archive.Keys{}, 0},
		"signing and a verify key":    {archive.Options{}, signs, signs.Keys(), 1},
	} {
		b, c := directory(t), &clock{}
		c.at.Store(time.Now().Unix())
		lead := func(o archive.Options, keys archive.Keys) (m *member, newest Entry) {
			enqueue(t, n, "mail", 1)
			m = newMember(t, n, b, c)
			m.Archive, m.Keys, m.Policy = o, keys, Policy{Last: 1}
			m.poll(t.Context())
			if f := m.Status().Failure; f.Step != "" {
				t.Errorf("%s: %s", name, f)
			}
			list := saves(t, b)
			return m, list[len(list)-1]
		}
		lead(tt.before, archive.Keys{})
		_, first := lead(tt.after, tt.keys)
		m, second := lead(tt.after, tt.keys)
		if !first.writtenWith(tt.after) || second.Name != first.Name {
			t.Errorf("%s: the next leaders left %+v and %s, want one backup with the new keys", name, first, second.Name)
		}
		if v, _ := m.value(t, "rowlock_backup_unverifiable"); int(v) != tt.unverifiable || len(saves(t, b)) != 1+tt.unverifiable {
			t.Errorf("%s: got %d backups, of which %v are unverifiable, want %d besides the new one", name, len(saves(t, b)), v, tt.unverifiable)
		}
	}
}

// TestRecordOfRelease5Opens checks the record as version 0.5.0 wrote it, and that a command names the keys that it takes from there.
func TestRecordOfRelease5Opens(t *testing.T) {
	const recipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
	b := directory(t)
	_, err := b.Put(t.Context(), "c/keys.json", strings.NewReader(`{"recipients":["`+recipient+`"]}`+"\n"))
	must(t, err)
	var o archive.Options
	said := ""
	must(t, Protect(t.Context(), b, "c", &o, func(err error) { said += err.Error() }))
	if got := strings.Join(o.PublicKeys(), " "); got != recipient || !strings.Contains(said, "keys.json: "+recipient) {
		t.Errorf("got the recipients %q and the warning %q, want %s in both", got, said, recipient)
	}
}

// TestCheckReplacement checks which keys may replace a backup of the same state.
func TestCheckReplacement(t *testing.T) {
	var plain archive.Options
	one, _ := newKeys(t)
	other, _ := newKeys(t)
	servers, _ := newKeys(t)
	signs := archive.Options{Signer: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}
	for i, tt := range []struct {
		before, after archive.Options
		want          error
	}{
		{plain, plain, nil}, {one, one, nil}, {signs, signs, nil}, {one, plain, nil}, {plain, signs, nil}, {one, servers, nil},
		{plain, one, ErrOtherKeys}, {one, other, ErrOtherKeys}, {signs, plain, ErrOtherKeys},
	} {
		b := directory(t)
		must(t, ProtectionOf(servers).Admit(t.Context(), b, "c", true, func(err error) { t.Error(err) }))
		saved, err := Save(t.Context(), fake(nil, agreed, ""), b, SaveOptions{Archive: tt.before, Now: time.Now})
		must(t, err)
		if err := CheckReplacement(t.Context(), b, saved.Manifest.Name(), tt.after); !errors.Is(err, tt.want) {
			t.Errorf("case %d: got %v, want %v", i, err, tt.want)
		}
	}
}

// appendOnly is a bucket whose credentials cannot delete.
type appendOnly struct{ bucket.Bucket }

func (appendOnly) Remove(context.Context, string) error { return bucket.ErrRefused }

func TestUnmarkWithoutPermissionToDelete(t *testing.T) {
	b := appendOnly{directory(t)}
	saved, err := Save(t.Context(), fake(nil, agreed, ""), b, opts())
	must(t, err)
	must(t, Mark(t.Context(), b, saved.Name, saved.Manifest, time.Now()))
	must(t, Unmark(t.Context(), b, saved.Name, saved.Manifest, archive.ErrDamaged))
	if e := saves(t, b)[0]; !e.Verified.IsZero() {
		t.Errorf("a damaged backup is listed as verified at %s", e.Verified)
	}
}
