package serve

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/internal/server"
)

// TestExposedServerNeedsProtection checks which configurations may bootstrap a cluster on an address that other machines can reach.
func TestExposedServerNeedsProtection(t *testing.T) {
	token := accessFlags{tokenFile: "file"}
	tls := &cert.Security{}
	mutual := &cert.Security{Clients: true}
	for _, c := range []struct {
		name     string
		api      string
		flags    accessFlags
		security *cert.Security
		lacks    string // expected advice; empty if bootstrapping is allowed
	}{
		{"on loopback", "127.0.0.1:7300", accessFlags{}, nil, ""},
		{"on loopback, by name", "localhost:7300", accessFlags{}, nil, ""},
		{"on IPv6's loopback", "[::1]:7300", accessFlags{}, nil, ""},
		{"on all interfaces", ":7300", token, nil, "set --tls-cert"},
		{"on 0.0.0.0", "0.0.0.0:7300", token, nil, "set --tls-cert"},
		{"on a host name", "n1.example.com:7300", token, nil, "set --tls-cert"},
		{"with --insecure", ":7300", accessFlags{insecure: true}, nil, ""},
		{"encrypted, with tokens", ":7300", token, tls, ""},
		{"anonymous access", ":7300", accessFlags{tokenFile: "file", acceptAnonymous: true}, tls, "remove --accept-anonymous"},
		{"plaintext access", ":7300", token, &cert.Security{Plaintext: true}, "remove --tls-accept-plaintext"},
		{"client certificates only", ":7300", accessFlags{}, mutual, ""},
	} {
		err := c.flags.checkExposure([]listener{{"api-addr", c.api}, {"http-addr", "127.0.0.1:7302"}}, c.security)
		if (err == nil) != (c.lacks == "") || (err != nil && (!strings.Contains(err.Error(), c.lacks) || !strings.Contains(err.Error(), "--insecure"))) {
			t.Errorf("%s: %v, want %q", c.name, err, c.lacks)
		}
	}
	exposed := token.checkExposure([]listener{{"api-addr", ":7300"}}, nil)
	for _, err := range []error{exposed, (&serveFlags{}).authRequiredError(server.ErrAuthRequired)} {
		if err == nil || !strings.Contains(err.Error(), "ROWLOCK_INSECURE=true") {
			t.Errorf("got %v, want advice that works in a container", err)
		}
	}
}
