package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/base/longlock"
	"github.com/rowlock/rowlock/internal/base/outbound"
	"github.com/rowlock/rowlock/rpc/fault"
)

// An issuer is an OpenID Connect (OIDC) provider whose signed tokens the cluster accepts, such as a
// company's single sign-on or a Kubernetes API server.
//
// On first use, and for each refresh of its signing keys (issuer_keys.go), the issuer's discovery
// document is read, which says where the keys are. verify checks a token against those keys, and
// caches the identity in it: a subject and its groups. An identity has no rights of its own;
// oidc_grants.go looks up the rights that are stored for the subject and its groups. The
// dashboard's sign-in is in sign_in.go.

// IssuerConfig describes an OpenID Connect issuer.
type IssuerConfig struct {
	URL      string // the iss claim of its tokens
	Audience string // the required aud claim; ClientID is accepted too
	CA       string // PEM file with the CA of the issuer's TLS certificate; empty for the system's CAs
	// TokenFile contains a bearer token for reading the discovery document and keys, as Kubernetes
	// requires. It is optional.
	TokenFile string
	// ClientID enables dashboard sign-in. ClientSecretFile is empty for a public client.
	ClientID, ClientSecretFile string
	// Scopes are requested at sign-in in addition to openid. They are separated by spaces.
	Scopes string
	// GroupsClaim is the claim that lists a user's groups. The default is "groups".
	GroupsClaim string
	// SessionLife is the lifetime of a sign-in session. The default is 12 h.
	SessionLife time.Duration
	// Patience is the timeout of a request to the issuer. The default is 5 s.
	Patience time.Duration
}

func (i *IssuerConfig) timeout() time.Duration { return cmp.Or(i.Patience, issuerTimeout) }

func (i *IssuerConfig) groupsClaim() string { return cmp.Or(i.GroupsClaim, "groups") }

// Check validates the configuration.
func (i *IssuerConfig) Check() error {
	switch {
	case !strings.HasPrefix(i.URL, "https://"):
		return errors.New(
			"must be the https URL in the iss claim of the issuer's tokens, such as https://kubernetes.default.svc")
	case i.Audience == "":
		return errors.New("an audience is required")
	case i.ClientID == "" && i.ClientSecretFile != "":
		return errors.New("a client secret requires a client ID")
	case i.ClientID == "" && i.Scopes != "":
		return errors.New("scopes require a client ID")
	}
	return nil
}

// Issuer verifies the tokens of an OpenID Connect issuer.
type Issuer struct {
	IssuerConfig

	outage *outbound.Outage // if nil, failures are not logged

	known atomic.Pointer[discovery] // nil until discovery has succeeded

	discovering longlock.Mutex // held during discovery; guards failedAt and failure
	failedAt    time.Time      // when discovery last failed
	failure     error          // returned until discoveryRetryDelay after failedAt

	mu   sync.Mutex        // guards seen
	seen map[Hash]identity // the identities in verified tokens, by the hash of the token
}

// LogTo logs failed requests to the issuer. Call it before the first token is verified.
func (i *Issuer) LogTo(logger *slog.Logger) {
	i.outage = &outbound.Outage{Logger: logger, Service: "OIDC issuer " + i.URL}
}

// discovery is the issuer's discovery document and its key set.
type discovery struct {
	KeysURL     string   `json:"jwks_uri"`
	Algorithms  []string `json:"id_token_signing_alg_values_supported"`
	AuthMethods []string `json:"token_endpoint_auth_methods_supported"`

	provider *oidc.Provider
	keys     *keySet
}

// identity is what a verified token says about its subject.
type identity struct {
	subject       string
	groups        []string
	hasGroups     bool // the groups are known, even if there are none
	groupsOmitted bool // the token refers to another source for them (OpenID Connect Core, 5.6.2)
	expiresAt     time.Time
	signer        *signingKey
}

const (
	// issuerTimeout is the default of IssuerConfig.Patience.
	issuerTimeout = 5 * time.Second
	// discoveryRetryDelay is the delay before a failed discovery is retried.
	discoveryRetryDelay = 5 * time.Second
	// maxSeen bounds the cache of verified tokens.
	maxSeen = 10_000
	// issuerSkew is how far the issuer's clock may be behind.
	issuerSkew = time.Minute

	googleIssuer = "https://accounts.google.com"
)

// isJWT reports whether a token has the three parts of a JWT.
func isJWT(token string) bool { return strings.Count(token, ".") == 2 }

