package access

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/rpc/fault"
)

// Users sign in through the authorization code flow with PKCE (RFC 7636). The flow needs three
// unguessable values: the state ties the redirect to the sign-in, the nonce ties the ID token to
// it, and the verifier proves that the client that redeems the code also requested it. All three
// are derived from one random secret, which the browser keeps in a cookie. Any member can therefore
// complete a sign-in that another began.
//
// begin returns the issuer's URL to which the browser is sent. The issuer redirects it back with a
// code, which finish exchanges for tokens. SignIn (session.go) then turns those into a session.

// Attempt is a sign-in in progress.
type Attempt struct {
	Secret  string // stored only in the browser
	Address string // the dashboard URL that the issuer redirects back to
}

// NewAttempt starts a sign-in that returns to the given dashboard address.
func NewAttempt(address string) (Attempt, error) {
	if !isDashboardURL(address) {
		return Attempt{}, fault.Invalid(
			"address: must be the dashboard's URL without a query, such as https://jobs.example.com/")
	}
	secret, _ := NewToken()
	return Attempt{Secret: secret, Address: address}, nil
}

// isDashboardURL reports whether address is an absolute HTTP or HTTPS URL without a query, fragment
// or user.
func isDashboardURL(address string) bool {
	parsed, err := url.Parse(address)
	if err != nil {
		return false
	}
	isHTTP := parsed.Scheme == "http" || parsed.Scheme == "https"
	isPlain := parsed.RawQuery == "" && parsed.Fragment == "" && parsed.User == nil
	return isHTTP && parsed.Host != "" && isPlain
}

// derived returns a value for the given purpose that can be computed only from the secret.
func (a Attempt) derived(purpose string) string {
	sum := sha256.Sum256([]byte(purpose + " " + a.Secret))
	return tokenEncoding.EncodeToString(sum[:])
}

// SignsIn reports whether the issuer is configured for dashboard sign-in.
func (i *Issuer) SignsIn() bool { return i != nil && i.ClientID != "" }

// errNoSignIn rejects a sign-in when no issuer is configured for it.
var errNoSignIn = fault.New(codes.FailedPrecondition, "no_sign_in",
	"sign-in requires --oidc-issuer and --oidc-client-id")

// state returns the OAuth state parameter, which binds the redirect to this attempt and issuer.
func (a Attempt) state(i *Issuer) string { return a.derived("state " + i.URL) }

// begin returns the URL at which the user signs in. If silent is set, the issuer is asked not to
// prompt the user.
func (i *Issuer) begin(ctx context.Context, attempt Attempt, silent bool) (string, error) {
	client, err := i.oauth(ctx, attempt)
	if err != nil {
		return "", err
	}

	options := []oauth2.AuthCodeOption{
		oauth2.S256ChallengeOption(attempt.derived("verifier")),
		oidc.Nonce(attempt.derived("nonce")),
	}
	if silent {
		options = append(options, oauth2.SetAuthURLParam("prompt", "none"))
	}
	return client.AuthCodeURL(attempt.state(i), options...), nil
}

// Tokens are what an issuer returns for an authorization code.
type Tokens struct{ ID, Access string }

// Context adds the tokens to the outgoing context of a SignIn request.
func (t Tokens) Context(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx,
		"authorization", "Bearer "+t.ID,
		accessTokenHeader, t.Access,
	)
}

// finish exchanges an authorization code for tokens, and verifies that the ID token was issued to
// this client for this attempt.
func (i *Issuer) finish(ctx context.Context, attempt Attempt, code string) (Tokens, error) {
	client, err := i.oauth(ctx, attempt)
	if err != nil {
		return Tokens{}, err
	}

	ctx, cancel := context.WithTimeout(i.client(ctx), i.timeout())
	defer cancel()
	verifier := oauth2.VerifierOption(attempt.derived("verifier"))
	response, err := client.Exchange(ctx, code, verifier)
	if err != nil {
		return Tokens{}, i.exchangeError(err)
	}

	token, _ := response.Extra("id_token").(string)
	checked, err := i.check(ctx, token)
	if err != nil {
		return Tokens{}, err
	}

	nonce := attempt.derived("nonce")
	forThisClient := slices.Contains(checked.Audience, i.ClientID)
	forThisAttempt := subtle.ConstantTimeCompare([]byte(checked.Nonce), []byte(nonce)) == 1
	if !forThisClient || !forThisAttempt {
		return Tokens{}, unauthenticated(
			"%s returned a token for a different sign-in: sign in again", i.URL)
	}
	return Tokens{ID: token, Access: response.AccessToken}, nil
}

// exchangeError distinguishes the issuer's rejection of a code from an outage.
func (i *Issuer) exchangeError(err error) error {
	refusal, ok := errors.AsType[*oauth2.RetrieveError](err)
	responded := ok && refusal.Response != nil
	if !responded || refusal.Response.StatusCode >= http.StatusInternalServerError {
		return i.unavailable(err)
	}
	reason := strings.TrimSpace(refusal.ErrorCode + " " + refusal.ErrorDescription)
	return unauthenticated("%s rejected the sign-in: %s", i.URL, reason)
}

// scopes returns the scopes to request. Google requires openid to come first, followed by email or
// profile.
func (i *Issuer) scopes() []string {
	scopes := []string{oidc.ScopeOpenID}
	for _, scope := range strings.Fields(i.Scopes) {
		if !slices.Contains(scopes, scope) {
			scopes = append(scopes, scope)
		}
	}

	hasEmailOrProfile := slices.Contains(scopes, "email") || slices.Contains(scopes, "profile")
	if i.URL == googleIssuer && !hasEmailOrProfile {
		scopes = append(scopes, "email")
	}
	return scopes
}

// oauth returns the cluster's OAuth client configuration for this issuer.
func (i *Issuer) oauth(ctx context.Context, attempt Attempt) (*oauth2.Config, error) {
	if !i.SignsIn() {
		return nil, errNoSignIn
	}
	known, err := i.discover(ctx)
	if err != nil {
		return nil, err
	}

	config := &oauth2.Config{
		ClientID:    i.ClientID,
		Endpoint:    known.provider.Endpoint(),
		RedirectURL: attempt.Address,
		Scopes:      i.scopes(),
	}
	config.Endpoint.AuthStyle = oauth2.AuthStyleInParams
	if i.ClientSecretFile == "" {
		return config, nil // a public client
	}

	text, err := input.ReadFile(i.ClientSecretFile)
	if err == nil {
		config.ClientSecret, err = input.Word(text)
	}
	if err != nil {
		return nil, fault.Unavailable("no_client_secret",
			"cannot read the OIDC client secret: %s", err)
	}

	// Basic authentication is the default for an issuer that lists no methods.
	if len(known.AuthMethods) == 0 || slices.Contains(known.AuthMethods, "client_secret_basic") {
		config.Endpoint.AuthStyle = oauth2.AuthStyleInHeader
	}
	return config, nil
}
