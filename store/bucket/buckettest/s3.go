// Package buckettest serves S3 in memory, over HTTP, for tests.
//
// This package is not for applications; see docs/reference/go-packages.md.
package buckettest

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// The credentials that Serve puts in the environment. The server accepts any credentials.
const (
	AccessKey = "test"
	SecretKey = "secret-of-the-test"
)

// Serve runs a server with an empty bucket "backups" until the test ends, and sets the credentials
// in the environment. It returns the address of prefix in that bucket. If wrap is not nil, it wraps
// the server's handler.
func Serve(t *testing.T, prefix string, wrap func(http.Handler) http.Handler) string {
	t.Helper()
	backend := s3mem.New()
	if err := backend.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	handler := unchunk(gofakes3.New(backend).Server())
	if wrap != nil {
		handler = wrap(handler)
	}
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_ACCESS_KEY_ID", AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", SecretKey)
	return fmt.Sprintf("s3://backups/%s?region=us-east-1&insecure=true&endpoint=%s", prefix, strings.TrimPrefix(server.URL, "http://"))
}

// Refuse returns a wrapper for Serve that responds with an S3 error to each request for which
// refused is true.
func Refuse(status int, code string, refused func(r *http.Request) bool) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !refused(r) {
				next.ServeHTTP(w, r)
				return
			}
			w.WriteHeader(status)
			fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
		})
	}
}

// unchunk decodes the signed chunked encoding that clients use without TLS. gofakes3 supports it
// only for single-part uploads.
func unchunk(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.Header.Get("X-Amz-Content-Sha256"), "STREAMING-") {
			body, err := readChunks(bufio.NewReader(r.Body))
			if err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			}
			r.Body = io.NopCloser(bytes.NewReader(body))
			r.ContentLength = int64(len(body))
			r.Header.Set("Content-Length", strconv.Itoa(len(body)))
			r.Header.Del("X-Amz-Content-Sha256")
		}
		next.ServeHTTP(w, r)
	})
}

// readChunks decodes a body of chunks. Each is a line "size;chunk-signature=…" followed by size
// bytes. A chunk of size 0 ends the body.
func readChunks(r *bufio.Reader) ([]byte, error) {
	var out []byte
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return nil, err
		}
		text, _, _ := strings.Cut(line, ";")
		size, err := strconv.ParseInt(text, 16, 32)
		if err != nil {
			return nil, err
		}
		chunk := make([]byte, size+2) // including the trailing CRLF
		if _, err := io.ReadFull(r, chunk); err != nil {
			return nil, err
		}
		if size == 0 {
			return out, nil
		}
		out = append(out, chunk[:size]...)
	}
}
