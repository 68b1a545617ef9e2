package server

import (
	"errors"
	"fmt"

	"github.com/rowlock/rowlock/store"
)

// ErrAuthRequired keeps a server whose credentials are missing from giving everyone access to its
// data.
var ErrAuthRequired = errors.New("this server has neither a bootstrap token nor required client certificates")

// errDataRequiresAuth names all causes, because the marker in the data directory does not record
// why it was set.
var errDataRequiresAuth = fmt.Errorf("the cluster requires tokens or client certificates, or the data directory was restored or has been "+
	"served with authentication, but %w", ErrAuthRequired)

// The errors of a server that would give access to callers whom the cluster refuses.
var (
	ErrJoinRequiresToken        = errors.New("cannot join: the cluster requires tokens, but this server has no bootstrap token")
	ErrJoinRequiresCertificates = fmt.Errorf("cannot join: the cluster requires client certificates, but %w", ErrAuthRequired)
)

func (c *Config) hasCredentials() bool { return c.hasToken() || c.requiresCertificates() }

func (c *Config) hasToken() bool { return len(c.API.Bootstrap.Hashes) > 0 }

func (c *Config) requiresCertificates() bool { return c.Security != nil && c.Security.Clients }

// warnExposed logs the risk of a server whose Membership.Exposed is set.
func (c *Config) warnExposed() {
	if !c.hasToken() || c.API.Anonymous {
		c.Logger.Warn("anyone who can reach this server has full access: see 'rowlock doctor security'")
		return
	}
	c.Logger.Warn("this server requires a token but not TLS, so anyone who can reach the Raft port can act as a member: see 'rowlock doctor security'")
}

// checkAuthRequired returns ErrAuthRequired if the server must not start. It must be called before
// any listener is opened.
func (c *Config) checkAuthRequired() error {
	if !c.Reachable || c.Insecure || c.hasCredentials() {
		return nil
	}
	required, err := store.AuthRequired(c.Node.DataDir)
	if required {
		return errDataRequiresAuth
	}
	return err
}

// guardJoin keeps the server out of a cluster that requires credentials that it lacks. Client
// certificates do not replace tokens, because they give full access.
func (s *Server) guardJoin() {
	c := &s.config
	if c.Insecure || c.hasToken() {
		return
	}
	s.former.OnTokensRequired = func() error { return s.refuseJoin(ErrJoinRequiresToken) }
	if !c.requiresCertificates() {
		s.former.OnCertificatesRequired = func() error { return s.refuseJoin(ErrJoinRequiresCertificates) }
	}
}

// refuseJoin stops the server with the given error unless it is on loopback, and marks the data
// directory for later starts.
func (s *Server) refuseJoin(reason error) error {
	err := store.SetAuthRequired(s.config.Node.DataDir, true)
	if !s.config.Reachable {
		return err
	}
	select {
	case s.joinRefused <- reason:
	default: // the server is already stopping
	}
	return reason
}

// recordAuthRequired updates the marker in the data directory, whose lock the node must hold. A
// start on loopback keeps the marker, and a server that still accepts anonymous requests does not
// set it.
func (c *Config) recordAuthRequired() {
	var err error
	switch {
	case c.requiresCertificates() || (c.hasCredentials() && !c.API.Anonymous):
		err = store.SetAuthRequired(c.Node.DataDir, true)
	case c.Insecure:
		err = store.SetAuthRequired(c.Node.DataDir, false)
	}
	if err != nil { // a member must start on a full disk
		c.Logger.Warn("cannot record whether the next start requires authentication", "error", err)
	}
}
