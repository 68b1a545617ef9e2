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

// keyID identifies the provider's only signing key.
const keyID = "1"

// Provider is an OpenID Connect provider that serves TLS on a local port.
type Provider struct {
	URL string
	CA  string // path of a PEM file with its certificate

	// ClientID and ClientSecret are the credentials of its only client.
	ClientID, ClientSecret string

	t      testing.TB
	key    *ecdsa.PrivateKey
	server *httptest.Server

	mu      sync.Mutex            // guards the fields below
	subject string                // the signed-in user, or empty
	skew    time.Duration         // how far the provider's clock is ahead
	away    bool                  // an outage is being simulated
	keysURL string                // overrides the jwks_uri of the discovery document
	codes   map[string]url.Values // authorization requests, by the code issued for them
}

// Start starts a provider, which stops when the test ends.
func Start(t testing.TB, clientID, clientSecret string) *Provider {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	p := &Provider{
		ClientID:     clientID,
		ClientSecret: clientSecret,
		t:            t,
		key:          key,
		codes:        map[string]url.Values{},
	}

	p.server = httptest.NewTLSServer(p.handler())
	t.Cleanup(p.server.Close)
	p.URL = p.server.URL

	p.CA = filepath.Join(t.TempDir(), "issuer.pem")
	certificate := &pem.Block{Type: "CERTIFICATE", Bytes: p.server.Certificate().Raw}
	if err := os.WriteFile(p.CA, pem.EncodeToMemory(certificate), 0o600); err != nil {
		t.Fatal(err)
	}
	return p
}

// handler routes requests to the provider's endpoints, and aborts them during an outage.
func (p *Provider) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /.well-known/openid-configuration", p.discovery)
	mux.HandleFunc("GET /keys", p.keys)
	mux.HandleFunc("GET /authorize", p.authorize)
	mux.HandleFunc("POST /token", p.token)

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.isAway() {
			panic(http.ErrAbortHandler)
		}
		mux.ServeHTTP(w, r)
	})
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

// MoveKeys makes the discovery document say that the keys are at another URL.
func (p *Provider) MoveKeys(to string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keysURL = to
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
	client.CheckRedirect = func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse
	}
	return client
}

// discovery serves the discovery document.
func (p *Provider) discovery(w http.ResponseWriter, _ *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	reply(w, http.StatusOK, map[string]any{
		"issuer":                 p.URL,
		"authorization_endpoint": p.URL + "/authorize",
		"token_endpoint":         p.URL + "/token",
		"jwks_uri":               cmp.Or(p.keysURL, p.URL+"/keys"),

		"id_token_signing_alg_values_supported": []string{"ES256"},
		"response_types_supported":              []string{"code"},
		"subject_types_supported":               []string{"public"},
		"code_challenge_methods_supported":      []string{"S256"},
	})
}

// keys serves the public key that verifies the provider's tokens.
func (p *Provider) keys(w http.ResponseWriter, _ *http.Request) {
	key := jose.JSONWebKey{Key: p.key.Public(), KeyID: keyID, Algorithm: "ES256", Use: "sig"}
	reply(w, http.StatusOK, jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key}})
}

// authorize redirects the browser back with an authorization code.
func (p *Provider) authorize(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()

	request := r.URL.Query()
	back, err := url.Parse(request.Get("redirect_uri"))
	supported := request.Get("client_id") == p.ClientID &&
		request.Get("response_type") == "code" &&
		request.Get("code_challenge_method") == "S256"
	if err != nil || !supported {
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

	code := r.PostFormValue("code")
	request := p.codes[code]
	delete(p.codes, code)

	if id, secret := clientCredentials(r); id != p.ClientID || secret != p.ClientSecret {
		reply(w, http.StatusUnauthorized, map[string]string{"error": "invalid_client"})
		return
	}
	if request == nil || !matchesAuthorization(r, request) {
		reply(w, http.StatusBadRequest, map[string]string{"error": "invalid_grant"})
		return
	}

	claims := map[string]any{"nonce": request.Get("nonce")}
	reply(w, http.StatusOK, map[string]any{
		"access_token": "none",
		"token_type":   "Bearer",
		"id_token":     p.issue(request.Get("sub"), p.ClientID, claims, p.skew),
	})
}

// clientCredentials returns the credentials in a token request's header or, failing that, its form.
func clientCredentials(r *http.Request) (id, secret string) {
	if id, secret, ok := r.BasicAuth(); ok {
		return id, secret
	}
	return r.PostFormValue("client_id"), r.PostFormValue("client_secret")
}

// matchesAuthorization reports whether a token request has the redirect URI of an authorization
// request, and the verifier for its PKCE challenge.
func matchesAuthorization(r *http.Request, authorization url.Values) bool {
	sum := sha256.Sum256([]byte(r.PostFormValue("code_verifier")))
	challenge := base64.RawURLEncoding.EncodeToString(sum[:])
	return authorization.Get("redirect_uri") == r.PostFormValue("redirect_uri") &&
		authorization.Get("code_challenge") == challenge
}

// Issue returns a token for a subject, like the service account token of a Kubernetes pod.
func (p *Provider) Issue(subject, audience string) string {
	return p.issue(subject, audience, map[string]any{}, 0 /* skew */)
}

// IssueClaims is Issue with additional claims.
func (p *Provider) IssueClaims(subject, audience string, claims map[string]any) string {
	return p.issue(subject, audience, claims, 0 /* skew */)
}

// issue signs a token that is valid for a minute, starting skew from now.
func (p *Provider) issue(
	subject, audience string, claims map[string]any, skew time.Duration,
) string {
	key := jose.JSONWebKey{Key: p.key, KeyID: keyID}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, nil)
	if err != nil {
		p.t.Error(err)
		return ""
	}

	now := time.Now().Add(skew)
	standard := jwt.Claims{
		Issuer:    p.URL,
		Subject:   subject,
		Audience:  jwt.Audience{audience},
		IssuedAt:  jwt.NewNumericDate(now),
		NotBefore: jwt.NewNumericDate(now),
		Expiry:    jwt.NewNumericDate(now.Add(time.Minute)),
	}
	token, err := jwt.Signed(signer).Claims(standard).Claims(claims).Serialize()
	if err != nil {
		p.t.Error(err)
	}
	return token
}

func reply(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // the client may have disconnected
}
