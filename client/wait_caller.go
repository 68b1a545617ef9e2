package client

import (
	"context"
	"net/url"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
)

// caller is the identity with which a wait's own requests would reach the servers. Only waits of
// the same caller share a request.
type caller struct {
	// headers are the outgoing metadata of the wait's context.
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
	if _, isToken := config.CallCredentials.(*TokenCredentials); isToken || config.CallCredentials == nil {
		return c // a Token cannot read the context
	}

	var headers map[string]string
	err := guarded(func() (err error) {
		headers, err = config.CallCredentials.GetRequestMetadata(ctx)
		return err
	})
	if err != nil {
		c.certain = false
		return c
	}
	for name, value := range headers {
		c.headers.Append(name, value)
	}
	c.hasCredentials = true
	return c
}

// callerKey is equal for callers whose requests have the same headers.
type callerKey struct {
	headers        string
	hasCredentials bool
}

func (c caller) key() callerKey {
	return callerKey{url.Values(c.headers).Encode(), c.hasCredentials}
}

// context returns a context whose requests have the caller's headers.
func (c caller) context(parent context.Context) context.Context {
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
