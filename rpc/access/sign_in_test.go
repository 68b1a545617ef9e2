package access_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/access/oidctest"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// visitor simulates a browser on the dashboard.
type visitor struct {
	c        *cluster
	provider *oidctest.Provider
	client   *http.Client
	page     string
	headers  map[string]string
}

func (c *cluster) visitor(p *oidctest.Provider) *visitor {
	c.t.Helper()
	jar := must[*cookiejar.Jar](c.t)(cookiejar.New(nil))
	return &visitor{c: c, provider: p, client: &http.Client{Jar: jar, Transport: c.http.Transport}, page: "http://" + c.api.HTTPAddr() + "/"}
}

// call sends a request from the dashboard. It returns the status, and the given field of the response or its error message.
func (v *visitor) call(method, path, body, field string) (int, string) {
	v.c.t.Helper()
	req := must[*http.Request](v.c.t)(http.NewRequestWithContext(v.c.as(""), method, v.page+path, strings.NewReader(body)))
	req.Header.Set("Sec-Fetch-Site", "same-origin")
	for name, value := range v.headers {
		req.Header.Set(name, value)
	}
	response := must[*http.Response](v.c.t)(v.client.Do(req))
	defer response.Body.Close()
	text := must[[]byte](v.c.t)(io.ReadAll(response.Body))
	var told map[string]any
	if err := json.Unmarshal(text, &told); err != nil {
		v.c.t.Fatalf("%s %s: %v: %s", method, path, err, text)
	}
	if response.StatusCode != http.StatusOK {
		field = "message"
	}
	said, _ := told[field].(string)
	return response.StatusCode, said
}

// begin starts a sign-in at the provider, and returns the query of its redirect.
func (v *visitor) begin() url.Values {
	v.c.t.Helper()
	code, address := v.call("POST", "v1/sign-in", `{"address": "`+v.page+`", "issuer": "`+v.provider.URL+`"}`, "address")
	if code != http.StatusOK {
		v.c.t.Fatal(address)
	}
	response := must[*http.Response](v.c.t)(v.provider.Client().Get(address))
	response.Body.Close()
	back := must[*url.URL](v.c.t)(response.Location())
	if !strings.HasPrefix(back.String(), v.page+"?") {
		v.c.t.Fatalf("sent back to %s", back)
	}
	return back.Query()
}

func (v *visitor) finish(with url.Values) (int, string) {
	v.c.t.Helper()
	body := must[[]byte](v.c.t)(json.Marshal(map[string]string{"address": v.page, "code": with.Get("code"), "state": with.Get("state")}))
	return v.call("POST", "v1/session", string(body), "name")
}

func (v *visitor) whoami() string {
	v.c.t.Helper()
	if code, name := v.call("GET", "v1/whoami", "", "name"); code == http.StatusOK {
		return name
	}
	return ""
}

