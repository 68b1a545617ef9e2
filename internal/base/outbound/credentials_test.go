package outbound

import (
	"bytes"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"math/big"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"
)

func putFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func testSecret(b byte) string {
	return "whsec_" + base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{b}, 32))
}

func signedHeader(t *testing.T, c Credentials, body string) http.Header {
	t.Helper()
	r := httptest.NewRequest(http.MethodPost, "/", nil)
	if _, err := c.Authenticate(r, "a.b-1", []byte(body), time.Now()); err != nil {
		t.Fatal(err)
	}
	return r.Header
}

func TestGoLibraryVerifiesSignaturesDuringRotation(t *testing.T) {
	c, old, next := Credentials{SecretFile: filepath.Join(t.TempDir(), "secrets")}, testSecret(1), testSecret(2)
	for _, file := range []string{old, old + "\n" + next + "\n", "\uFEFF# rotated\r\n" + next + "\r\n"} {
		putFile(t, c.SecretFile, file)
		for _, body := range []string{"", `{"a":1}`, "\xff\x00."} {
			header := signedHeader(t, c, body)
			for _, secret := range []string{old, next} {
				receiver, err := standardwebhooks.NewWebhook(secret)
				if err != nil {
					t.Fatal(err)
				}
				if err, want := receiver.Verify([]byte(body), header), strings.Contains(file, secret); (err == nil) != want {
					t.Errorf("file %q, secret %s: got %v, want valid=%t", file, secret, err, want)
				}
				if receiver.Verify([]byte(body+" "), header) == nil {
					t.Error("a changed body is valid, want an error")
				}
			}
		}
	}
}

// TestPHPLibraryVerifiesSignatures uses the PHP reference library, which the Go module includes.
func TestPHPLibraryVerifiesSignatures(t *testing.T) {
	if _, err := exec.LookPath("php"); err != nil {
		t.Skip("PHP is not installed")
	}
	dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/standard-webhooks/standard-webhooks/libraries").Output()
	if err != nil {
		t.Fatal(err)
	}
	const program = `[, $dir, $secret, $id, $at, $signature] = $argv;
		require "$dir/php/src/Webhook.php";
		require "$dir/php/src/Exception/WebhookVerificationException.php";
		$headers = ['webhook-id' => $id, 'webhook-timestamp' => $at, 'webhook-signature' => $signature];
		(new StandardWebhooks\Webhook($secret))->verify('{}', $headers);`
	h := signedHeader(t, Credentials{SecretFile: putFile(t, filepath.Join(t.TempDir(), "s"), testSecret(1)+"\n"+testSecret(2))}, "{}")
	for secret, want := range map[string]bool{testSecret(2): true, testSecret(3): false} {
		out, err := exec.Command("php", "-r", program, strings.TrimSpace(string(dir)), secret,
			h.Get("Webhook-Id"), h.Get("Webhook-Timestamp"), h.Get("Webhook-Signature")).CombinedOutput()
		if (err == nil) != want {
			t.Errorf("secret %s: got %v, want valid=%t: %s", secret, err, want, out)
		}
	}
}

func TestCredentialFilesRoundTrip(t *testing.T) {
	random := rand.NewChaCha8([32]byte{1})
	r := rand.New(random)
	for range 500 {
		var secrets [][]byte
		var secretText, headerText string
		header := http.Header{}
		for range 1 + r.IntN(4) {
			end := []string{"\n", "\r\n", " \n\n", "\n# a: comment\n"}[r.IntN(4)]
			secret := make([]byte, minSecret+r.IntN(41))
			random.Read(secret)
			secrets = append(secrets, secret)
			secretText += "whsec_" + base64.StdEncoding.EncodeToString(secret) + end
			name, value := fmt.Sprint("x-key-", r.IntN(3)), fmt.Sprintf("a: #%q", secret)
			header.Add(name, value)
			headerText += name + ":" + strings.Repeat(" ", r.IntN(3)) + value + end
		}
		if got, err := parseSecrets(secretText); err != nil || !reflect.DeepEqual(got, secrets) {
			t.Fatalf("%q: got %x, %v, want %x", secretText, got, err, secrets)
		}
		if got, err := parseHeader(headerText); err != nil || !reflect.DeepEqual(got, header) {
			t.Fatalf("%q: got %q, %v, want %q", headerText, got, err, header)
		}
	}
}

func TestInvalidCredentialFilesAreRefusedWithoutQuotingThem(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	for _, row := range []struct {
		c          Credentials
		text, want string
	}{
		{Credentials{SecretFile: path}, "\n", "is empty"},
		{Credentials{SecretFile: path}, "\nwhsec_hunter22", "line 2"},
		{Credentials{SecretFile: path + "x"}, "", "read the secret file"},
		{Credentials{HeaderFile: path}, "", "is empty"},
		{Credentials{HeaderFile: path}, "Bearer hunter2", "line 1"},
		{Credentials{HeaderFile: path}, "webhook-id: hunter2", "set automatically"},
		{Credentials{CA: path}, "hunter2", "no PEM certificate"},
		{Credentials{CA: path}, "", "no PEM certificate"},
		{Credentials{Cert: path}, "hunter2", "set together"},
		{Credentials{Cert: path, Key: path}, "hunter2", "client certificate"},
	} {
		putFile(t, path, row.text)
		if err := row.c.Check(); err == nil || !strings.Contains(err.Error(), row.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%+v with %q: got %v, want %q without the content", row.c, row.text, err, row.want)
		}
	}
}

func TestClientCertificateIsRotated(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.TLS.PeerCertificates[0].SerialNumber)
	}))
	server.TLS, server.Config.ErrorLog = &tls.Config{ClientAuth: tls.RequireAnyClientCert}, log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	dir := t.TempDir()
	putPEM := func(kind string, der []byte, name string) string {
		return putFile(t, filepath.Join(dir, name), string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})))
	}
	c := Credentials{CA: putPEM("CERTIFICATE", server.Certificate().Raw, "ca")}
	c.Cert, c.Key = filepath.Join(dir, "cert"), filepath.Join(dir, "key")
	client := &http.Client{Transport: c.Transport(Config{KeepAlive: true})}
	_, err := client.Get(server.URL)
	if _, ok := errors.AsType[*FileError](err); !ok {
		t.Errorf("without the files: got %v, want a FileError", err)
	}
	for _, serial := range []int64{1, 2} {
		public, private, _ := ed25519.GenerateKey(nil)
		template := &x509.Certificate{SerialNumber: big.NewInt(serial)}
		cert, err := x509.CreateCertificate(rand.NewChaCha8([32]byte{}), template, template, public, private)
		if err != nil {
			t.Fatal(err)
		}
		key, _ := x509.MarshalPKCS8PrivateKey(private)
		putPEM("CERTIFICATE", cert, "cert")
		putPEM("PRIVATE KEY", key, "key")
		response, err := client.Get(server.URL)
		if err != nil {
			t.Fatal(err)
		}
		got, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if string(got) != fmt.Sprint(serial) {
			t.Errorf("the server got certificate %s, want %d", got, serial)
		}
	}
}
