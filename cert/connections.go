package cert

import (
	"crypto/x509"
	"log/slog"
	"net"
	"strings"
)

// clientConn is an accepted connection. If the client presents a certificate, the connection is
// closed when that certificate expires or its CA is removed. TLS itself verifies certificates only
// during the handshake.
type clientConn struct {
	net.Conn
	files *Files
}

// Close implements net.Conn.
func (c *clientConn) Close() error {
	c.files.clientsMu.Lock()
	delete(c.files.clients, c)
	c.files.clientsMu.Unlock()
	return c.Conn.Close()
}

// track registers an accepted connection until it is closed.
func (f *Files) track(conn net.Conn) net.Conn {
	c := &clientConn{Conn: conn, files: f}
	f.clientsMu.Lock()
	defer f.clientsMu.Unlock()
	f.clients[c] = nil
	return c
}

// recordChain stores the certificate chain that a client presented, if its connection is tracked
// and still open.
func (f *Files) recordChain(conn net.Conn, chain []*x509.Certificate) {
	if s, ok := conn.(*sniffed); ok {
		conn = s.Conn
	}
	c, _ := conn.(*clientConn)
	f.clientsMu.Lock()
	defer f.clientsMu.Unlock()
	if _, open := f.clients[c]; open {
		f.clients[c] = chain
	}
}

// closeUntrusted closes the connections whose certificates would fail a new handshake. Each
// distinct chain is verified once.
func (f *Files) closeUntrusted(log *slog.Logger) {
	chains := map[string][]*x509.Certificate{}
	conns := map[string][]*clientConn{}
	f.clientsMu.Lock()
	for c, chain := range f.clients {
		if len(chain) == 0 {
			continue
		}
		var key strings.Builder
		for _, link := range chain {
			key.Write(link.Raw)
		}
		chains[key.String()] = chain
		conns[key.String()] = append(conns[key.String()], c)
	}
	f.clientsMu.Unlock()
	for key, chain := range chains {
		err := f.Check(chain, x509.ExtKeyUsageClientAuth)
		if err == nil {
			continue
		}
		log.Warn("closing client connections: their certificate is no longer trusted",
			"subject", chain[0].Subject.String(), "connections", len(conns[key]), "error", err)
		for _, c := range conns[key] {
			_ = c.Close() // the server may have closed it already
		}
	}
}

// trackingListener tracks the connections that it accepts.
type trackingListener struct {
	net.Listener
	files *Files
}

// Accept implements net.Listener.
func (l trackingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.files.track(conn), nil
}
