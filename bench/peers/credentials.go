package main

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/rowlock/rowlock/cert"
)

// credentials are a server certificate and a secret, which is used as a token or a password.
type credentials struct {
	caFile, certFile, keyFile, secretFile string

	secret string
	roots  *x509.CertPool
}

// newCredentials writes new credentials to dir.
func newCredentials(dir string) (*credentials, error) {
	const valid = 24 * time.Hour
	authority, ca, err := cert.NewAuthority("peers", time.Now(), valid)
	if err != nil {
		return nil, err
	}
	server, err := authority.Issue(cert.Request{Identity: cert.Identity{Member: true}, Hosts: []string{loopback}, Valid: valid}, time.Now())
	if err != nil {
		return nil, err
	}
	c := &credentials{roots: x509.NewCertPool()}
	c.roots.AppendCertsFromPEM(ca.Cert)
	c.secret = "peers" + rand.Text() + rand.Text()
	write := func(name string, text []byte) string {
		path := filepath.Join(dir, name)
		err = errors.Join(err, os.WriteFile(path, text, 0o600))
		return path
	}
	c.caFile, c.certFile, c.keyFile = write("ca.crt", ca.Cert), write("tls.crt", server.Cert), write("tls.key", server.Key)
	c.secretFile = write("secret", []byte(c.secret))
	return c, err
}

// tls returns a client configuration that verifies the server.
func (c *credentials) tls() *tls.Config {
	return &tls.Config{RootCAs: c.roots, ServerName: loopback, MinVersion: tls.VersionTLS13}
}
