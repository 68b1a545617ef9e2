package bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/bucket/buckettest"
)

func TestMain(m *testing.M) {
	minio.DefaultRetryCap = time.Millisecond
	m.Run()
}

// small configures an S3 bucket to use parts of 1 KiB and to retry for a quarter of a second.
func small(t *testing.T, b Bucket) *s3 {
	t.Helper()
	s, ok := b.(*s3)
	if !ok {
		t.Fatalf("%T is not an S3 bucket", b)
	}
	s.part = 1 << 10
	s.retrier.minWait, s.retrier.pause = 250*time.Millisecond, 10*time.Millisecond
	return s
}

// TestBrokenSourceKeepsPreviousObject checks that a failing source never replaces an object, even if its error is io.EOF.
func TestBrokenSourceKeepsPreviousObject(t *testing.T) {
	for kind, b := range all(t) {
		if s, ok := b.(*s3); ok {
			small(t, s)
		}
		for _, end := range []error{io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, context.Canceled, fmt.Errorf("member: %w", io.EOF)} {
			for _, size := range []int{0, 11, 1 << 10, 5000} {
				t.Run(fmt.Sprint(kind, " ", end, " after ", size), func(t *testing.T) {
					_, err := b.Put(t.Context(), "backup", strings.NewReader("good"))
					must(t, err)
					_, err = bucket.Stream(t.Context(), b, "backup", func(_ context.Context, w io.Writer) error {
						_, _ = w.Write(noise(size))
						return end
					})
					if !errors.Is(err, end) {
						t.Errorf("error %v", err)
					}
					if got := readAll(t, b, "backup"); string(got) != "good" {
						t.Errorf("the good backup was replaced by %d bytes", len(got))
					}
				})
			}
		}
		if _, err := b.Put(t.Context(), "backup", &failingReader{strings.NewReader("half"), io.ErrUnexpectedEOF}); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%s: put of a file that was cut off: got %v, want io.ErrUnexpectedEOF", kind, err)
		}
	}
}

// outage is HTTP middleware that fails a number of matching requests.
type outage struct {
	left    atomic.Int64 // number of requests still to fail
	refused atomic.Int64
	match   func(*http.Request) bool
	served  bool // whether to execute the request and lose only the response
}

func (o *outage) wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if (o.match != nil && !o.match(r)) || o.left.Add(-1) < 0 {
			next.ServeHTTP(w, r)
			return
		}
		o.refused.Add(1)
		if o.served {
			next.ServeHTTP(&cutWriter{ResponseWriter: w}, r)
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	})
}

// TestTransferSurvivesOutage fails each kind of request for longer than the S3 library retries it. The object must still be written and
// read completely.
func TestTransferSurvivesOutage(t *testing.T) {
	content := noise(5000)
	for name, match := range map[string]func(*http.Request) bool{
		"begin":    func(r *http.Request) bool { return r.Method == http.MethodPost && r.URL.Query().Has("uploads") },
		"part":     func(r *http.Request) bool { return r.URL.Query().Get("partNumber") == "3" },
		"complete": func(r *http.Request) bool { return r.Method == http.MethodPost && r.URL.Query().Has("uploadId") },
		"read":     func(r *http.Request) bool { return r.Method == http.MethodGet },
	} {
		for _, served := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " served ", served), func(t *testing.T) {
				o := outage{match: match, served: served}
				b := small(t, open(t, buckettest.Serve(t, "", o.wrap)))
				b.retrier.responded.Store(true)
				b.retrier.minWait = time.Minute // the retries can be slow on a busy machine
				o.left.Store(2*maxRetries + 1)
				n, err := b.Put(t.Context(), "backup", bytes.NewReader(content))
				if err != nil || n != int64(len(content)) {
					t.Fatal(n, err)
				}
				if !bytes.Equal(readAll(t, b, "backup"), content) {
					t.Error("the stored object differs from what was written")
				}
				if o.refused.Load() == 0 {
					t.Error("the outage affected no request")
				}
			})
		}
	}
}

