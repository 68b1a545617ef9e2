package bucket

import (
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/bucket/buckettest"
)

func TestChooseEndpoint(t *testing.T) {
	for _, c := range []struct{ query, general, s3, ignore, want string }{
		{"", "", "", "", "https://" + awsEndpoint},
		{"", "http://a:9000/", "", "", "http://a:9000"},
		{"insecure=true", "http://a", "https://b", "", "https://b"},
		{"endpoint=c", "http://a", "http://b", "", "https://c"},
		{"", "http://a", "", "true", "https://" + awsEndpoint},
		{"", "a:9000", "", "", ""},
		{"", "https://a/path", "", "", ""},
		{"insecure=false", "http://a", "", "", ""},
	} {
		t.Setenv("AWS_ENDPOINT_URL", c.general)
		t.Setenv("AWS_ENDPOINT_URL_S3", c.s3)
		t.Setenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", c.ignore)
		q, err := url.ParseQuery(c.query)
		must(t, err)
		host, secure, err := chooseEndpoint(q)
		got := map[bool]string{false: "http://", true: "https://"}[secure] + host
		if (err != nil) != (c.want == "") || err == nil && got != c.want {
			t.Errorf("%+v: %s, %v", c, got, err)
		}
	}
}

func TestCABundle(t *testing.T) {
	plain, err := url.Parse(buckettest.Serve(t, "", nil))
	must(t, err)
	server := httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: plain.Query().Get("endpoint")}))
	defer server.Close()
	bundle := filepath.Join(t.TempDir(), "ca.pem")
	must(t, os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	t.Setenv("AWS_CA_BUNDLE", bundle)
	b := open(t, "s3://backups?region=us-east-1&endpoint="+server.Listener.Addr().String())
	_, err = b.Put(t.Context(), "backup", strings.NewReader("content"))
	must(t, err)
	if got := readAll(t, b, "backup"); string(got) != "content" {
		t.Errorf("read %q", got)
	}
}

func TestSame(t *testing.T) {
	clearAWS(t)
	for _, c := range []struct {
		a, b string
		want bool
	}{
		{"s3://backups/x?endpoint=a.test", "s3://backups/x?endpoint=b.test", false},
		{"s3://backups/x?endpoint=a.test", "s3://backups/x/?endpoint=A.test:443&region=r", true},
		{"s3://backups/x", "s3://backups/x?endpoint=s3.eu-west-1.amazonaws.com", true},
		{"s3://backups/x", "s3://backups/y", false},
		{"/backups", "file:///backups/", true},
	} {
		if got := bucket.Same(open(t, c.a), open(t, c.b)); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

// TestRefusedObjectIsUnreadable checks that a refusal counts as ErrUnreadable only if it spares the rest of the destination.
func TestRefusedObjectIsUnreadable(t *testing.T) {
	for _, c := range []struct {
		status     int
		code       string
		head, list bool // whether these requests are refused too
	}{
		{http.StatusForbidden, "InvalidObjectState", false, false},
		{http.StatusBadRequest, "KMS.DisabledException", false, false},
		{http.StatusForbidden, "AccessDenied", true, false},
		{http.StatusForbidden, "InvalidAccessKeyId", true, true},
	} {
		b := open(t, buckettest.Serve(t, "", buckettest.Refuse(c.status, c.code, func(r *http.Request) bool {
			object := strings.HasSuffix(r.URL.Path, "/old")
			return r.Method == http.MethodGet && (object || c.list) || r.Method == http.MethodHead && c.head
		})))
		_, err := b.Put(t.Context(), "old", strings.NewReader("content"))
		must(t, err)
		o, err := b.Open(t.Context(), "old")
		if err == nil {
			_, err = o.ReadAt(make([]byte, 1), 0)
			must(t, o.Close())
		}
		if err == nil || errors.Is(err, ErrUnreadable) == c.list {
			t.Errorf("%+v: got %v, want ErrUnreadable: %t", c, err, !c.list)
		}
	}
}
