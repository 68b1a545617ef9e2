package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/internal/base/unixsocket"
)

// DefaultAddr is the default API address of a server.
const DefaultAddr = "127.0.0.1:7300"

// Defaults and limits of Config.
const (
	defaultPort           = "7300"
	defaultRetryFor       = 30 * time.Second
	defaultAttemptTimeout = 10 * time.Second
	defaultInFlight       = 4
	maxInFlight           = 16
)

// Config configures a Client. The zero value connects to a server on the local machine.
type Config struct {
	// Addrs are the API addresses of some or all members, as host:port or host. The default is
	// [DefaultAddr]. Behind a reverse proxy, an address may end in a path prefix:
	// example.com:443/rowlock. HTTPS_PROXY and NO_PROXY apply, except to loopback addresses. The
	// socket of an embedded server is unix:PATH, and needs no credentials.
	Addrs []string

	// Name is the producer name shown to operators. The default is the host name.
	Name string

	// OneShot suits programs that make a few requests and exit. Normally the client opens a producer
	// session, in which the servers recognize a retried enqueue by its sequence number. With OneShot,
	// each request carries its own ID instead, so the servers do not have to keep a session.
	OneShot bool

	// RetryFor limits how long a call retries while servers are unavailable or overloaded, across all
	// its requests. The default is 30 s, and a negative value disables retries. The call's context
	// also applies.
	RetryFor time.Duration

	// AttemptTimeout is how long to wait for one server to respond to an Enqueue before trying the
	// next. The default is 10 s.
	AttemptTimeout time.Duration

	// InFlight is the maximum number of concurrent Enqueue requests, 1 to 16. The default is 4.
	InFlight int

	// TransportCredentials configure TLS. If nil, connections are not encrypted.
	TransportCredentials credentials.TransportCredentials

	// CallCredentials, such as Token, are sent with every request. They are optional. Credentials
	// other than a Token may read the call's context. They then run for each enqueue and wait, which
	// share a request only with calls that get the same headers.
	CallCredentials credentials.PerRPCCredentials

	// Dial opens the connections to the members, for example through a tunnel or a network in memory.
	// If it is set, HTTPS_PROXY does not apply. The default is TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)

	// DialOptions are appended to the client's own options. If any are set, every enqueue is a unary
	// request, which interceptors see. Otherwise frequent small requests use a dedicated connection,
	// which is faster. Interceptors do not see the values of an enqueue's context, so a token that
	// depends on them belongs in CallCredentials.
	DialOptions []grpc.DialOption

	// Codec encodes payloads and results, for example to encrypt them. If nil, they are sent
	// unchanged.
	Codec Codec

	// Middleware wraps every enqueue. The first element is the outermost.
	Middleware []Middleware

	// Logger receives messages about lost connections, and warnings about schedules. If it is nil,
	// the warnings and a failure to make the first connection go to slog.Default(), and the other
	// messages are discarded.
	Logger *slog.Logger
}

// withDefaults validates the configuration and returns a copy with the defaults filled in.
func (c Config) withDefaults() (Config, error) {
	if len(c.Addrs) == 0 {
		c.Addrs = []string{DefaultAddr}
	}

	// The addresses are completed in a new slice, because c.Addrs belongs to the caller.
	addrs := make([]string, 0, len(c.Addrs))
	for _, addr := range c.Addrs {
		full, err := completeAddr(addr)
		if err != nil {
			return c, err
		}
		addrs = append(addrs, full)
	}
	c.Addrs = addrs

	if c.Name == "" {
		host, _ := os.Hostname() // on failure, the name stays empty
		c.Name = strings.ToValidUTF8(host, "?")
	}
	if !utf8.ValidString(c.Name) {
		return c, fmt.Errorf("client: the name %q isn't valid UTF-8", c.Name)
	}

	if c.RetryFor == 0 {
		c.RetryFor = defaultRetryFor
	}
	if c.AttemptTimeout == 0 {
		c.AttemptTimeout = defaultAttemptTimeout
	}
	if c.AttemptTimeout < 0 {
		return c, fmt.Errorf("client: AttemptTimeout is %v, want more than 0", c.AttemptTimeout)
	}

	if c.InFlight == 0 {
		c.InFlight = defaultInFlight
	}
	if c.InFlight < 0 || c.InFlight > maxInFlight {
		return c, fmt.Errorf("client: InFlight is %d, want 1 to %d", c.InFlight, maxInFlight)
	}

	if c.Codec == nil {
		c.Codec = &keyring.Keyring{} // an empty keyring leaves the data unchanged
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c, nil
}

// completeAddr adds the default port to an address that has none.
func completeAddr(addr string) (string, error) {
	if addr == "" {
		return "", errors.New("client: an address is empty")
	}
	if unixsocket.Is(addr) {
		return addr, nil
	}

	// Behind a reverse proxy, the address can end in a path prefix. The port belongs before that
	// prefix.
	if target, prefix := unixsocket.SplitPrefix(addr); target != addr {
		full, err := completeAddr(target)
		return full + prefix, err
	}

	host, port, err := net.SplitHostPort(addr)
	if err == nil {
		if port == "" {
			return "", fmt.Errorf("client: address %q has an empty port", addr)
		}
		return net.JoinHostPort(host, port), nil
	}

	// The address has no port, or is malformed. A host can contain a colon only if it is an IPv6
	// address.
	host = strings.Trim(addr, "[]")
	if strings.Contains(host, ":") && net.ParseIP(host) == nil {
		return "", fmt.Errorf("client: address %q: %w", addr, err)
	}
	return net.JoinHostPort(host, defaultPort), nil
}

// Token returns credentials that send an API token with every request. The function is called for
// each request, so a rotated token takes effect immediately. Tokens require TLS unless
// allowPlaintext is true.
func Token(token func() (string, error), allowPlaintext bool) *TokenCredentials {
	return &TokenCredentials{token: token, allowPlaintext: allowPlaintext}
}

// TokenCredentials implements gRPC's credentials.PerRPCCredentials.
type TokenCredentials struct {
	token          func() (string, error)
	allowPlaintext bool // the token may be sent without TLS
}

// GetRequestMetadata returns the authorization header.
func (t *TokenCredentials) GetRequestMetadata(
	context.Context,
	...string,
) (map[string]string, error) {
	header, err := t.header()
	if err != nil {
		return nil, err
	}
	return map[string]string{"authorization": header}, nil
}

// header returns the value of the authorization header, with the current token.
func (t *TokenCredentials) header() (string, error) {
	token, err := t.token()
	return "Bearer " + token, err
}

// RequireTransportSecurity reports whether the token may only be sent over TLS.
func (t *TokenCredentials) RequireTransportSecurity() bool { return !t.allowPlaintext }