// verify returns the identity in a token. A cached identity is used until the token expires or its
// signing key is withdrawn, which means that the issuer no longer lists the key.
func (i *Issuer) verify(ctx context.Context, token string, now time.Time) (identity, error) {
	hash := HashOf(token)
	i.mu.Lock()
	who, cached := i.seen[hash]
	i.mu.Unlock()
	if cached && now.Before(who.expiresAt) && !who.signer.withdrawn.Load() {
		return who, nil
	}

	checked, err := i.check(ctx, token)
	if err != nil {
		return identity{}, err
	}
	var claims map[string]any
	err = checked.Claims(&claims)
	if err != nil || checked.Subject == "" {
		return identity{}, unauthenticated("invalid token from %s: it has no subject", i.URL)
	}

	who = identity{
		subject:   checked.Subject,
		expiresAt: checked.Expiry.Add(issuerSkew),
		signer:    checked.signer,
	}
	who.groups, who.hasGroups = groupsIn(claims, i.groupsClaim())
	// _claim_names lists the claims that must be fetched from another source.
	_, who.groupsOmitted = groupsIn(claims, "_claim_names."+i.groupsClaim())
	i.remember(hash, who)
	return who, nil
}

// remember caches the identity of a verified token. A full cache is emptied first.
func (i *Issuer) remember(hash Hash, who identity) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.seen == nil || len(i.seen) >= maxSeen {
		i.seen = map[Hash]identity{}
	}
	i.seen[hash] = who
}

// fetchGroups completes the identity of a verified token from the UserInfo endpoint. In the
// authorization code flow, some issuers return the claims of a scope only there (OpenID Connect
// Core, 5.4).
func (i *Issuer) fetchGroups(
	ctx context.Context, token, accessToken string, who identity,
) (identity, error) {
	provider := i.known.Load().provider
	if provider.UserInfoEndpoint() == "" {
		return who, nil
	}

	credentials := oauth2.StaticTokenSource(&oauth2.Token{AccessToken: accessToken})
	info, err := provider.UserInfo(i.client(ctx), credentials)
	var claims map[string]any
	if err == nil {
		err = info.Claims(&claims)
	}
	if err != nil {
		return who, i.unavailable(fmt.Errorf("read groups from UserInfo: %w", err))
	}

	// The caller supplies both tokens. Without this check, it could obtain another user's groups.
	if info.Subject != who.subject {
		return who, unauthenticated(
			"the access token and the ID token from %s have different subjects", i.URL)
	}

	who.groups, _ = groupsIn(claims, i.groupsClaim())
	who.hasGroups = true
	i.remember(HashOf(token), who)
	return who, nil
}

// checkedToken is a valid token and the key that signed it.
type checkedToken struct {
	*oidc.IDToken
	signer *signingKey
}

// check verifies a token's signature, issuer, audience and expiry.
func (i *Issuer) check(ctx context.Context, token string) (*checkedToken, error) {
	known, err := i.discover(ctx)
	if err != nil {
		return nil, err
	}

	signature := &signatureCheck{issuer: known}
	verifier := oidc.NewVerifier(i.URL, signature, &oidc.Config{
		SupportedSigningAlgs: known.Algorithms,
		SkipClientIDCheck:    true, // it allows only one audience; see acceptsAudience
		Now:                  func() time.Time { return time.Now().Add(-issuerSkew) },
	})
	checked, err := verifier.Verify(ctx, token)
	if signature.fetchErr != nil {
		return nil, i.unavailable(signature.fetchErr)
	}

	if err == nil && !i.acceptsAudience(checked.Audience) {
		err = fmt.Errorf("its audience is %q, not %q", checked.Audience, i.Audience)
	}
	if err != nil {
		problem := strings.TrimPrefix(err.Error(), "oidc: ")
		return nil, unauthenticated("invalid token from %s: %s", i.URL, problem)
	}
	return &checkedToken{IDToken: checked, signer: signature.signer}, nil
}

// acceptsAudience reports whether a token's aud claim has the configured audience or client ID.
func (i *Issuer) acceptsAudience(audience []string) bool {
	if slices.Contains(audience, i.Audience) {
		return true
	}
	return i.ClientID != "" && slices.Contains(audience, i.ClientID)
}

// unavailable records an outage of the issuer, and returns a retryable error, because the client's
// token may be valid.
func (i *Issuer) unavailable(err error) error {
	i.recordOutage(err)
	return fault.Unavailable("issuer_away", "OIDC issuer %s is unavailable: %.400s", i.URL, err)
}

