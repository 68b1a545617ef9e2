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
)

const (
	// handshakeByte begins every TLS connection. No protocol of ours begins with it.
	handshakeByte = 0x16
	// firstByteTimeout is how long a connection may be silent until it is known to speak TLS or not.
	firstByteTimeout = 10 * time.Second
	// maxSilent is how many connections may be silent at a time.
	maxSilent = 1024
)

// withinProcess is the network of gRPC's bufconn: a connection that never leaves the process, as the HTTP gateway's.
const withinProcess = "bufconn"

// ErrPlaintext is why a connection without TLS is refused.
var ErrPlaintext = errors.New("this server requires TLS, but the connection is not encrypted")

// Sniff reads the first byte of a connection that was accepted, and returns a connection that has it still, and whether it
// speaks TLS.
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

// sniffed is a connection of which the first bytes were read.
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

// CloseWrite ends the sending half, where the connection can.
func (s *sniffed) CloseWrite() error {
	if half, ok := s.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Either returns a listener whose connections may speak TLS or not: a cluster that turns TLS on serves both for a while. Those
// that do come as *tls.Conn.
func Either(l net.Listener, config *tls.Config) net.Listener {
	e := &either{Listener: l, config: config, ready: make(chan net.Conn), silent: make(chan struct{}, maxSilent), closed: make(chan struct{})}
	go e.run()
	return e
}

type either struct {
	net.Listener
	config *tls.Config
	ready  chan net.Conn
	silent chan struct{} // one token for each connection that hasn't said anything
	closed chan struct{} // closed when nothing is accepted any more
	err    error         // why; set before closed is closed
	stop   sync.Once
}

func (e *either) run() {
	for {
		c, err := e.Listener.Accept()
		if err != nil {
			var temporary interface{ Temporary() bool }
			if errors.As(err, &temporary) && temporary.Temporary() && !errors.Is(err, net.ErrClosed) {
				time.Sleep(50 * time.Millisecond) // out of file descriptors, perhaps
				continue
			}
			e.end(err)
			return
		}
		select {
		case e.silent <- struct{}{}:
			go e.sniff(c)
		case <-e.closed:
			_ = c.Close()
		}
	}
}

func (e *either) sniff(c net.Conn) {
	_ = c.SetReadDeadline(time.Now().Add(firstByteTimeout))
	next, encrypted, err := Sniff(c)
	<-e.silent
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

func (e *either) end(err error) {
	e.stop.Do(func() { e.err = err; close(e.closed) })
}

// Accept implements net.Listener.
func (e *either) Accept() (net.Conn, error) {
	select {
	case c := <-e.ready:
		return c, nil
	case <-e.closed:
		return nil, e.err
	}
}

// Close implements net.Listener.
func (e *either) Close() error {
	err := e.Listener.Close()
	e.end(net.ErrClosed)
	return err
}

// ServerCredentials are those of a gRPC server. required says whether a client must show a certificate; with plaintext,
// connections without TLS are served as well.
func (f *Files) ServerCredentials(required, plaintext bool) credentials.TransportCredentials {
	return &serverTransport{TransportCredentials: credentials.NewTLS(f.Server(required, nil, "h2")), files: f, plaintext: plaintext}
}

type serverTransport struct {
	credentials.TransportCredentials
	files     *Files
	plaintext bool
}

// ServerHandshake implements credentials.TransportCredentials. gRPC bounds it in time.
func (t *serverTransport) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if c.RemoteAddr().Network() == withinProcess {
		return insecure.NewCredentials().ServerHandshake(c)
	}
	next, encrypted, err := Sniff(c)
	switch {
	case err != nil:
		return nil, nil, err
	case encrypted:
		return t.TransportCredentials.ServerHandshake(t.files.track(next)) // closes the connection if it fails
	case t.plaintext:
		return insecure.NewCredentials().ServerHandshake(next)
	}
	return nil, nil, ErrPlaintext
}

// ClientHandshake implements credentials.TransportCredentials.
func (t *serverTransport) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("these are a server's credentials")
}
