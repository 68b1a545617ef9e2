package cert

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
)

// Admit decides whether the holder of a verified certificate may connect. It returns an error to
// reject the connection.
type Admit func(*x509.Certificate) error

// Members is an Admit function that accepts only member certificates.
func Members(c *x509.Certificate) error {
	id, err := Of(c)
	if err != nil {
		return err
	}
	if !id.Member {
		return fmt.Errorf("the certificate of %q is not a member certificate: it lacks the URI %s", c.Subject.CommonName, MemberURI)
	}
	return nil
}

// Server returns a server configuration that uses the current certificate and CAs for each
// handshake. Client certificates are verified if a CA is configured. If required is set, clients
// must present a certificate. admit, which may be nil, can reject a verified certificate. protocols
// lists the ALPN protocols, such as h2.
func (f *Files) Server(required bool, admit Admit, protocols ...string) *tls.Config {
	base := &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: protocols}
	base.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		s := f.current()
		if s.own == nil {
			return nil, errors.New("the server has no certificate")
		}
		config := &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*s.own}, NextProtos: protocols}
		// Disable session resumption, which would skip verification against the current CAs.
		config.SessionTicketsDisabled = true
		if s.roots != nil {
			config.ClientCAs = s.roots
			config.ClientAuth = tls.VerifyClientCertIfGiven
		}
		if required {
			if s.roots == nil {
				return nil, errors.New("client certificates are required, but no CA is configured to verify them")
			}
			config.ClientAuth = tls.RequireAndVerifyClientCert
		}
		config.VerifyConnection = func(c tls.ConnectionState) error {
			f.recordChain(hello.Conn, c.PeerCertificates)
			if admit == nil || len(c.PeerCertificates) == 0 {
				return nil // ClientAuth decides whether a certificate is required
			}
			return admit(c.PeerCertificates[0])
		}
		return config, nil
	}
	return base
}

// Client returns a client configuration with the current certificate and CAs. It does not follow
// later reloads, so call Client for each connection. The server's certificate must be valid for the
// dialed host. admit may be nil.
func (f *Files) Client(admit Admit) *tls.Config {
	s := f.current()
	config := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: s.roots}
	if s.own != nil {
		config.Certificates = []tls.Certificate{*s.own}
	}
	if admit != nil {
		config.VerifyConnection = func(c tls.ConnectionState) error { return admit(c.PeerCertificates[0]) }
	}
	return config
}

// Peer returns the configuration for one connection to another member. The peer must present a
// trusted member certificate, but its host names are not checked, so that all members can share one
// certificate and can change addresses. This does not let one member be mistaken for another,
// because each request identifies its recipient.
func (f *Files) Peer() *tls.Config {
	config := f.Client(nil)
	config.InsecureSkipVerify = true // This skips the host name check. VerifyConnection verifies the chain.
	config.VerifyConnection = func(c tls.ConnectionState) error {
		if err := f.Trusts(c); err != nil {
			return err
		}
		return Members(c.PeerCertificates[0])
	}
	return config
}

// Trusts verifies the peer's certificate of an open connection against the current CAs and the
// current time. Callers use it to close connections after a certificate expires or its CA is
// removed.
func (f *Files) Trusts(c tls.ConnectionState) error {
	if len(c.PeerCertificates) == 0 {
		return errors.New("the peer presented no certificate")
	}
	return f.Check(c.PeerCertificates, x509.ExtKeyUsageAny)
}

// Check verifies a certificate chain, leaf first, against the current CAs.
func (f *Files) Check(chain []*x509.Certificate, usage x509.ExtKeyUsage) error {
	return verify(chain, f.current().roots, usage)
}

func verify(chain []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage) error {
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{usage}}
	for _, between := range chain[1:] {
		options.Intermediates.AddCert(between)
	}
	_, err := chain[0].Verify(options)
	return err
}
