package outbound

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
)

// minSecret is the smallest secret that the Standard Webhooks specification allows, in bytes.
const minSecret = 24

// Credentials names the files that authenticate requests to a webhook. All are optional. They are
// read for each request, so they can be rotated. Errors never quote their content.
type Credentials struct {
	// SecretFile has one whsec_BASE64 secret per line. A request carries a Standard Webhooks
	// signature for each.
	SecretFile string
	// HeaderFile has one "Name: value" per line.
	HeaderFile string
	// CA, Cert and Key are as in Config.
	CA, Cert, Key string
}

// FileError reports that a request was not sent, because one of its credential files is unreadable
// or invalid.
type FileError struct{ Err error }

func (e *FileError) Error() string { return e.Err.Error() }
func (e *FileError) Unwrap() error { return e.Err }

// UsesTLS reports whether any of the files applies only to HTTPS.
func (c Credentials) UsesTLS() bool { return c.CA != "" || c.Cert != "" || c.Key != "" }

// Check reads and validates all files.
func (c Credentials) Check() error {
	if (c.Cert == "") != (c.Key == "") {
		return errors.New("a client certificate and its key must be set together")
	}
	if _, _, err := c.read(); err != nil {
		return err
	}
	_, err := c.Transport(Config{}).baseFor(&url.URL{Scheme: "https"})
	return err
}

// Transport returns a transport that uses the CA and the client certificate.
func (c Credentials) Transport(config Config) *Transport {
	config.CA = c.CA
	config.Cert = c.Cert
	config.Key = c.Key
	return NewTransport(config)
}

// Authenticate adds the headers and signatures to a request with the given body. id must be the
// same whenever the message is resent. It returns the headers of HeaderFile, which may be
// confidential.
func (c Credentials) Authenticate(r *http.Request, id string, body []byte, now time.Time) (http.Header, error) {
	secrets, header, err := c.read()
	if err != nil {
		return nil, &FileError{err}
	}
	maps.Copy(r.Header, header)
	if host := header.Get("Host"); host != "" {
		r.Host = host
	}
	if len(secrets) > 0 {
		sign(r.Header, secrets, id, body, now)
	}
	return header, nil
}

func sign(h http.Header, secrets [][]byte, id string, body []byte, now time.Time) {
	id = strings.ReplaceAll(id, ".", "%2E") // a period separates the signed fields
	timestamp := strconv.FormatInt(now.Unix(), 10)
	signatures := make([]string, len(secrets))
	for i, secret := range secrets {
		mac := hmac.New(sha256.New, secret)
		mac.Write([]byte(id + "." + timestamp + "."))
		mac.Write(body)
		signatures[i] = "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
	}
	h.Set("Webhook-Id", id)
	h.Set("Webhook-Timestamp", timestamp)
	h.Set("Webhook-Signature", strings.Join(signatures, " "))
}

func (c Credentials) read() (secrets [][]byte, header http.Header, err error) {
	if secrets, err = parseFile("secret", c.SecretFile, parseSecrets); err != nil {
		return nil, nil, err
	}
	header, err = parseFile("header", c.HeaderFile, parseHeader)
	return secrets, header, err
}

func parseFile[T any](what, path string, parse func(string) (T, error)) (value T, err error) {
	text, err := readFile(what, path)
	if path == "" || err != nil {
		return value, err
	}
	if value, err = parse(text); err != nil {
		return value, fmt.Errorf("the %s file %s: %w", what, path, err)
	}
	return value, nil
}

// lines yields the trimmed lines that are neither blank nor comments, with their numbers.
func lines(text string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		for i, line := range strings.Split(strings.TrimPrefix(text, "\uFEFF"), "\n") {
			line = strings.TrimSpace(line)
			if line != "" && line[0] != '#' && !yield(i+1, line) {
				return
			}
		}
	}
}

// errEmpty keeps a file that is being rewritten from causing unauthenticated requests.
var errEmpty = errors.New("it is empty")

func parseSecrets(text string) (secrets [][]byte, err error) {
	for n, line := range lines(text) {
		secret, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(line, "whsec_"))
		if err != nil || len(secret) < minSecret {
			return nil, fmt.Errorf("line %d: want whsec_ and at least %d bytes in base64, such as whsec_$(openssl rand -base64 32)",
				n, minSecret)
		}
		secrets = append(secrets, secret)
	}
	if len(secrets) == 0 {
		return nil, errEmpty
	}
	return secrets, nil
}

// reservedHeaders are set by the sender or by net/http.
var reservedHeaders = []string{"Content-Length", "Transfer-Encoding", "Webhook-Id", "Webhook-Timestamp", "Webhook-Signature"}

func parseHeader(text string) (http.Header, error) {
	header := http.Header{}
	for n, line := range lines(text) {
		name, value, _ := strings.Cut(line, ":")
		name = http.CanonicalHeaderKey(name)
		value = strings.TrimSpace(value)
		switch {
		case value == "" || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value):
			return nil, fmt.Errorf("line %d: want Name: value", n)
		case slices.Contains(reservedHeaders, name):
			return nil, fmt.Errorf("line %d: %s is set automatically", n, name)
		}
		header.Add(name, value)
	}
	if len(header) == 0 {
		return nil, errEmpty
	}
	return header, nil
}

// WithoutURL returns the cause of an HTTP client's error. The error itself quotes the URL, which
// may contain a secret.
func WithoutURL(err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err
	}
	return err
}
