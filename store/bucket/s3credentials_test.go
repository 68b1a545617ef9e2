package bucket

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/store/bucket/buckettest"
)

// clearAWS removes every source of credentials and of a region.
func clearAWS(t *testing.T) {
	t.Helper()
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("HOME", t.TempDir())
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
}

// openOnLoopback opens a bucket that fails the test instead of sending a request to another host.
func openOnLoopback(t *testing.T, address string) *s3 {
	t.Helper()
	u, err := url.Parse(address)
	must(t, err)
	b, err := newS3Over(u, roundTrip(func(r *http.Request) (*http.Response, error) {
		if r.URL.Hostname() != "127.0.0.1" {
			t.Errorf("got a request for %s, want only loopback", r.URL.Host)
			return nil, errors.New("not loopback")
		}
		return http.DefaultTransport.RoundTrip(r)
	}))
	must(t, err)
	return b
}

func TestDenialQuotesCredentialProvider(t *testing.T) {
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/working" {
			fmt.Fprint(w, `{"AccessKeyId": "role", "SecretAccessKey": "secret", "Expiration": "2999-01-01T00:00:00Z"}`)
			return
		}
		w.WriteHeader(http.StatusTeapot)
		fmt.Fprint(w, `<ErrorResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><Error><Message>untrusted</Message></Error></ErrorResponse>`)
	}))
	defer provider.Close()
	token := filepath.Join(t.TempDir(), "token")
	must(t, os.WriteFile(token, []byte("secret-token"), 0o600))
	type env = map[string]string
	for want, variables := range map[string]env{
		"":                          {"AWS_CONTAINER_CREDENTIALS_FULL_URI": provider.URL + "/working"},
		"no credentials were found": {},
		"(AWS_ROLE_ARN): untrusted": {"AWS_WEB_IDENTITY_TOKEN_FILE": token, "AWS_ROLE_ARN": "arn", "AWS_ENDPOINT_URL_STS": provider.URL},
		"Pod Identity): 418":        {"AWS_CONTAINER_CREDENTIALS_FULL_URI": provider.URL, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": token},
		"the instance role: 418":    {"AWS_EC2_METADATA_DISABLED": "", "AWS_EC2_METADATA_SERVICE_ENDPOINT": provider.URL},
		"from the AWS profile: ":    {"AWS_PROFILE": "missing"},
	} {
		t.Run(want, func(t *testing.T) {
			unsigned := func(r *http.Request) bool { return r.Header.Get("Authorization") == "" }
			address := buckettest.Serve(t, "", buckettest.Refuse(http.StatusForbidden, "AccessDenied", unsigned))
			clearAWS(t)
			for name, value := range variables {
				t.Setenv(name, value)
			}
			err := openOnLoopback(t, address).Probe(t.Context())
			if want == "" {
				must(t, err)
			} else if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret-token") {
				t.Errorf("got %v, want ErrRefused with %q and without the token", err, want)
			}
		})
	}
}

func TestFailedRefreshIsRetriedAndNeverUnsigned(t *testing.T) {
	var down outage
	provider := httptest.NewServer(down.wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		// They have expired, so each request refreshes them.
		fmt.Fprint(w, `{"AccessKeyId": "role", "SecretAccessKey": "secret", "Expiration": "2000-01-01T00:00:00Z"}`)
	})))
	defer provider.Close()
	address := buckettest.Serve(t, "", buckettest.Refuse(http.StatusForbidden, "AccessDenied", func(r *http.Request) bool {
		if r.Header.Get("Authorization") == "" {
			t.Errorf("%s %s was unsigned", r.Method, r.URL)
			return true
		}
		return false
	}))
	clearAWS(t)
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", provider.URL)
	b := small(t, openOnLoopback(t, address))
	b.retrier.minWait = time.Minute
	_, err := b.Put(t.Context(), "first", strings.NewReader("x"))
	must(t, err)

	down.left.Store(3)
	_, err = b.Put(t.Context(), "second", strings.NewReader("x"))
	must(t, err)

	down.left.Store(1)
	_, err = b.List(t.Context(), "")
	if err == nil || errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "cannot refresh the credentials from the container's role") {
		t.Errorf("got %v, want an error that names the source and is no refusal", err)
	}
}

func TestPublicBucketNeedsNoCredentials(t *testing.T) {
	address := buckettest.Serve(t, "", nil)
	clearAWS(t)
	must(t, openOnLoopback(t, address).Probe(t.Context()))
}

// TestRegionFromEnvironment responds to the requests in process, so nothing is sent to the hosts that they name.
func TestRegionFromEnvironment(t *testing.T) {
	for _, c := range []struct{ variable, value, query, actual, host string }{
		{"AWS_REGION", "cn-north-1", "", "cn-north-1", "cn-north-1.amazonaws.com.cn"},
		{"AWS_DEFAULT_REGION", "us-gov-west-1", "", "us-gov-west-1", "us-gov-west-1.amazonaws.com"},
		{"AWS_REGION", "us-west-2", "region=eu-west-1", "eu-west-1", "eu-west-1.amazonaws.com"},
		{"AWS_REGION", "us-west-2", "", "eu-west-1", "eu-west-1.amazonaws.com"},
		{"AWS_REGION", "no region", "", "eu-west-1", "eu-west-1.amazonaws.com"},
	} {
		clearAWS(t)
		t.Setenv("AWS_ACCESS_KEY_ID", "key")
		t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
		t.Setenv(c.variable, c.value)
		b, err := newS3Over(&url.URL{Scheme: "s3", Host: "backups", RawQuery: c.query}, roundTrip(func(r *http.Request) (*http.Response, error) {
			w := httptest.NewRecorder()
			switch {
			case r.URL.Query().Has("location"):
				t.Errorf("%+v: the region was looked up at %s", c, r.URL.Host)
			case strings.HasSuffix(r.URL.Host, c.host) && strings.Contains(r.Header.Get("Authorization"), "/"+c.actual+"/"):
				fmt.Fprint(w, "<ListBucketResult></ListBucketResult>")
			default:
				w.Header().Set("X-Amz-Bucket-Region", c.actual)
				w.WriteHeader(http.StatusMovedPermanently)
				fmt.Fprint(w, "<Error><Code>PermanentRedirect</Code></Error>")
			}
			return w.Result(), nil
		}))
		must(t, err)
		if _, err := b.List(t.Context(), ""); err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
