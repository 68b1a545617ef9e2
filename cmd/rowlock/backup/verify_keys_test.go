package backup

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// writePublicKeys writes n public keys to a new file, followed by tail.
func writePublicKeys(t *testing.T, random *rand.ChaCha8, name string, n int, tail string) (path string, keys []ed25519.PublicKey) {
	t.Helper()
	var text []byte
	for range n {
		key := make(ed25519.PublicKey, ed25519.PublicKeySize)
		_, _ = random.Read(key)
		der, err := x509.MarshalPKIXPublicKey(key)
		if err != nil {
			t.Fatal(err)
		}
		keys, text = append(keys, key), append(text, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})...)
	}
	path = filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, append(text, tail...), 0o600); err != nil {
		t.Fatal(err)
	}
	return path, keys
}

// TestVerifyKeysRoundTrip spreads keys over files, lists and repeated flags.
func TestVerifyKeysRoundTrip(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	for range 30 {
		path, want := writePublicKeys(t, source, "with,comma.pub", 1, "")
		flag := verifyFlag{values: []string{path}}
		for range random.IntN(3) {
			var paths []string
			for range 1 + random.IntN(3) {
				path, keys := writePublicKeys(t, source, "keys.pub", 1+random.IntN(3), "a comment\n")
				paths, want = append(paths, path), append(want, keys...)
			}
			flag.values = append(flag.values, strings.Join(paths, ","))
		}
		if got, err := flag.load(); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: got %x and %v, want %x", flag.values, got, err, want)
		}
	}
}

// TestBadVerifyKeys checks that a mistake neither turns verification off nor drops a key.
func TestBadVerifyKeys(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	good, _ := writePublicKeys(t, source, "good", 1, "")
	empty, _ := writePublicKeys(t, source, "empty", 0, "")
	truncated, _ := writePublicKeys(t, source, "truncated", 1, "-----BEGIN PUBLIC KEY-----\nMCow")
	for _, values := range [][]string{{","}, {"", ""}, {good, ""}, {empty}, {good, empty}, {truncated}, {good + "," + good + ".missing"}} {
		if keys, err := (&verifyFlag{values: values}).load(); err == nil {
			t.Errorf("%q: got %d keys, want an error", values, len(keys))
		}
	}
}
