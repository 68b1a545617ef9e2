package outbound

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"sync"
	"time"

	"golang.org/x/net/http/httpproxy"
)

// Config configures a Transport.
type Config struct {
	// StallTimeout aborts a request that makes no progress for this long, at any point up to the
	// end of the response body. If it is 0, the caller must set a deadline.
	StallTimeout time.Duration
	// CA is a PEM file with the CAs to trust. It is read for each HTTPS request, so it can be
	// rotated. If it is empty, the system's CAs are used.
	CA string
	// SystemCAs trusts the system's CAs in addition to CA.
	SystemCAs bool
	// Cert and Key are PEM files with a client certificate and its key. They are optional, and are
	// read like CA.
	Cert, Key string
	// Direct ignores HTTP_PROXY, HTTPS_PROXY and NO_PROXY.
	Direct bool
	// KeepAlive reuses connections.
	KeepAlive bool
	// MaxIdle limits the connections that KeepAlive keeps. The default is 16.
	MaxIdle int
	// HTTP2 uses HTTP/2 if an HTTPS server offers it.
	HTTP2 bool
	// CheckAddress can refuse the IP address of a destination. It is optional, and does not apply
	// to the proxy's own address.
	CheckAddress func(netip.Addr) error
	// Dial opens the connections instead of TCP, and implies Direct. It is optional. With
	// CheckAddress, destinations must be IP addresses.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Outage records network errors and server errors (5xx). It is optional.
	Outage *Outage
}

// Transport is an http.RoundTripper for one service. It does not decompress responses.
type Transport struct {
	config Config
	proxy  func(*url.URL) (*url.URL, error)
	lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)

	mu   sync.Mutex // guards the rest
	base *http.Transport
	pem  pemFiles // the content of the files that base uses
}

// NewTransport returns a transport that uses the current values of the proxy variables.
func NewTransport(config Config) *Transport {
	t := &Transport{config: config, proxy: httpproxy.FromEnvironment().ProxyFunc(), lookup: net.DefaultResolver.LookupNetIP}
	if config.Direct || config.Dial != nil {
		t.proxy = new(httpproxy.Config).ProxyFunc()
	}
	t.base = t.newBase(&tls.Config{MinVersion: tls.VersionTLS12})
	return t
}

// RoundTrip implements http.RoundTripper.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	start := time.Now()
	ctx, watchdog := Watch(r.Context(), t.config.StallTimeout)
	record := func(err error) {
		if !errors.Is(r.Context().Err(), context.Canceled) {
			t.config.Outage.Record(start, err)
		}
	}
	response, err := t.send(r.WithContext(ctx), watchdog)
	if err != nil {
		err = watchdog.Explain(err)
		watchdog.Close()
		record(err)
		return nil, err
	}
	watchdog.Pause()
	if response.StatusCode >= http.StatusInternalServerError {
		record(errors.New(response.Status))
	} else {
		record(nil)
	}
	response.Body = &responseBody{ReadCloser: response.Body, watchdog: watchdog, outage: t.config.Outage}
	return response, nil
}

// send may modify r, which is a shallow copy of the caller's request.
func (t *Transport) send(r *http.Request, watchdog *Watchdog) (*http.Response, error) {
	base, err := t.baseFor(r.URL)
	if err != nil {
		if r.Body != nil {
			r.Body.Close()
		}
		return nil, err
	}
	if r.Body != nil && r.Body != http.NoBody && t.config.StallTimeout > 0 {
		r.Body = &requestBody{ReadCloser: r.Body, watchdog: watchdog}
	}
	return base.RoundTrip(t.markDirect(r))
}

// baseFor returns a transport that uses the current content of the CA, certificate and key files.
func (t *Transport) baseFor(u *url.URL) (*http.Transport, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if (t.config.CA == "" && t.config.Cert == "") || u.Scheme != "https" {
		return t.base, nil
	}
	pem, err := t.config.readPEM()
	if err != nil {
		return nil, &FileError{err}
	}
	if t.pem != (pemFiles{}) && pem == t.pem {
		return t.base, nil
	}
	config, err := t.config.tlsConfig(pem)
	if err != nil {
		return nil, &FileError{err}
	}
	t.base.CloseIdleConnections()
	t.base = t.newBase(config)
	t.pem = pem
	return t.base, nil
}

func (t *Transport) newBase(config *tls.Config) *http.Transport {
	return &http.Transport{
		Proxy:               t.chooseProxy,
		DialContext:         t.dial,
		TLSClientConfig:     config,
		ForceAttemptHTTP2:   t.config.HTTP2,
		TLSHandshakeTimeout: ConnectTimeout,
		DisableKeepAlives:   !t.config.KeepAlive,
		DisableCompression:  true,
		MaxIdleConnsPerHost: cmp.Or(t.config.MaxIdle, 16),
		IdleConnTimeout:     time.Minute,
	}
}

func (t *Transport) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if t.config.Dial == nil {
		dialer := net.Dialer{Timeout: ConnectTimeout, ControlContext: t.checkDial}
		return dialer.DialContext(ctx, network, addr)
	}
	if err := t.checkDial(ctx, network, addr, nil); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, ConnectTimeout)
	defer cancel()
	return t.config.Dial(ctx, addr)
}

// requestBody counts each read as progress: net/http reads more only when it has sent the previous
// bytes.
type requestBody struct {
	io.ReadCloser
	watchdog *Watchdog
}

func (b *requestBody) Read(p []byte) (int, error) {
	b.watchdog.Reset()
	return b.ReadCloser.Read(p)
}

// responseBody runs the watchdog only during a read, so a slow consumer is not mistaken for a
// stalled service.
type responseBody struct {
	io.ReadCloser
	watchdog *Watchdog
	outage   *Outage
}

func (b *responseBody) Read(p []byte) (int, error) {
	start := time.Now()
	b.watchdog.Reset()
	n, err := b.ReadCloser.Read(p)
	b.watchdog.Pause()
	if stall, ok := errors.AsType[*StallError](b.watchdog.Explain(err)); ok && !errors.Is(err, io.EOF) {
		b.outage.Record(start, stall)
		return n, stall
	}
	return n, err
}

func (b *responseBody) Close() error {
	defer b.watchdog.Close()
	return b.ReadCloser.Close()
}
