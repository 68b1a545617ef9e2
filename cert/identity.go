package cert

import (
	"crypto/x509"
	"fmt"
	"net/url"
	"strings"

	"github.com/rowlock/rowlock/internal/base/names"
)

// MemberURI is the URI that identifies a member certificate. The Raft port accepts no other
// certificates.
const MemberURI = "urn:rowlock:member"

// clientURI is the prefix of the URI in a client certificate. The client's name follows it.
const clientURI = "urn:rowlock:client:"

// validClient reports whether name is a valid client name.
func validClient(name string) bool { return names.Valid(name, 128) }

// Identity identifies the holder of a certificate. The zero value means that the certificate has no
// Rowlock identity.
type Identity struct {
	Member bool
	Client string // the client's name, if any
}

// Of returns the identity in a certificate's URIs. It rejects a certificate with more than one
// identity, because different readers could choose different ones.
func Of(c *x509.Certificate) (Identity, error) {
	var id Identity
	stated := 0
	for _, u := range c.URIs {
		text := u.String()
		switch name, client := strings.CutPrefix(text, clientURI); {
		case text == MemberURI:
			id.Member = true
		case client && validClient(name):
			id.Client = name
		case strings.HasPrefix(strings.ToLower(text), "urn:rowlock:"):
			return Identity{}, fmt.Errorf("the certificate has the URI %q, which is neither %s nor %sNAME", text, MemberURI, clientURI)
		default:
			continue // Ignore other systems' URIs, such as SPIFFE IDs.
		}
		stated++
	}
	if stated > 1 {
		return Identity{}, fmt.Errorf("the certificate states %d identities, want one", stated)
	}
	return id, nil
}

func (id Identity) uris() ([]*url.URL, error) {
	switch {
	case id.Member && id.Client != "":
		return nil, fmt.Errorf("a member certificate cannot have a client name")
	case id.Member:
		return []*url.URL{{Scheme: "urn", Opaque: strings.TrimPrefix(MemberURI, "urn:")}}, nil
	case validClient(id.Client):
		return []*url.URL{{Scheme: "urn", Opaque: strings.TrimPrefix(clientURI, "urn:") + id.Client}}, nil
	}
	return nil, fmt.Errorf("invalid client name %q: use up to 128 letters, digits, '.', '_' and '-'", id.Client)
}
