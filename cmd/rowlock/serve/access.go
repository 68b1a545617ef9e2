package serve

import (
	"errors"
	"log/slog"

	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/rpc/access"
)

// A server that other machines can reach should use TLS and authenticate its clients, by token or
// by client certificate. A bootstrap token file turns token authentication on. This file reads
// those settings, and builds the errors that tell an operator what is missing. Package server
// decides when such an error stops the server.

// accessFlags configure authentication and the audit file.
type accessFlags struct {
	tokenFile       string // empty if tokens are not used
	acceptAnonymous bool   // requests without a token get full access
	oidc            issuerFlags
	insecure        bool // the operator accepts ports without TLS or authentication

	auditFile      string
	auditFileSize  cli.ByteSize
	auditFilesKept int
}

func (a *accessFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&a.tokenFile, "bootstrap-token-file", "",
		"enable authentication; the file contains the admin token or its hash (see 'rowlock token new')")
	flags.BoolVar(&a.acceptAnonymous, "accept-anonymous", false,
		"give full access to requests without a token, while you enable tokens in a running cluster")
	a.oidc.add(flags)

	a.auditFileSize = 64 << 20
	flags.StringVar(&a.auditFile, "audit-file", "",
		"also write the audit log to this file, as JSON lines")
	flags.Var(&a.auditFileSize, "audit-file-size",
		"rotate --audit-file at this size, to FILE.1, FILE.2 and so on")
	flags.IntVar(&a.auditFilesKept, "audit-files", 10, "number of rotated audit files to keep")

	cli.Settings(flags,
		"bootstrap-token-file", "accept-anonymous", "audit-file", "audit-file-size",
		"audit-files")
}

// insecureEnvHint is appended to the error messages that suggest --insecure. It offers the
// environment variable to users of containers, because an argument of 'docker run' would replace
// the image's whole command instead of adding a flag to it.
const insecureEnvHint = " (in a container, set ROWLOCK_INSECURE=true)"

// addInsecure registers --insecure, which only 'rowlock server' has.
func (a *accessFlags) addInsecure(flags *pflag.FlagSet) {
	flags.BoolVar(&a.insecure, "insecure", false,
		"allow non-loopback addresses without TLS or authentication, and turning authentication off")
	cli.Settings(flags, "insecure")
}

// findCredentials points the TLS and token file flags that are not set at the files in
// --credentials-dir. A missing directory is only a warning, because the container image and the
// Debian package always set the flag, whether or not there are credentials.
func (s *serveFlags) findCredentials(logger *slog.Logger) error {
	mounted, err := s.credentials.Mounted()
	if err != nil {
		return err
	}
	if !mounted {
		if s.credentials.Path != "" {
			logger.Warn("--credentials-dir does not exist, so it enables neither TLS nor tokens",
				"dir", s.credentials.Path)
		}
		return nil
	}

	files := map[string]*string{
		cli.CredentialCert:  &s.secure.files.Cert,
		cli.CredentialKey:   &s.secure.files.Key,
		cli.CredentialCA:    &s.secure.files.CA,
		cli.CredentialToken: &s.access.tokenFile,
	}
	s.credentials.Fill(files)
	// Fill has picked up the token file if it exists. A cluster that requires client certificates may
	// do without tokens, so Require must not insist on that file.
	if s.secure.clients {
		delete(files, cli.CredentialToken)
	}
	return s.credentials.Require(files)
}

// loadBootstrap validates the flags and reads the bootstrap token file, if one is set. security is
// nil if the server does not use TLS.
func (a *accessFlags) loadBootstrap(security *cert.Security) (access.Bootstrap, error) {
	if a.auditFileSize < 1<<16 || a.auditFilesKept < 0 {
		return access.Bootstrap{}, cli.Usagef(
			"--audit-file-size must be at least 64KiB, and --audit-files at least 0")
	}

	if a.tokenFile == "" {
		if a.acceptAnonymous {
			return access.Bootstrap{}, cli.Usagef(
				"--accept-anonymous requires --bootstrap-token-file, which enables authentication")
		}
		if len(a.oidc.list) > 0 {
			return access.Bootstrap{}, cli.Usagef(
				"--oidc-issuer requires --bootstrap-token-file, which enables authentication")
		}
		return access.Bootstrap{}, nil
	}

	bootstrap, err := access.ReadBootstrap(a.tokenFile)
	if err != nil {
		return bootstrap, cli.Usagef("--bootstrap-token-file: %s", err)
	}
	if bootstrap.Token == "" && security == nil {
		return bootstrap, cli.Usagef(
			"--bootstrap-token-file %s contains only a hash, but members without TLS authenticate with the token itself: "+
				"add the token to the file, or enable TLS with --tls-cert",
			a.tokenFile)
	}
	return bootstrap, nil
}

// firstReachableFlag returns the name of the flag, such as "api-addr", of the first listener that
// other machines can reach. It returns "" if all listeners are on loopback addresses.
func firstReachableFlag(listeners []listener) string {
	for _, l := range listeners {
		if server.Reachable(l.addr) {
			return l.flag
		}
	}
	return ""
}

// checkExposure returns an error if other machines can reach a port that accepts plaintext or
// anonymous requests, unless --insecure is set. security is nil if the server does not use TLS.
//
// This check is stricter than that of every start, which requires only a token or client
// certificates. It stops only a server that would bootstrap a new cluster.
func (a *accessFlags) checkExposure(listeners []listener, security *cert.Security) error {
	flagName := firstReachableFlag(listeners)
	if flagName == "" || a.insecure {
		return nil
	}

	var remedy string
	switch {
	case security == nil:
		remedy = "set --tls-cert, --tls-key and --tls-ca (see 'rowlock cert')"
	case security.Plaintext:
		remedy = "remove --tls-accept-plaintext"
	case a.acceptAnonymous && !security.Clients:
		remedy = "remove --accept-anonymous"
	default:
		return nil
	}

	return cli.Exitf(cli.ExitRefused,
		"--%s is not a loopback address: %s, or pass --insecure on a trusted network"+insecureEnvHint,
		flagName, remedy)
}

// authRequiredError adds the remedies to err, with which the server has refused to run without
// authentication.
func (s *serveFlags) authRequiredError(err error) error {
	if errors.Is(err, server.ErrAuthDropped) {
		return cli.Exitf(cli.ExitRefused,
			"%s: restore its --bootstrap-token-file, --credentials-dir or --tls-require-client-cert, or their environment variables. "+
				"To give everyone who can reach it full access to %s instead, start it once with 'rowlock server --insecure'"+insecureEnvHint,
			err, s.dataDir)
	}

	remedy := "set --credentials-dir, or --tls-cert, --tls-key, --tls-ca and --bootstrap-token-file"
	if s.credentials.Path != "" {
		remedy = "put tls.crt, tls.key, ca.crt and token into --credentials-dir " + s.credentials.Path
	}

	return cli.Exitf(cli.ExitRefused,
		"%s, and --%s is not a loopback address: %s (see 'rowlock cert' and 'rowlock token new'), "+
			"or give everyone full access to %s with 'rowlock server --insecure'"+insecureEnvHint,
		err, firstReachableFlag(s.listeners()), remedy, s.dataDir)
}