// recordOutage logs a failed request to the issuer, unless it was cancelled.
func (i *Issuer) recordOutage(err error) {
	if !errors.Is(err, context.Canceled) {
		i.outage.Record(time.Now(), fmt.Errorf("%.400s", err.Error()))
	}
}

// discover reads the discovery document on first use, so that a server can start while its issuer
// is down.
func (i *Issuer) discover(ctx context.Context) (*discovery, error) {
	i.discovering.Lock()
	defer i.discovering.Unlock()

	if known := i.known.Load(); known != nil {
		return known, nil
	}
	if time.Since(i.failedAt) < discoveryRetryDelay {
		return nil, i.failure
	}

	known, err := i.readDiscovery(context.WithoutCancel(ctx)) // other requests share the result
	if err != nil {
		i.failedAt = time.Now()
		i.failure = i.unavailable(err)
		return nil, i.failure
	}
	known.keys = newKeySet(i.rediscover, i.httpClient())
	i.known.Store(known)
	return known, nil
}

// rediscover replaces the discovery document, and returns the URL of the keys. Kubernetes changes
// that URL when a node of its control plane is replaced.
func (i *Issuer) rediscover() (string, error) {
	known, err := i.readDiscovery(context.Background())
	if err != nil {
		return "", err
	}
	known.keys = i.known.Load().keys
	i.known.Store(known)
	return known.KeysURL, nil
}

func (i *Issuer) readDiscovery(ctx context.Context) (*discovery, error) {
	provider, err := oidc.NewProvider(i.client(ctx), i.URL)
	if err != nil {
		return nil, err
	}
	known := &discovery{provider: provider}
	if err := provider.Claims(known); err != nil {
		return nil, err
	}

	// Accept only signatures that a public key verifies: neither unsigned tokens nor HMAC.
	known.Algorithms = slices.DeleteFunc(known.Algorithms, func(name string) bool {
		return name == "none" || strings.HasPrefix(name, "HS")
	})
	return known, nil
}

// client returns a context that carries the HTTP client for this issuer.
func (i *Issuer) client(ctx context.Context) context.Context {
	return oidc.ClientContext(ctx, i.httpClient())
}

func (i *Issuer) httpClient() *http.Client {
	return &http.Client{Timeout: i.timeout(), Transport: i}
}

// RoundTrip implements http.RoundTripper. It sends the token of TokenFile to the issuer's host, and
// to the URL of the signing keys (jwks_uri) if that URL demands credentials. The two hosts can
// differ: kube-apiserver publishes its keys under its advertised address rather than the issuer's
// name.
func (i *Issuer) RoundTrip(r *http.Request) (*http.Response, error) {
	isSecureGet := r.Method == http.MethodGet && r.URL.Scheme == "https"
	hasCredentials := r.Header.Get("Authorization") != ""
	if i.TokenFile == "" || !isSecureGet || hasCredentials {
		return i.send(r)
	}
	if own, err := url.Parse(i.URL); err == nil && r.URL.Host == own.Host {
		return i.sendWithToken(r)
	}

	// Another host gets the token only if it serves the keys and refuses the request without it.
	response, err := i.send(r)
	if err != nil {
		return response, err
	}
	known := i.known.Load()
	forKeys := known != nil && r.URL.String() == known.KeysURL
	status := response.StatusCode
	wantsCredentials := status == http.StatusUnauthorized || status == http.StatusForbidden
	if !forKeys || !wantsCredentials {
		return response, nil
	}
	response.Body.Close()
	return i.sendWithToken(r)
}

// sendWithToken makes one request with the token of TokenFile.
func (i *Issuer) sendWithToken(r *http.Request) (*http.Response, error) {
	text, err := input.ReadFile(i.TokenFile) // on every request, because it is rotated
	if err != nil {
		return nil, err
	}
	token, err := input.Word(text)
	if err != nil {
		return nil, err
	}

	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+token)
	return i.send(r)
}

// send makes one request with the current content of the CA file.
func (i *Issuer) send(r *http.Request) (*http.Response, error) {
	transport := outbound.NewTransport(outbound.Config{CA: i.CA})
	response, err := transport.RoundTrip(r)

	// Successful discovery alone does not end an outage, because the keys are needed too.
	isDiscovery := strings.HasSuffix(r.URL.Path, "/.well-known/openid-configuration")
	if err == nil && response.StatusCode == http.StatusOK && !isDiscovery {
		i.outage.Record(time.Now(), nil)
	}
	return response, err
}
