//go:build oidc

package oidc

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/internal/test/process"
)

// dashboard is the registered redirect URI. Nothing connects to it: the browser stops at the redirect.
const dashboard = "http://dashboard.invalid/"

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startProvider runs provider.js and returns the issuer's URL.
func startProvider(t *testing.T, script string) string {
	t.Helper()
	node := exec.Command("node", script, "issuer.pem", "issuer.key", dashboard)
	node.Stderr = t.Output()
	stdin, err := node.StdinPipe()
	check(t, err)
	stdout, err := node.StdoutPipe()
	check(t, err)
	check(t, node.Start())
	t.Cleanup(func() { stdin.Close(); node.Wait() })
	line, err := bufio.NewReader(stdout).ReadString('\n')
	check(t, err)
	return strings.TrimSpace(line)
}

// browser makes the requests of the dashboard's sign-in page.
type browser struct {
	*http.Client
	t   *testing.T
	api string
}

func newBrowser(t *testing.T, server *process.Node) *browser {
	t.Helper()
	files, err := cert.Open(cert.Config{CA: "ca.pem"})
	check(t, err)
	jar, err := cookiejar.New(nil)
	check(t, err)
	return &browser{t: t, api: "http://" + server.HTTP + "/v1/", Client: &http.Client{
		Jar: jar, Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: files.Client(nil), DisableKeepAlives: true},
		CheckRedirect: func(r *http.Request, _ []*http.Request) error {
			if strings.HasPrefix(r.URL.String(), dashboard) {
				return http.ErrUseLastResponse
			}
			return nil
		},
	}}
}

// request calls the API, and checks the status and a part of the response.
func (b *browser) request(method, path string, fields map[string]any, status int, want string) []byte {
	b.t.Helper()
	var body []byte
	if fields != nil {
		body, _ = json.Marshal(fields)
	}
	req, err := http.NewRequestWithContext(b.t.Context(), method, b.api+path, bytes.NewReader(body))
	check(b.t, err)
	response, err := b.Do(req)
	check(b.t, err)
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	check(b.t, err)
	if response.StatusCode != status || !bytes.Contains(body, []byte(want)) {
		b.t.Fatalf("%s %s: %s %s, want %d and %q", method, path, response.Status, body, status, want)
	}
	return body
}

// signIn goes through the provider's login and consent forms. Without a user, it signs in silently.
func (b *browser) signIn(user string, status int, want string) {
	b.t.Helper()
	var next struct{ Address string }
	begun := b.request("POST", "sign-in", map[string]any{"address": dashboard, "silent": user == ""}, http.StatusOK, "")
	check(b.t, json.Unmarshal(begun, &next))
	page, err := b.Get(next.Address)
	check(b.t, err)
	for _, prompt := range []string{"login", "consent"} {
		if page.Body.Close(); user != "" {
			page, err = b.PostForm(page.Request.URL.String(), url.Values{"prompt": {prompt}, "login": {user}, "password": {"any"}})
			check(b.t, err)
		}
	}
	page.Body.Close()
	back, err := page.Location()
	check(b.t, err)
	query := back.Query()
	b.request("POST", "session", map[string]any{"address": dashboard, "code": query.Get("code"), "state": query.Get("state")}, status, want)
}

func TestSignIn(t *testing.T) {
	binary, err := process.Build(t.Context(), t.TempDir())
	check(t, err)
	script, err := filepath.Abs("provider.js")
	check(t, err)
	t.Chdir(t.TempDir())
	rowlock := func(t *testing.T, line string) {
		t.Helper()
		if code, _, stderr, err := process.Run(t.Context(), binary, process.Options{Args: strings.Fields(line)}); code != 0 || err != nil {
			t.Fatalf("rowlock %s: %s %v", line, stderr, err)
		}
	}
	rowlock(t, "cert init")
	rowlock(t, "cert issue --member --name issuer")
	rowlock(t, "token new --out admin.token")
	check(t, os.WriteFile("client.secret", []byte("s3cret~+/=\n"), 0o600))
	issuer := startProvider(t, script)

	for client, settings := range map[string]string{
		"confidential": " --oidc-client-secret-file client.secret --oidc-scopes membership --oidc-groups-claim teams",
		"public":       ",scopes=membership,groups-claim=teams",
	} {
		t.Run(client, func(t *testing.T) {
			line := "dev --bootstrap-token-file admin.token --oidc-ca ca.pem --oidc-client-id " + client +
				" --oidc-issuer " + issuer + settings
			server, err := process.StartNode(t.Context(), binary, nil, append(strings.Fields(line), "--data-dir", t.TempDir())...)
			check(t, err)
			t.Cleanup(func() { server.Kill() })
			admin := " --token-file admin.token --addr " + server.API
			rowlock(t, "token create billing-team --role operator --queues billing.* --group billing"+admin)
			rowlock(t, "token create on-call --role admin --subject engineer --ttl 1h"+admin)

			newBrowser(t, server).signIn("engineer", http.StatusOK, "on-call")
			newBrowser(t, server).signIn("visitor", http.StatusUnauthorized, "--group with one of: guests")

			b := newBrowser(t, server)
			b.signIn("accountant", http.StatusOK, "oidc:accountant")
			b.request("GET", "tasks?queue=billing.out", nil, http.StatusOK, "")
			b.request("GET", "tasks?queue=mail.out", nil, http.StatusForbidden, "")
			rowlock(t, "token rotate billing-team --overlap 0"+admin)
			b.request("GET", "whoami", nil, http.StatusUnauthorized, "")
			b.signIn("", http.StatusOK, "oidc:accountant")
			rowlock(t, "token revoke billing-team --yes"+admin)
			b.request("GET", "whoami", nil, http.StatusUnauthorized, "")
			b.signIn("", http.StatusUnauthorized, "no valid grant")
		})
	}
}
