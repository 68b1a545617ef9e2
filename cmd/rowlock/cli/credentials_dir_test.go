package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCredentialsDir(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{CredentialCert, CredentialKey, CredentialToken} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var cert, ca, token string
	own := "own.key"
	files := map[string]*string{CredentialCert: &cert, CredentialKey: &own, CredentialCA: &ca, CredentialToken: &token}
	if err := (&CredentialsDir{Path: filepath.Join(dir, "absent")}).Require(files); err != nil || cert != "" {
		t.Errorf("without the directory: %v, %q", err, cert)
	}
	if err := (&CredentialsDir{Path: dir}).Require(files); err == nil || !strings.Contains(err.Error(), "lacks "+CredentialCA+":") {
		t.Errorf("missing CA: got %v, want an error that names the file", err)
	}
	if want := filepath.Join(dir, CredentialCert); cert != want || own != "own.key" {
		t.Errorf("%q and %q, want %q and the given one", cert, own, want)
	}
	ca = "own.pem"
	if err := (&CredentialsDir{Path: dir}).Require(files); err != nil {
		t.Errorf("explicit CA: got %v, want no error", err)
	}
	if err := (&CredentialsDir{Path: filepath.Join(dir, CredentialCert)}).Require(files); err == nil {
		t.Error("a file was accepted as the directory")
	}
}
