package client

import (
	"context"
	"maps"
	"net/url"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// caller is the identity with which a call's own requests would reach the servers. Only the waits or
// the enqueues of the same caller share a request.
type caller struct {
	// headers are the outgoing metadata of the call's context.
	headers metadata.MD
	// hasCredentials is set if headers include those of Config.CallCredentials.
	hasCredentials bool
	// certain is false if the program's code may take a token from the context where the client
	// cannot see it: in an interceptor, or in credentials that work only during a request.
	certain bool
}

// callerOf returns the caller of the requests that are made with ctx.
func callerOf(ctx context.Context, config *Config) caller {
	given, _ := metadata.FromOutgoingContext(ctx)
	c := caller{headers: given.Copy(), certain: len(config.DialOptions) == 0}
	if !mayReadContext(config.CallCredentials) {
		return c
	}

	headers, err := headersOf(ctx, config.CallCredentials)
	if err != nil {
		c.certain = false
		return c
	}
	c.addCredentials(headers)
	return c
}

// enqueuerOf returns the caller of an enqueue, or nil if ctx gives it no other credentials than the
// client's own. Of the outgoing metadata, only a token counts, and only if the client has no
// credentials. Other headers would prevent batching.
func enqueuerOf(ctx context.Context, config *Config) (*caller, error) {
	if config.CallCredentials == nil {
		given, _ := metadata.FromOutgoingContext(ctx)
		if tokens := given.Get("authorization"); tokens != nil {
			return &caller{headers: metadata.MD{"authorization": tokens}}, nil
		}
	}

	headers, err := contextHeaders(ctx, config)
	if headers == nil {
		return nil, err
	}
	c := &caller{headers: metadata.MD{}}
	c.addCredentials(headers)
	return c, nil
}

// contextHeaders returns the headers that the credentials give an enqueue with ctx, or nil if they
// respond as they do without it.
func contextHeaders(ctx context.Context, config *Config) (map[string]string, error) {
	if !mayReadContext(config.CallCredentials) {
		return nil, nil
	}

	// Credentials may refuse to work outside a request, or without TLS.
	request := credentials.RequestInfo{Method: rowlockv1.TaskService_Enqueue_FullMethodName}
	if config.TransportCredentials != nil {
		request.AuthInfo = credentials.TLSInfo{SecurityLevel: credentials.PrivacyAndIntegrity}
	}
	headers, err := headersOf(credentials.NewContextWithRequestInfo(ctx, request), config.CallCredentials)
	own, ownErr := headersOf(credentials.NewContextWithRequestInfo(withoutValues{ctx}, request), config.CallCredentials)

	switch {
	case err != nil && ownErr != nil:
		return nil, nil //nolint:nilerr // they may need a real request, which reports any error
	case err != nil:
		return nil, &Error{Code: codes.Unauthenticated, Message: "the credentials of the call's context failed: " + err.Error()}
	case ownErr == nil && maps.Equal(headers, own):
		return nil, nil
	case headers == nil: // the caller is anonymous
		return map[string]string{}, nil
	}
	return headers, nil
}

// withoutValues is a context that ends with another, but has none of its values.
type withoutValues struct{ context.Context }

func (withoutValues) Value(any) any { return nil }

// mayReadContext reports whether credentials are the program's own. A Token cannot read the context.
func mayReadContext(c credentials.PerRPCCredentials) bool {
	_, isToken := c.(*TokenCredentials)
	return c != nil && !isToken
}

// headersOf calls the program's credentials.
func headersOf(ctx context.Context, c credentials.PerRPCCredentials) (headers map[string]string, err error) {
	err = guarded(func() (err error) {
		headers, err = c.GetRequestMetadata(ctx)
		return err
	})
	return headers, err
}

func (c *caller) addCredentials(headers map[string]string) {
	for name, value := range headers {
		c.headers.Append(name, value)
	}
	c.hasCredentials = true
}

// is reports whether two callers have the same headers. nil is the client itself.
func (c *caller) is(other *caller) bool {
	if c == nil || other == nil {
		return c == other
	}
	return c.hasCredentials == other.hasCredentials && maps.EqualFunc(c.headers, other.headers, slices.Equal)
}

// callerKey is equal for callers whose requests have the same headers.
type callerKey struct {
	headers        string
	hasCredentials bool
}

func (c *caller) key() callerKey {
	return callerKey{url.Values(c.headers).Encode(), c.hasCredentials}
}

// context returns a context whose requests have the caller's headers.
func (c *caller) context(parent context.Context) context.Context {
	if c.hasCredentials {
		parent = context.WithValue(parent, hasCredentialsKey{}, true)
	}
	return metadata.NewOutgoingContext(parent, c.headers)
}

// hasCredentialsKey marks a context whose outgoing metadata has the credentials' headers already.
type hasCredentialsKey struct{}

// callCredentials are Config.CallCredentials, except in the context of a caller that has them.
type callCredentials struct{ credentials.PerRPCCredentials }

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (c callCredentials) GetRequestMetadata(ctx context.Context, uri ...string) (map[string]string, error) {
	if ctx.Value(hasCredentialsKey{}) != nil {
		return nil, nil
	}
	return c.PerRPCCredentials.GetRequestMetadata(ctx, uri...)
}
