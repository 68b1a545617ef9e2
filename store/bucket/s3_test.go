package bucket

import (
	"encoding/pem"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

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
