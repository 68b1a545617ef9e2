package keyring

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func ring(t *testing.T, keys ...*Key) *Keyring {
	t.Helper()
	k, err := Parse(Format(keys))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func seal(t *testing.T, k *Keyring, subject, data string) []byte {
	t.Helper()
	sealed, err := k.Encode(t.Context(), subject, []byte(data))
	if err != nil {
		t.Fatal(err)
	}
	return sealed
}

// TestFirstKeyEncryptsAndAllDecrypt checks key rotation, and that the error for a missing key has its ID.
func TestFirstKeyEncryptsAndAllDecrypt(t *testing.T) {
	old, next := NewKey(time.Now()), NewKey(time.Now())
	before := seal(t, ring(t, old), "s", "before")
	both := ring(t, next, old)
	after := seal(t, both, "s", "after")
	if KeyID(before) != old.ID() || KeyID(after) != next.ID() {
		t.Errorf("encrypted with %s and %s, want %s and %s", KeyID(before), KeyID(after), old, next)
	}
	for want, sealed := range map[string][]byte{"before": before, "after": after, "plain": []byte("plain")} {
		if got, err := both.Decode(t.Context(), "s", sealed); string(got) != want || err != nil {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	for name, k := range map[string]*Keyring{"another key": ring(t, old), "no key": {}} {
		_, err := k.Decode(t.Context(), "s", after)
		if missing, ok := errors.AsType[*MissingKeyError](err); !ok || missing.ID != next.ID() {
			t.Errorf("with %s: %v", name, err)
		}
	}
}

// TestAlteredDataIsRejected checks that modified, truncated or extended data is rejected, as is data with a different subject.
func TestAlteredDataIsRejected(t *testing.T) {
	key := NewKey(time.Now())
	k := ring(t, key)
	sealed := seal(t, k, "payload:a", "the secret")
	if len(sealed) != len("the secret")+Overhead || bytes.Contains(sealed, []byte("secret")) {
		t.Fatalf("encrypted: %q", sealed)
	}
	if bytes.Equal(sealed, seal(t, k, "payload:a", "the secret")) {
		t.Error("encrypting the same data twice gave the same ciphertext")
	}
	if _, err := k.Decode(t.Context(), "payload:b", sealed); !errors.Is(err, ErrAltered) {
		t.Errorf("with another subject: got %v, want ErrAltered", err)
	}
	for i := len(mark); i < len(sealed); i++ {
		bad := bytes.Clone(sealed)
		bad[i] ^= 0x10
		if got, err := k.Decode(t.Context(), "payload:a", bad); err == nil {
			t.Errorf("byte %d changed: got %q", i, got)
		}
	}
	for n := len(mark); n < len(sealed); n++ {
		if got, err := k.Decode(t.Context(), "payload:a", sealed[:n]); !errors.Is(err, ErrAltered) {
			t.Errorf("cut to %d bytes: got %q, %v", n, got, err)
		}
	}
	if _, err := k.Decode(t.Context(), "payload:a", append(bytes.Clone(sealed), 0)); !errors.Is(err, ErrAltered) {
		t.Errorf("with a byte more: %v", err)
	}
	later := bytes.Clone(sealed)
	later[len(mark)]++
	if _, err := k.Decode(t.Context(), "payload:a", later); !errors.Is(err, ErrFormat) {
		t.Errorf("a later format version: got %v, want ErrFormat", err)
	}
}

// TestReleasedFormatStaysReadable checks that a stored key file and ciphertext can still be decrypted.
func TestReleasedFormatStaysReadable(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("testdata", "keys"))
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := os.ReadFile(filepath.Join("testdata", "sealed"))
	if err != nil {
		t.Fatal(err)
	}
	k, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := k.Decode(t.Context(), "payload:send_email", sealed); err != nil || string(got) != `{"to":"ada@example.com"}` {
		t.Errorf("got %q, %v", got, err)
	}
}

// TestKeyFileIsReloaded checks that a missing key triggers an early reload, that a new encryption key takes effect after reloadInterval,
// and that an invalid file is ignored.
func TestKeyFileIsReloaded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys")
	write := func(text []byte) {
		t.Helper()
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	old, next := NewKey(time.Now()), NewKey(time.Now())
	write(Format([]*Key{old}))
	k, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	k.now = func() time.Time { return now }

	write(Format([]*Key{old, next}))
	now = now.Add(missReloadInterval)
	sealed := seal(t, ring(t, next), "s", "x")
	if got, err := k.Decode(t.Context(), "s", sealed); string(got) != "x" || err != nil {
		t.Errorf("with a key that was added: %q, %v", got, err)
	}
	write(Format([]*Key{next, old}))
	if id := KeyID(seal(t, k, "s", "x")); id != old.ID() {
		t.Errorf("the file was read at once: %s", id)
	}
	now = now.Add(reloadInterval)
	if id := KeyID(seal(t, k, "s", "x")); id != next.ID() {
		t.Errorf("encrypted with %s, want %s", id, next)
	}
	write([]byte("nonsense"))
	now = now.Add(reloadInterval)
	if id := KeyID(seal(t, k, "s", "x")); id != next.ID() {
		t.Errorf("got key %q after an invalid file, want the previous key", id)
	}
}

// TestInvalidKeyFilesAreRejected checks that errors give the line number and never reveal the secret.
func TestInvalidKeyFilesAreRejected(t *testing.T) {
	good := string(Format([]*Key{NewKey(time.Now())}))
	line := strings.TrimSpace(good[strings.LastIndex(good[:len(good)-1], "\n")+1:])
	secret := line[strings.Index(line, secretPrefix)+len(secretPrefix):]
	flipped := "A"
	if secret[0] == 'A' {
		flipped = "B"
	}
	for name, c := range map[string]struct{ text, want string }{
		"empty":     {"", "no key"},
		"comments":  {"# nothing\n\n", "no key"},
		"cut":       {line[:len(line)-5], "line 1: the key is incomplete"},
		"altered":   {strings.Replace(line, secret, flipped+secret[1:], 1), "line 1: the key does not match its ID"},
		"twice":     {good + line, "duplicate key"},
		"other":     {"# x\nAGE-SECRET-KEY-1", "line 2: want a key"},
		"no time":   {strings.Replace(line, "T", " ", 1), "line 1: want a key"},
		"bad time":  {strings.Replace(line, "T", "t:", 1), "line 1: want a time"},
		"no format": {"\xff\xff", "line 1"},
	} {
		_, err := Parse([]byte(c.text))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		} else if strings.Contains(err.Error(), secret[1:9]) {
			t.Errorf("%s: the error reveals the secret: %v", name, err)
		}
	}
	if k, err := Parse([]byte("\ufeff" + strings.ReplaceAll(good, "\n", " \r\n"))); err != nil || k.IsEmpty() {
		t.Errorf("as an editor on Windows saves it: %v", err)
	}
}

// TestKeysAreNotPrinted checks that formatting a key prints only its ID.
func TestKeysAreNotPrinted(t *testing.T) {
	key := NewKey(time.Now())
	for _, verb := range []string{"%v", "%+v", "%#v", "%s"} {
		if got := fmt.Sprintf(verb, key); got != key.ID() {
			t.Errorf("%s: %s", verb, got)
		}
	}
}

// FuzzDecode checks that Decode never panics, returns plaintext unchanged, and accepts no forged ciphertext.
func FuzzDecode(f *testing.F) {
	text, err := os.ReadFile(filepath.Join("testdata", "keys"))
	if err != nil {
		f.Fatal(err)
	}
	sealed, err := os.ReadFile(filepath.Join("testdata", "sealed"))
	if err != nil {
		f.Fatal(err)
	}
	k, err := Parse(text)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(sealed)
	f.Add(sealed[:Overhead])
	f.Add([]byte(mark))
	f.Add([]byte(`{"to":"ada"}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		plain, err := k.Decode(t.Context(), "payload:send_email", data)
		switch {
		case !bytes.HasPrefix(data, []byte(mark)):
			if err != nil || !bytes.Equal(plain, data) {
				t.Errorf("plain data: %q, %v", plain, err)
			}
		case err == nil && !bytes.Equal(data, sealed):
			t.Errorf("decrypted a forged ciphertext to %q", plain)
		}
	})
}

func BenchmarkEncode(b *testing.B) {
	k, err := Parse(Format([]*Key{NewKey(time.Now())}))
	if err != nil {
		b.Fatal(err)
	}
	data := make([]byte, 1<<10)
	b.SetBytes(int64(len(data)))
	for b.Loop() {
		if _, err := k.Encode(b.Context(), "payload:send_email", data); err != nil {
			b.Fatal(err)
		}
	}
}