// TestSignIn runs the whole flow: the redirect to the provider and back, the session, and signing out. It runs in real time,
// like the provider that issues its tokens.
func TestSignIn(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("hush\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	provider := oidctest.Start(t, "dashboard", "hush")
	c := start(t, func(config *rpc.Config) {
		config.Issuers = access.Issuers{{IssuerConfig: access.IssuerConfig{
			URL: provider.URL, Audience: "rowlock", CA: provider.CA, ClientID: "dashboard", ClientSecretFile: secret, SessionLife: time.Hour, Patience: rpctest.Timeout,
		}}}
	})
	tokens := pb.NewAccessServiceClient(c.conn)
	must[*pb.CreateTokenResponse](t)(tokens.CreateToken(c.as(c.root), &pb.CreateTokenRequest{Name: "ada", Subject: "sub-1", Grants: []*pb.Grant{{Role: "operator"}}}))
	ada := c.visitor(provider)

	provider.SignIn("stranger")
	if code, text := ada.finish(ada.begin()); code != http.StatusUnauthorized || !strings.Contains(text, "--subject stranger") {
		t.Errorf("a stranger: %d %s", code, text)
	}
	provider.SignIn("sub-1")
	if code, text := c.visitor(provider).finish(ada.begin()); code != http.StatusUnauthorized || !strings.Contains(text, "this browser") {
		t.Errorf("another browser's sign-in: %d %s", code, text)
	}
	for _, skew := range []time.Duration{90 * time.Second, -90 * time.Second, 0} { // the provider's tokens are valid for a minute
		provider.Skew(skew)
		back := ada.begin()
		if code, name := ada.finish(back); code != http.StatusOK || name != "ada" {
			t.Fatalf("with a clock that goes %s before: %d %s", skew, code, name)
		}
		if code, text := ada.finish(back); code != http.StatusUnauthorized {
			t.Errorf("reusing the code: %d %s", code, text)
		}
	}
	if name := ada.whoami(); name != "ada" {
		t.Errorf("signed in as %q", name)
	}
	ada.headers = map[string]string{"Sec-Fetch-Site": "cross-site"}
	if code, text := ada.call("POST", "v1/queues/mail:pause", "{}", ""); code != http.StatusForbidden || !strings.Contains(text, "cross-origin") {
		t.Errorf("from another site: %d %s", code, text)
	}
	ada.headers = map[string]string{"Sec-Fetch-Site": "", "Origin": "http://evil.example"}
	if code, text := ada.call("POST", "v1/queues/mail:pause", "{}", ""); code != http.StatusForbidden {
		t.Errorf("from another site, by an old browser: %d %s", code, text)
	}
	ada.headers = nil

	list := must[*pb.ListTokensResponse](t)(tokens.ListTokens(c.as(c.root), &pb.ListTokensRequest{})).GetTokens()[0].GetSecrets()
	if len(list) != 3 || !list[2].GetSession() || list[2].GetExpiresAt() == nil {
		t.Fatalf("sessions %v", list)
	}
	if code, text := ada.call("DELETE", "v1/session", `{"address": "`+ada.page+`"}`, ""); code != http.StatusOK {
		t.Errorf("signing out: %d %s", code, text)
	}
	if name := ada.whoami(); name != "" {
		t.Errorf("signed out, but still %q", name)
	}
	provider.GoAway(true)
	if code, text := ada.call("POST", "v1/session", `{"address": "`+ada.page+`", "code": "x", "state": "x"}`, ""); code != http.StatusUnauthorized {
		t.Errorf("without a beginning: %d %s", code, text)
	}
	provider.GoAway(false)
	if code, name := ada.finish(ada.begin()); code != http.StatusOK {
		t.Fatal(name)
	}
	list = must[*pb.ListTokensResponse](t)(tokens.ListTokens(c.as(c.root), &pb.ListTokensRequest{})).GetTokens()[0].GetSecrets()
	must[*pb.RevokeTokenResponse](t)(tokens.RevokeToken(c.as(c.root), &pb.RevokeTokenRequest{Name: "ada", Id: list[len(list)-1].GetId()}))
	if name := ada.whoami(); name != "" {
		t.Errorf("revoked, but still %q", name)
	}
}

// TestSignInWhileProviderIsDown checks that a server starts while its issuer is down, and reports the outage to users who try to sign in.
func TestSignInWhileProviderIsDown(t *testing.T) {
	provider := oidctest.Start(t, "dashboard", "")
	provider.GoAway(true)
	simulate(t, func(t *testing.T) {
		c := start(t, func(config *rpc.Config) {
			config.Issuers = access.Issuers{{IssuerConfig: access.IssuerConfig{URL: provider.URL, Audience: "rowlock", CA: provider.CA, ClientID: "dashboard"}}}
		})
		v := c.visitor(provider)
		if code, text := v.call("POST", "v1/sign-in", `{"address": "`+v.page+`"}`, "address"); code != http.StatusServiceUnavailable || !strings.Contains(text, "is unavailable") {
			t.Errorf("%d %s", code, text)
		}
		if _, issuer := v.call("GET", "v1/sign-in", "", "issuer"); issuer != provider.URL {
			t.Errorf("the page offers %q", issuer)
		}
		for _, address := range []string{"", "javascript:alert(1)", "http://x/?a=b", "/jobs/"} {
			if code, text := v.call("POST", "v1/sign-in", `{"address": "`+address+`"}`, ""); code != http.StatusBadRequest {
				t.Errorf("%q: %d %s", address, code, text)
			}
		}
	})
}

// TestIssuersHaveSeparateSubjects checks that two issuers can use the same subject name without affecting each other, and that users can
// sign in through the second. It runs in real time, like TestSignIn.
func TestIssuersHaveSeparateSubjects(t *testing.T) {
	pods, people, stranger := oidctest.Start(t, "cluster", ""), oidctest.Start(t, "dashboard", ""), oidctest.Start(t, "", "")
	c := start(t, func(config *rpc.Config) {
		config.Issuers = access.Issuers{
			{IssuerConfig: access.IssuerConfig{URL: pods.URL, Audience: "rowlock", CA: pods.CA}},
			{IssuerConfig: access.IssuerConfig{URL: people.URL, Audience: "jobs", CA: people.CA, ClientID: "dashboard"}},
		}
	})
	tokens := pb.NewAccessServiceClient(c.conn)
	for name, subject := range map[string]string{"pod": "one", "ada": people.URL + "#one", "second": pods.URL + "#two"} {
		must[*pb.CreateTokenResponse](t)(tokens.CreateToken(c.as(c.root), &pb.CreateTokenRequest{Name: name, Subject: subject, Grants: []*pb.Grant{{Role: "reader"}}}))
	}
	for _, test := range []struct{ name, token, want string }{
		{"of the first", pods.Issue("one", "rowlock"), "pod"},
		{"of the first, by its long name", pods.Issue("two", "rowlock"), "second"},
		{"of the second", people.Issue("one", "jobs"), "ada"},
		{"a subject that the second doesn't have", people.Issue("two", "jobs"), "--subject '" + people.URL + "#two'"},
		{"a subject that looks like another's", pods.Issue(people.URL+"#one", "rowlock"), "no valid grant"},
		{"for the other's audience", people.Issue("one", "rowlock"), "its audience is"},
		{"a stranger's", stranger.Issue("one", "rowlock"), "not configured with --oidc-issuer"},
	} {
		me, err := tokens.WhoAmI(c.as(test.token), &pb.WhoAmIRequest{})
		if got := me.GetName(); err == nil && got != test.want || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %q, %v, want %q", test.name, got, err, test.want)
		}
	}

	ada := c.visitor(people)
	people.SignIn("one")
	if _, first := ada.call("GET", "v1/sign-in", "", "issuer"); first != people.URL {
		t.Errorf("the page offers %q", first)
	}
	if code, name := ada.finish(ada.begin()); code != http.StatusOK || name != "ada" || ada.whoami() != "ada" {
		t.Errorf("signed in: %d %s", code, name)
	}
	if code, text := ada.call("POST", "v1/sign-in", `{"address": "`+ada.page+`", "issuer": "`+pods.URL+`"}`, "address"); code != http.StatusBadRequest || !strings.Contains(text, people.URL) {
		t.Errorf("with an issuer that has no sign-in: %d %s", code, text)
	}
}
