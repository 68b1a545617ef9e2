package backup

import (
	"bytes"
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store/archive"
)

func TestReceiptCoversManifest(t *testing.T) {
	t.Parallel()
	s := Signer{Keys: []ed25519.PrivateKey{ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}}
	h := &rowlockv1.BackupHeader{ClusterId: "c", Index: 7}
	receipt := s.Receipt(h, &rowlockv1.BackupVerdict{}, nil)
	for field, change := range map[string]func(*archive.Manifest){
		"created":    func(m *archive.Manifest) { m.Created = time.Unix(1, 0) },
		"agreed":     func(m *archive.Manifest) { m.Agreed = &archive.Agreed{} },
		"state time": func(m *archive.Manifest) { m.StateTime = time.Unix(1, 0) },
		"epoch":      func(m *archive.Manifest) { m.Epoch = &archive.Epoch{} },
		"term":       func(m *archive.Manifest) { m.Term++ },
		"digest":     func(m *archive.Manifest) { m.Body.PlainSHA256 = "00" },
	} {
		m := manifestOf(h)
		change(&m)
		if got, want := bytes.Equal(s.receipt(m), receipt), field == "created"; got != want {
			t.Errorf("receipt accepted after changing %s: got %t, want %t", field, got, want)
		}
	}
}
