package server

import "errors"

// ErrAuthRequired keeps a server whose credentials are missing from giving everyone access to its
// data.
var ErrAuthRequired = errors.New("this server has neither a bootstrap token nor required client certificates")

// ErrJoinRequiresToken keeps a server from giving access to callers whom the cluster refuses.
var ErrJoinRequiresToken = errors.New("cannot join: the cluster requires tokens, but this server has no bootstrap token")

func (c *Config) hasToken() bool { return len(c.API.Bootstrap.Hashes) > 0 }

func (c *Config) requiresCertificates() bool { return c.Security != nil && c.Security.Clients }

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
	if c.Reachable && !c.Insecure && !c.hasToken() && !c.requiresCertificates() {
		return ErrAuthRequired
	}
	return nil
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
