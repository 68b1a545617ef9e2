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

// accessFlags configure authentication and the audit file.
type accessFlags struct {
	bootstrap string // the path of the bootstrap token file
	anonymous bool
	oidc      issuerFlags
	insecure  bool

	auditFile  string
	auditSize  cli.ByteSize
	auditFiles int
}

func (a *accessFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&a.bootstrap, "bootstrap-token-file", "",
		"enable authentication; the file contains the admin token or its hash (see 'rowlock token new')")
	flags.BoolVar(&a.anonymous, "accept-anonymous", false,
		"give full access to requests without a token, while you enable tokens in a running cluster")
	a.oidc.add(flags)

	a.auditSize = 64 << 20
	flags.StringVar(&a.auditFile, "audit-file", "",
		"also write the audit log to this file, as JSON lines")
	flags.Var(&a.auditSize, "audit-file-size",
		"rotate --audit-file at this size, to FILE.1, FILE.2 and so on")
	flags.IntVar(&a.auditFiles, "audit-files", 10, "number of rotated audit files to keep")

	cli.Settings(flags,
		"bootstrap-token-file", "accept-anonymous", "audit-file", "audit-file-size",
		"audit-files")
}

// insecureVariable follows advice to pass --insecure. An argument of 'docker run' would replace the
// image's whole command.
const insecureVariable = " (in a container, set ROWLOCK_INSECURE=true)"

// addInsecure registers --insecure, which only 'rowlock server' has.
func (a *accessFlags) addInsecure(flags *pflag.FlagSet) {
	flags.BoolVar(&a.insecure, "insecure", false,
		"allow a new, restored or previously authenticated cluster on non-loopback addresses without TLS or authentication")
	cli.Settings(flags, "insecure")
}

// findCredentials fills in the settings from --credentials-dir. The directory may be missing,
// because the container image and the Debian package always name one.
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
		cli.CredentialToken: &s.access.bootstrap,
	}
	s.credentials.Fill(files)
	// A cluster may rely on client certificates alone, so the token is used but not required.
	if s.secure.clients {
		delete(files, cli.CredentialToken)
	}
	return s.credentials.Require(files)
}

// open validates the flags and reads the bootstrap token file, if one is set.
func (a *accessFlags) open(security *cert.Security) (access.Bootstrap, error) {
	if a.auditSize < 1<<16 || a.auditFiles < 0 {
		return access.Bootstrap{}, cli.Usagef(
			"--audit-file-size must be at least 64KiB, and --audit-files at least 0")
	}

	if a.bootstrap == "" {
		if a.anonymous {
			return access.Bootstrap{}, cli.Usagef(
				"--accept-anonymous requires --bootstrap-token-file, which enables authentication")
		}
		if len(a.oidc.list) > 0 {
			return access.Bootstrap{}, cli.Usagef(
				"--oidc-issuer requires --bootstrap-token-file, which enables authentication")
		}
		return access.Bootstrap{}, nil
	}

	bootstrap, err := access.ReadBootstrap(a.bootstrap)
	if err != nil {
		return bootstrap, cli.Usagef("--bootstrap-token-file: %s", err)
	}
	if bootstrap.Token == "" && security == nil {
		return bootstrap, cli.Usagef(
			"--bootstrap-token-file %s contains only a hash, but members without TLS authenticate with the token itself: "+
				"add the token to the file, or enable TLS with --tls-cert",
			a.bootstrap)
	}
	return bootstrap, nil
}

// reachable returns the flag of the first listener that other machines can reach, or "" if there is
// none.
func reachable(listeners []listener) string {
	for _, l := range listeners {
		if server.Reachable(l.addr) {
			return l.flag
		}
	}
	return ""
}

// exposed returns an error if other machines can reach a port that is not protected. Such a server
// refuses to bootstrap a cluster; a member of an existing cluster only logs a warning.
func (a *accessFlags) exposed(
	listeners []listener, security *cert.Security, credentialsDir string,
) error {
	port := reachable(listeners)
	if port == "" || a.insecure {
		return nil
	}

	const help = " (see 'rowlock cert' and 'rowlock token new')"
	var remedy string
	switch {
	case security == nil && a.bootstrap == "" && credentialsDir != "":
		remedy = "put tls.crt, tls.key, ca.crt and token into --credentials-dir " + credentialsDir + help
	case security == nil && a.bootstrap == "":
		remedy = "set --tls-cert, --tls-key and --tls-ca, and --bootstrap-token-file" + help
	case security == nil:
		remedy = "set --tls-cert, --tls-key and --tls-ca" + help
	case security.Plaintext:
		remedy = "remove --tls-accept-plaintext"
	case security.Clients:
		return nil
	case a.bootstrap == "":
		remedy = "set --bootstrap-token-file" + help
	case a.anonymous:
		remedy = "remove --accept-anonymous"
	default:
		return nil
	}

	return cli.Exitf(cli.ExitRefused,
		"--%s is not a loopback address: %s, or pass --insecure on a trusted network"+insecureVariable,
		port, remedy)
}

// authRequiredError adds advice to the error of a server that lacks credentials.
func (s *serveFlags) authRequiredError(err error) error {
	var remedy string
	switch {
	case errors.Is(err, server.ErrJoinRequiresCertificates):
		remedy = "set --tls-require-client-cert"
	case s.credentials.Path != "":
		remedy = "put tls.crt, tls.key, ca.crt and token into --credentials-dir " + s.credentials.Path
	default:
		remedy = "set --credentials-dir, or --tls-cert, --tls-key, --tls-ca and --bootstrap-token-file"
	}

	return cli.Exitf(cli.ExitRefused,
		"%s, and --%s is not a loopback address: %s, or give everyone full access to %s with "+
			"'rowlock server --insecure'"+insecureVariable,
		err, reachable(s.listeners()), remedy, s.dataDir)
}
