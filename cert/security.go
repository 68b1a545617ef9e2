package cert

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"syscall"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
)

// Security is a member's TLS configuration. A nil *Security is valid, and means that connections
// are neither encrypted nor authenticated by certificates.
type Security struct {
	// Files holds the member's certificate and the CAs that sign member and client certificates.
	// Connections between members require a certificate with the URI MemberURI.
	Files *Files
	// Clients requires clients to present a certificate.
	Clients bool
	// Plaintext also allows incoming and outgoing connections without TLS, so that a running
	// cluster can enable TLS one member at a time.
	Plaintext bool
}

// Credentials returns the credentials for the API's gRPC server.
func (s *Security) Credentials() credentials.TransportCredentials {
	if s == nil {
		return insecure.NewCredentials()
	}
	return s.Files.ServerCredentials(s.Clients, s.Plaintext)
}

// Listen wraps the HTTP server's listener with TLS. It does not require client certificates,
// because health probes have none. The server's handler must enforce s.Clients.
func (s *Security) Listen(l net.Listener) net.Listener {
	if s == nil {
		return l
	}
	l = trackingListener{l, s.Files}
	config := s.Files.Server(false, nil, "h2", "http/1.1")
	if s.Plaintext {
		return Either(l, config)
	}
	return tls.NewListener(l, config)
}

// Peer returns the credentials for requests to other members. The caller should try them in order,
// and continue with the next only if SpeaksPlain reports true for the error.
func (s *Security) Peer() []credentials.TransportCredentials {
	switch {
	case s == nil:
		return []credentials.TransportCredentials{insecure.NewCredentials()}
	case s.Plaintext:
		return []credentials.TransportCredentials{s.Files.PeerCredentials(), insecure.NewCredentials()}
	}
	return []credentials.TransportCredentials{s.Files.PeerCredentials()}
}

// SpeaksPlain reports whether a handshake error indicates that the peer does not use TLS, as
// opposed to a rejected certificate.
func SpeaksPlain(err error) bool {
	_, badRecord := errors.AsType[tls.RecordHeaderError](err)
	return badRecord || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// FromMember returns an error unless the caller of a gRPC handler presented a member certificate.
// It accepts every caller if TLS is off or plaintext is allowed.
func (s *Security) FromMember(ctx context.Context) error {
	if s == nil || s.Plaintext {
		return nil
	}
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(info.State.PeerCertificates) > 0 {
			return Members(info.State.PeerCertificates[0])
		}
	}
	return errors.New("this method requires a member certificate, but the caller presented none")
}

// ShownBy returns the identity in the verified certificate of a connection's peer. It returns the
// zero Identity if there is no such certificate or its identity is invalid.
func ShownBy(info credentials.AuthInfo) Identity {
	t, ok := info.(credentials.TLSInfo)
	if !ok || len(t.State.VerifiedChains) == 0 {
		return Identity{}
	}
	id, err := Of(t.State.PeerCertificates[0])
	if err != nil {
		return Identity{}
	}
	return id
}
