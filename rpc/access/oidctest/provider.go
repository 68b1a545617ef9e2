// Package oidctest runs an OpenID Connect provider for tests, with discovery, the authorization
// code flow with PKCE, and signed ID tokens. It signs in the configured user without a prompt.
//
// This package is not for applications; see docs/reference/go-packages.md.
package oidctest

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// Provider is an OpenID Connect provider that serves TLS on a local port.
type Provider struct {
	URL string
	CA  string // path of a PEM file with its certificate

	// ClientID and ClientSecret are the credentials of its only client.
	ClientID, ClientSecret string
	// KeysURL overrides the jwks_uri of the discovery document. Set it before the first request.
	KeysURL string

	t      testing.TB
	key    *ecdsa.PrivateKey
	server *httptest.Server

	mu      sync.Mutex // guards the fields below
	subject string     // the signed-in user, or empty
	skew    time.Duration
	away    bool
	codes   map[string]url.Values // authorization requests, by the code issued for them
}

// Start starts a provider, which stops when the test ends.
func Start(t testing.TB, clientID, clientSecret string) *Provider {
	t.Helper()
	p := &Provider{ClientID: clientID, ClientSecret: clientSecret, t: t, codes: map[string]url.Values{}}
	var err error
	if p.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		reply(w, http.StatusOK, map[string]any{
			"issuer": p.URL, "authorization_endpoint": p.URL + "/authorize", "token_endpoint": p.URL + "/token",
			"jwks_uri":                              cmp.Or(p.KeysURL, p.URL+"/keys"),
			"id_token_signing_alg_values_supported": []string{"ES256"}, "response_types_supported": []string{"code"},
			"subject_types_supported": []string{"public"}, "code_challenge_methods_supported": []string{"S256"},
		})
	})
	mux.HandleFunc("GET /keys", func(w http.ResponseWriter, _ *http.Request) {
		reply(w, http.StatusOK, jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: p.key.Public(), KeyID: "1", Algorithm: "ES256", Use: "sig"}}})
	})
	mux.HandleFunc("GET /authorize", p.authorize)
	mux.HandleFunc("POST /token", p.token)
	p.server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.isAway() {
			panic(http.ErrAbortHandler)
		}
		mux.ServeHTTP(w, r)
	}))
	t.Cleanup(p.server.Close)
	p.URL = p.server.URL
	p.CA = filepath.Join(t.TempDir(), "issuer.pem")
	if err := os.WriteFile(p.CA, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	return p
}

// SignIn sets the user who is signed in at the provider. An empty subject signs the user out.
func (p *Provider) SignIn(subject string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.subject = subject
}

// Skew advances the provider's clock by the given duration, for tokens that it issues at sign-in.
func (p *Provider) Skew(by time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.skew = by
}

// GoAway sets whether the provider aborts all requests, to simulate an outage.
func (p *Provider) GoAway(away bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.away = away
}

func (p *Provider) isAway() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.away
}

// Client returns an HTTP client that trusts the provider and does not follow redirects.
func (p *Provider) Client() *http.Client {
	client := p.server.Client()
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return client
}

// authorize redirects the browser back with an authorization code.
func (p *Provider) authorize(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	request := r.URL.Query()
	back, err := url.Parse(request.Get("redirect_uri"))
	if err != nil || request.Get("client_id") != p.ClientID || request.Get("response_type") != "code" || request.Get("code_challenge_method") != "S256" {
		http.Error(w, "unsupported authorization request: "+r.URL.RawQuery, http.StatusBadRequest)
		return
	}
	response := url.Values{"state": {request.Get("state")}}
	if p.subject == "" {
		response.Set("error", "login_required")
	} else {
		code := rand.Text()
		request.Set("sub", p.subject)
		p.codes[code] = request
		response.Set("code", code)
	}
	back.RawQuery = response.Encode()
	http.Redirect(w, r, back.String(), http.StatusFound)
}

// token exchanges an authorization code for an ID token. Each code works once.
func (p *Provider) token(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	id, secret, basic := r.BasicAuth()
	if !basic {
		id = r.PostFormValue("client_id")
		secret = r.PostFormValue("client_secret")
	}
	request := p.codes[r.PostFormValue("code")]
	delete(p.codes, r.PostFormValue("code"))
	sum := sha256.Sum256([]byte(r.PostFormValue("code_verifier")))
	switch {
	case id != p.ClientID || secret != p.ClientSecret:
		reply(w, http.StatusUnauthorized, map[string]string{"error": "invalid_client"})
		return
	case request == nil || request.Get("redirect_uri") != r.PostFormValue("redirect_uri") || request.Get("code_challenge") != base64.RawURLEncoding.EncodeToString(sum[:]):
		reply(w, http.StatusBadRequest, map[string]string{"error": "invalid_grant"})
		return
	}
	reply(w, http.StatusOK, map[string]any{
		"access_token": "none", "token_type": "Bearer",
		"id_token": p.issue(request.Get("sub"), p.ClientID, map[string]any{"nonce": request.Get("nonce")}, p.skew),
	})
}

// Issue returns a token for a subject, like the service account token of a Kubernetes pod.
func (p *Provider) Issue(subject, audience string) string {
	return p.issue(subject, audience, map[string]any{}, 0)
}

// IssueClaims is Issue with additional claims.
func (p *Provider) IssueClaims(subject, audience string, claims map[string]any) string {
	return p.issue(subject, audience, claims, 0)
}

func (p *Provider) issue(subject, audience string, claims map[string]any, skew time.Duration) string {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: p.key, KeyID: "1"}}, nil)
	if err != nil {
		p.t.Error(err)
		return ""
	}
	now := time.Now().Add(skew)
	issued, err := jwt.Signed(signer).Claims(jwt.Claims{
		Issuer: p.URL, Subject: subject, Audience: jwt.Audience{audience}, IssuedAt: jwt.NewNumericDate(now),
		NotBefore: jwt.NewNumericDate(now), Expiry: jwt.NewNumericDate(now.Add(time.Minute)),
	}).Claims(claims).Serialize()
	if err != nil {
		p.t.Error(err)
	}
	return issued
}

func reply(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // the client may have disconnected
}
