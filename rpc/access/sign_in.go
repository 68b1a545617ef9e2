package access

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/rpc/fault"
)

// Users sign in through the authorization code flow with PKCE (RFC 7636). The state, nonce and
// verifier are all derived from one random secret, which the browser keeps in a cookie. Any member
// can therefore complete a sign-in that another began.

// Attempt is a sign-in in progress.
type Attempt struct {
	Secret  string // stored only in the browser
	Address string // the dashboard URL that the issuer redirects back to
}

// NewAttempt starts a sign-in that returns to the given dashboard address.
func NewAttempt(address string) (Attempt, error) {
	at, err := url.Parse(address)
	if err != nil || (at.Scheme != "http" && at.Scheme != "https") || at.Host == "" || at.RawQuery != "" || at.Fragment != "" || at.User != nil {
		return Attempt{}, fault.Invalid("address: must be the dashboard's URL without a query, such as https://jobs.example.com/")
	}
	secret, _ := NewToken()
	return Attempt{secret, address}, nil
}

// derived returns a value for the given purpose that can be computed only from the secret.
func (a Attempt) derived(what string) string {
	sum := sha256.Sum256([]byte(what + " " + a.Secret))
	return tokenEncoding.EncodeToString(sum[:])
}

// SignsIn reports whether the issuer is configured for dashboard sign-in.
func (i *Issuer) SignsIn() bool { return i != nil && i.ClientID != "" }

// errNoSignIn rejects a sign-in when no issuer is configured for it.
var errNoSignIn = fault.New(codes.FailedPrecondition, "no_sign_in", "sign-in requires --oidc-issuer and --oidc-client-id")

// state returns the OAuth state parameter, which binds the redirect to this attempt and issuer.
func (a Attempt) state(i *Issuer) string { return a.derived("state " + i.URL) }

func (i *Issuer) begin(ctx context.Context, a Attempt, silent bool) (string, error) {
	client, err := i.oauth(ctx, a)
	if err != nil {
		return "", err
	}
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(a.derived("verifier")), oidc.Nonce(a.derived("nonce"))}
	if silent {
		options = append(options, oauth2.SetAuthURLParam("prompt", "none"))
	}
	return client.AuthCodeURL(a.state(i), options...), nil
}

// Tokens are what an issuer returns for an authorization code.
type Tokens struct{ ID, Access string }

// Context adds the tokens to the outgoing context of a SignIn request.
func (t Tokens) Context(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+t.ID, accessTokenHeader, t.Access)
}

func (i *Issuer) finish(ctx context.Context, a Attempt, code string) (Tokens, error) {
	client, err := i.oauth(ctx, a)
	if err != nil {
		return Tokens{}, err
	}
	ctx, cancel := context.WithTimeout(i.client(ctx), i.timeout())
	defer cancel()
	response, err := client.Exchange(ctx, code, oauth2.VerifierOption(a.derived("verifier")))
	var refusal *oauth2.RetrieveError
	switch {
	case errors.As(err, &refusal) && refusal.Response != nil && refusal.Response.StatusCode < 500:
		return Tokens{}, unauthenticated("%s rejected the sign-in: %s", i.URL, strings.TrimSpace(refusal.ErrorCode+" "+refusal.ErrorDescription))
	case err != nil:
		return Tokens{}, i.unavailable(err)
	}
	token, _ := response.Extra("id_token").(string)
	checked, err := i.check(ctx, token)
	if err != nil {
		return Tokens{}, err
	}
	if !slices.Contains(checked.Audience, i.ClientID) || subtle.ConstantTimeCompare([]byte(checked.Nonce), []byte(a.derived("nonce"))) != 1 {
		return Tokens{}, unauthenticated("%s returned a token for a different sign-in: sign in again", i.URL)
	}
	return Tokens{ID: token, Access: response.AccessToken}, nil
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
	if i.URL == googleIssuer && !slices.Contains(scopes, "email") && !slices.Contains(scopes, "profile") {
		scopes = append(scopes, "email")
	}
	return scopes
}

// oauth returns the cluster's OAuth client configuration for this issuer.
func (i *Issuer) oauth(ctx context.Context, a Attempt) (*oauth2.Config, error) {
	if !i.SignsIn() {
		return nil, errNoSignIn
	}
	known, err := i.discover(ctx)
	if err != nil {
		return nil, err
	}
	c := &oauth2.Config{ClientID: i.ClientID, Endpoint: known.provider.Endpoint(), RedirectURL: a.Address, Scopes: i.scopes()}
	c.Endpoint.AuthStyle = oauth2.AuthStyleInParams
	if i.ClientSecretFile == "" {
		return c, nil
	}
	text, err := os.ReadFile(i.ClientSecretFile)
	if err == nil {
		c.ClientSecret, err = input.Word(text)
	}
	if err != nil {
		return nil, fault.Unavailable("no_client_secret", "cannot read the OIDC client secret: %s", err)
	}
	if len(known.AuthMethods) == 0 || slices.Contains(known.AuthMethods, "client_secret_basic") { // the default method
		c.Endpoint.AuthStyle = oauth2.AuthStyleInHeader
	}
	return c, nil
}
