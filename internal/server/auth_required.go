package server

import (
	"errors"
	"fmt"

	"github.com/rowlock/rowlock/store"
)

// ErrAuthRequired keeps a server whose credentials are missing from giving everyone access to its data.
var ErrAuthRequired = errors.New("this server has neither a bootstrap token nor required client certificates")

// The causes of ErrAuthRequired. The marker in the data directory does not record why it was set.
var (
	errJoinRequiresAuth = fmt.Errorf("cannot join: the cluster requires tokens, but %w", ErrAuthRequired)
	errDataRequiresAuth = fmt.Errorf("the cluster requires tokens, or the data directory was restored or has been served with "+
		"authentication, but %w", ErrAuthRequired)
)

func (c *Config) hasCredentials() bool {
	return len(c.API.Bootstrap.Hashes) > 0 || c.requiresCertificates()
}

func (c *Config) requiresCertificates() bool { return c.Security != nil && c.Security.Clients }

// warnExposed logs the risk of a server whose Membership.Exposed is set.
func (c *Config) warnExposed() {
	if len(c.API.Bootstrap.Hashes) == 0 || c.API.Anonymous {
		c.Logger.Warn("anyone who can reach this server has full access: see 'rowlock doctor security'")
		return
	}
	c.Logger.Warn("this server requires a token but not TLS, so anyone who can reach the Raft port can act as a member: see 'rowlock doctor security'")
}

// checkAuthRequired returns ErrAuthRequired if the server must not start. It must be called before any listener is opened.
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

// onTokensRequired is called before a server without credentials joins a cluster that requires tokens. It stops the server unless that is
// on loopback, and marks the data directory for later starts.
func (s *Server) onTokensRequired() error {
	err := store.SetAuthRequired(s.config.Node.DataDir, true)
	if !s.config.Reachable {
		return err
	}
	select {
	case s.refused <- errJoinRequiresAuth:
	default: // the server is already stopping
	}
	return errJoinRequiresAuth
}

// recordAuthRequired updates the marker in the data directory, whose lock the node must hold. A start on loopback keeps the marker, and a
// server that still accepts anonymous requests does not set it.
func (c *Config) recordAuthRequired() {
	var err error
	switch {
	case c.requiresCertificates() || c.hasCredentials() && !c.API.Anonymous:
		err = store.SetAuthRequired(c.Node.DataDir, true)
	case c.Insecure:
		err = store.SetAuthRequired(c.Node.DataDir, false)
	}
	if err != nil { // a member must start on a full disk
		c.Logger.Warn("cannot record whether the next start requires authentication", "error", err)
	}
}