// TestErrorInsideSuccessIsClassifiedByItsCode fails the last request of an upload after its status of 200, as S3 can.
func TestErrorInsideSuccessIsClassifiedByItsCode(t *testing.T) {
	for code, want := range map[string]error{"InternalError": nil, "ServiceUnavailable": nil, "SlowDown": nil, "AccessDenied": ErrRefused} {
		t.Run(code, func(t *testing.T) {
			var completions atomic.Int64
			fails := func(r *http.Request) bool {
				return r.Method == http.MethodPost && r.URL.Query().Has("uploadId") && completions.Add(1) <= 2*maxRetries+1
			}
			b := small(t, open(t, buckettest.Serve(t, "", buckettest.Refuse(http.StatusOK, code, fails))))
			b.retrier.minWait = time.Minute
			b.retrier.pause = time.Microsecond
			if _, err := b.Put(t.Context(), "backup", bytes.NewReader(noise(5000))); !errors.Is(err, want) {
				t.Errorf("got %v after %d requests, want %v", err, completions.Load(), want)
			}
		})
	}
}

// TestPermanentOutageFailsUpload checks that an upload fails if the outage does not end, and is not retried if the store has never
// responded.
func TestPermanentOutageFailsUpload(t *testing.T) {
	var o outage
	b := small(t, open(t, buckettest.Serve(t, "", o.wrap)))
	_, err := b.Put(t.Context(), "backup", strings.NewReader("good"))
	must(t, err)
	o.left.Store(1 << 40)
	if _, err := b.Put(t.Context(), "backup", strings.NewReader("better")); err == nil {
		t.Error("Put succeeded during an outage, want an error")
	}
	o.left.Store(0)
	if got := readAll(t, b, "backup"); string(got) != "good" {
		t.Errorf("read %q, want the previous object", got)
	}

	var dials atomic.Int64
	u, err := url.Parse("s3://backups?region=us-east-1&endpoint=nowhere.invalid")
	must(t, err)
	nowhere, err := newS3Over(u, roundTrip(func(*http.Request) (*http.Response, error) {
		dials.Add(1)
		return nil, errors.New("no such host")
	}))
	must(t, err)
	if _, err := nowhere.Put(t.Context(), "backup", strings.NewReader("x")); err == nil || dials.Load() > maxRetries {
		t.Errorf("%d requests to a store that never responded: %v", dials.Load(), err)
	}
}

// TestRetriesEndAfterMinWait checks how long an upload is retried, using the fake clock of synctest.
func TestRetriesEndAfterMinWait(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", buckettest.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", buckettest.SecretKey)
	synctest.Test(t, func(t *testing.T) {
		u, err := url.Parse("s3://backups?region=us-east-1&endpoint=store.invalid")
		must(t, err)
		status := http.StatusOK
		b, err := newS3Over(u, roundTrip(func(r *http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: status, Request: r, Header: http.Header{"Etag": {"x"}}, Body: http.NoBody}, nil
		}))
		must(t, err)
		_, err = b.Put(t.Context(), "backup", strings.NewReader("good"))
		must(t, err)
		status = http.StatusServiceUnavailable
		begun := time.Now()
		if _, err := b.Put(t.Context(), "backup", strings.NewReader("better")); err == nil {
			t.Error("Put succeeded during an outage, want an error")
		}
		if took := time.Since(begun); took < b.retrier.minWait || took > 2*b.retrier.minWait {
			t.Errorf("gave up after %s, want at least %s", took, b.retrier.minWait)
		}
	})
}

type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// TestMultipartUploadToGoogleEndpoint checks that objects of unknown length can be sent to Google's endpoint. A local test server handles
// all requests.
func TestMultipartUploadToGoogleEndpoint(t *testing.T) {
	at, err := url.Parse(buckettest.Serve(t, "", nil))
	must(t, err)
	u, err := url.Parse("s3://backups?region=us-east-1&endpoint=storage.googleapis.com")
	must(t, err)
	b, err := newS3Over(u, roundTrip(func(r *http.Request) (*http.Response, error) {
		r = r.Clone(r.Context())
		if bucket, _, ok := strings.Cut(r.URL.Host, ".storage."); ok { // virtual-hosted style: the bucket is in the host name
			r.URL.Path = "/" + bucket + r.URL.Path
		}
		r.URL.Scheme, r.URL.Host, r.Host = "http", at.Query().Get("endpoint"), ""
		return http.DefaultTransport.RoundTrip(r)
	}))
	must(t, err)
	small(t, b)
	for _, size := range []int{0, 5, 5000} {
		content := noise(size)
		n, err := b.Put(t.Context(), "backup", bytes.NewReader(content))
		if err != nil || n != int64(size) {
			t.Fatalf("%d bytes: %d, %v", size, n, err)
		}
		if !bytes.Equal(readAll(t, b, "backup"), content) {
			t.Errorf("%d bytes: the stored object differs from what was written", size)
		}
	}
}
