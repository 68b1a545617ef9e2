package cert

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/rowlock/rowlock/internal/base/unixsocket"
)

const (
	// handshakeByte is the first byte of every TLS connection. No plaintext Rowlock protocol starts
	// with it.
	handshakeByte = 0x16
	// firstByteTimeout limits the wait for a connection's first byte, which shows whether it uses
	// TLS.
	firstByteTimeout = 10 * time.Second
	// maxSniffing limits the number of connections that are waiting for their first byte.
	maxSniffing = 1024
)

// inProcessNetwork is the network name of gRPC's bufconn. Such connections, like the HTTP
// gateway's, never leave the process.
const inProcessNetwork = "bufconn"

// ErrPlaintext is returned for a connection that does not use TLS when TLS is required.
var ErrPlaintext = errors.New("this server requires TLS, but the connection is not encrypted")

// Sniff reads the first byte of an accepted connection and reports whether it starts a TLS
// handshake. The returned connection yields that byte again.
func Sniff(c net.Conn) (net.Conn, bool, error) {
	var first [1]byte
	for {
		n, err := c.Read(first[:])
		if n == 1 {
			return Unread(c, first[:]), first[0] == handshakeByte, nil
		}
		if err != nil {
			return nil, false, err
		}
	}
}

// Unread returns a connection that yields the bytes already read from c, and then the rest of c.
func Unread(c net.Conn, read []byte) net.Conn { return &sniffed{Conn: c, first: read} }

// sniffed is a connection that replays bytes which were already read from it.
type sniffed struct {
	net.Conn
	first []byte
}

func (s *sniffed) Read(p []byte) (int, error) {
	if len(s.first) == 0 || len(p) == 0 {
		return s.Conn.Read(p)
	}
	n := copy(p, s.first)
	s.first = s.first[n:]
	return n, nil
}

// CloseWrite shuts down the writing side, if the underlying connection supports that.
func (s *sniffed) CloseWrite() error {
	if half, ok := s.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Either returns a listener that accepts both TLS and plaintext connections, for use while a
// cluster enables TLS. It returns TLS connections as *tls.Conn.
func Either(l net.Listener, config *tls.Config) net.Listener {
	e := &dualListener{Listener: l, config: config, ready: make(chan net.Conn), sniffing: make(chan struct{}, maxSniffing), closed: make(chan struct{})}
	go e.run()
	return e
}

type dualListener struct {
	net.Listener
	config   *tls.Config
	ready    chan net.Conn
	sniffing chan struct{} // semaphore for connections that have not sent their first byte
	closed   chan struct{} // closed when the listener stops accepting
	err      error         // why the listener stopped; set before closed is closed
	stop     sync.Once
}

func (e *dualListener) run() {
	for {
		c, err := e.Listener.Accept()
		if err != nil {
			type temporaryError interface {
				error
				Temporary() bool
			}
			if temporary, ok := errors.AsType[temporaryError](err); ok && temporary.Temporary() && !errors.Is(err, net.ErrClosed) {
				time.Sleep(50 * time.Millisecond) // The process may be out of file descriptors.
				continue
			}
			e.end(err)
			return
		}
		select {
		case e.sniffing <- struct{}{}:
			go e.sniff(c)
		case <-e.closed:
			_ = c.Close()
		}
	}
}

func (e *dualListener) sniff(c net.Conn) {
	_ = c.SetReadDeadline(time.Now().Add(firstByteTimeout))
	next, encrypted, err := Sniff(c)
	<-e.sniffing
	if err != nil {
		_ = c.Close()
		return
	}
	_ = c.SetReadDeadline(time.Time{})
	if encrypted {
		next = tls.Server(next, e.config)
	}
	select {
	case e.ready <- next:
	case <-e.closed:
		_ = c.Close()
	}
}

func (e *dualListener) end(err error) {
	e.stop.Do(func() { e.err = err; close(e.closed) })
}

// Accept implements net.Listener.
func (e *dualListener) Accept() (net.Conn, error) {
	select {
	case c := <-e.ready:
		return c, nil
	case <-e.closed:
		return nil, e.err
	}
}

// Close implements net.Listener.
func (e *dualListener) Close() error {
	err := e.Listener.Close()
	e.end(net.ErrClosed)
	return err
}

// ServerCredentials returns credentials for a gRPC server. If required is set, TLS clients must
// present a certificate. If plaintext is set, connections without TLS are also accepted.
func (f *Files) ServerCredentials(required, plaintext bool) credentials.TransportCredentials {
	return &serverTransport{TransportCredentials: credentials.NewTLS(f.Server(required, nil, "h2")), files: f, plaintext: plaintext}
}

type serverTransport struct {
	credentials.TransportCredentials
	files     *Files
	plaintext bool
}

// ServerHandshake implements credentials.TransportCredentials. gRPC sets the deadline for the
// handshake.
func (t *serverTransport) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if c.LocalAddr().Network() == inProcessNetwork {
		return insecure.NewCredentials().ServerHandshake(c)
	}
	next, encrypted, err := Sniff(c)
	switch {
	case err != nil:
		return nil, nil, err
	case encrypted:
		return t.TransportCredentials.ServerHandshake(t.files.track(next)) // It closes the connection on failure.
	case t.plaintext, c.LocalAddr().Network() == unixsocket.Network:
		return insecure.NewCredentials().ServerHandshake(next)
	}
	return nil, nil, ErrPlaintext
}

// ClientHandshake implements credentials.TransportCredentials.
func (t *serverTransport) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("server credentials cannot be used for a client handshake")
}
