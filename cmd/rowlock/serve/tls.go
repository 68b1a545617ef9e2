package serve

import (
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// secureFlags configure TLS.
type secureFlags struct {
	files     cert.Config
	clients   bool
	plaintext bool
}

func (s *secureFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&s.files.Cert, "tls-cert", "",
		"PEM file with the member certificate; enables TLS on all three ports (see 'rowlock cert')")
	flags.StringVar(&s.files.Key, "tls-key", "", "PEM file with the certificate's private key")
	flags.StringVar(&s.files.CA, "tls-ca", "", "PEM file with the CAs that sign member and client certificates")
	flags.BoolVar(&s.clients, "tls-require-client-cert", false,
		"require a client certificate signed by --tls-ca, in addition to any token; health probes are exempt")
	flags.BoolVar(&s.plaintext, "tls-accept-plaintext", false,
		"also accept clients and unauthenticated members without TLS, while you enable TLS in a running cluster")
	cli.Settings(flags, "tls-cert", "tls-key", "tls-ca", "tls-require-client-cert", "tls-accept-plaintext")
}

// open reads the TLS files. It returns nil if TLS is not enabled.
func (s *secureFlags) open() (*cert.Security, error) {
	if s.files == (cert.Config{}) {
		if s.clients || s.plaintext {
			return nil, cli.Usagef("--tls-require-client-cert and --tls-accept-plaintext need --tls-cert, --tls-key and --tls-ca")
		}
		return nil, nil
	}
	for _, f := range []struct{ flag, value string }{{"tls-cert", s.files.Cert}, {"tls-key", s.files.Key}, {"tls-ca", s.files.CA}} {
		if f.value == "" {
			return nil, cli.Usagef("--%s is missing: a server with TLS needs --tls-cert, --tls-key and --tls-ca", f.flag)
		}
	}
	if s.clients && s.plaintext {
		return nil, cli.Usagef("--tls-accept-plaintext would let clients bypass --tls-require-client-cert: " +
			"require certificates only after all clients use TLS")
	}
	files, err := cert.OpenMember(s.files)
	if err != nil {
		return nil, cli.Usagef("TLS: %s", err)
	}
	return &cert.Security{Files: files, Clients: s.clients, Plaintext: s.plaintext}, nil
}
