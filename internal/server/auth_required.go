package server

import (
	"errors"
	"fmt"

	"github.com/rowlock/rowlock/internal/base/inprocess"
	"github.com/rowlock/rowlock/store"
)

// ErrAuthRequired keeps a server whose credentials are missing from giving everyone access to its
// data.
var ErrAuthRequired = errors.New("this server has neither a bootstrap token nor required client certificates")

// ErrAuthDropped is the form of ErrAuthRequired for a server that last ran with authentication. It
// also applies to loopback addresses, which a proxy may expose.
var ErrAuthDropped = fmt.Errorf("%w, but its data directory last required authentication", ErrAuthRequired)

// ErrJoinRequiresToken keeps a server from giving access to callers whom the cluster refuses.
var ErrJoinRequiresToken = errors.New("cannot join: the cluster requires tokens, but this server has no bootstrap token")

func (c *Config) hasToken() bool { return len(c.API.Bootstrap.Hashes) > 0 }

func (c *Config) requiresCertificates() bool { return c.Security != nil && c.Security.Clients }

func (c *Config) authenticates() bool { return c.hasToken() || c.requiresCertificates() }

// hasPorts is false for an embedded server that only its own program and user can reach.
func (c *Config) hasPorts() bool {
	return c.API.APIAddr != inprocess.Addr || c.API.HTTPAddr != inprocess.Addr
}

// warnExposed logs the risk of a server whose Membership.Exposed is set.
func (c *Config) warnExposed() {
	if c.API.Anonymous {
		c.Logger.Warn("anyone who can reach this server has full access: see 'rowlock doctor security'")
		return
	}
	c.Logger.Warn("this server requires a token but not TLS, so anyone who can reach the Raft port can act as a member: see 'rowlock doctor security'")
}

// checkAuthRequired returns ErrAuthRequired if the server must not start. It must be called before
// any listener is opened.
func (c *Config) checkAuthRequired() error {
	if c.Insecure || c.authenticates() || !c.hasPorts() {
		return nil
	}
	if c.Reachable {
		return ErrAuthRequired
	}

	// Opening the directory fails too if it cannot be read, and says more.
	if required, _ := store.AuthRequired(c.Node.DataDir); required {
		return ErrAuthDropped
	}
	return nil
}

// noteAuthRequired records for the next start whether the server authenticates its callers. The data
// directory must be open. A failure does not stop the server, which must start on a full disk.
func (c *Config) noteAuthRequired() {
	if !c.hasPorts() {
		return
	}
	if required, _ := store.AuthRequired(c.Node.DataDir); required && !c.authenticates() {
		c.Logger.Warn("authentication is turned off, so anyone who can reach this server has full access")
	}
	if err := store.SetAuthRequired(c.Node.DataDir, c.authenticates()); err != nil {
		c.Logger.Warn("cannot record whether the server requires authentication", "error", err)
	}
}

// guardJoin keeps a server that relies on client certificates, which give full access, out of a
// cluster that requires tokens.
func (s *Server) guardJoin() {
	c := &s.config
	if !c.Reachable || c.Insecure || c.hasToken() {
		return
	}
	s.former.OnTokensRequired = func() error {
		select {
		case s.joinRefused <- ErrJoinRequiresToken:
		default: // the server is already stopping
		}
		return ErrJoinRequiresToken
	}
}
