package stream

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/rowlock/rowlock/cert"
)

// trustCheckInterval is how often the certificates of open connections are checked for expiry.
const trustCheckInterval = time.Minute

// acceptTLS performs the TLS handshake on an accepted connection. It passes plaintext connections
// through if TLS is disabled or optional.
func (s *Layer) acceptTLS(c net.Conn) (net.Conn, error) {
	if s.security == nil {
		return c, nil
	}
	if err := c.SetDeadline(time.Now().Add(prefaceTimeout)); err != nil {
		return nil, err
	}
	next, encrypted, err := cert.Sniff(c)
	if err != nil {
		return nil, fmt.Errorf("read preface: %w", err)
	}
	if !encrypted {
		if s.security.Plaintext {
			return next, nil
		}
		return nil, cert.ErrPlaintext
	}
	return s.handshake(context.Background(), c, tls.Server(next, s.security.Files.Server(true, cert.Members)))
}

func (s *Layer) handshake(ctx context.Context, raw net.Conn, c *tls.Conn) (net.Conn, error) {
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.conns[raw]; ok {
		s.conns[raw] = c
	}
	return c, nil
}

// watchTrust closes connections whose certificate has expired or whose CA is no longer trusted,
// until the layer is closed.
func (s *Layer) watchTrust() {
	defer s.wg.Done()
	tick := time.NewTicker(trustCheckInterval)
	defer tick.Stop()
	for {
		changed := s.security.Files.Changed()
		s.dropUntrusted()
		select {
		case <-s.closed:
			return
		case <-changed:
		case <-tick.C:
		}
	}
}

func (s *Layer) dropUntrusted() {
	s.mu.Lock()
	dropped := map[net.Conn]error{}
	for raw, c := range s.conns {
		if c == nil {
			continue
		}
		if err := s.security.Files.Trusts(c.ConnectionState()); err != nil {
			dropped[raw] = err
		}
	}
	s.mu.Unlock()
	for raw, err := range dropped {
		s.logger.Log(context.Background(), slog.LevelWarn, "connection to a member closed: its certificate is no longer trusted", "member", raw.RemoteAddr(), "error", err)
		s.drop(raw)
	}
}
