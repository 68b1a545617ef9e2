package cert

import (
	"context"
	"crypto/tls"
	"net"

	"google.golang.org/grpc/credentials"
)

// Credentials returns gRPC client credentials that reload the files before each handshake. If the
// reload fails, the handshake uses the previous contents.
func (f *Files) Credentials() credentials.TransportCredentials {
	return &transport{credentials.NewTLS(f.Client(nil)), func() *tls.Config {
		_, _ = f.Reload()
		return f.Client(nil)
	}}
}

// PeerCredentials returns gRPC credentials for connections from one member to another.
func (f *Files) PeerCredentials() credentials.TransportCredentials {
	return &transport{credentials.NewTLS(f.Peer()), f.Peer}
}

type transport struct {
	credentials.TransportCredentials                    // provides the methods that do not depend on the current files
	config                           func() *tls.Config // returns the configuration for the next connection
}

// ClientHandshake implements credentials.TransportCredentials.
func (t *transport) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return credentials.NewTLS(t.config()).ClientHandshake(ctx, authority, conn)
}

// Clone implements credentials.TransportCredentials.
func (t *transport) Clone() credentials.TransportCredentials {
	return &transport{t.TransportCredentials.Clone(), t.config}
}
