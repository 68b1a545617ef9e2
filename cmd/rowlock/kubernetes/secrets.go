package kubernetes

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/rpc/access"
)

const (
	day         = 24 * time.Hour
	caValid     = 3650 * day
	certValid   = 365 * day
	renewBefore = 120 * day
)

// secretNames are the Secrets to generate. An empty name is skipped.
type secretNames struct {
	ca, member, client, token string
	hosts                     []string
}

func secretsCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "secrets",
		Short: "Create missing certificates and the bootstrap token, and renew certificates",
		Long: `Create missing Secrets with a CA, a member certificate, a client certificate and a bootstrap token.

The CA is valid for ten years and certificates for one. A certificate from this CA is reissued if it expires within
120 days or lacks a --host.`,
		Example: "  rowlock kubernetes secrets --namespace rowlock --ca-secret rowlock-ca --tls-secret rowlock-tls --host rowlock.rowlock.svc",
		Args:    cli.Args(0, 0),
	}
	var names secretNames
	flags := cmd.Flags()
	namespace := flags.String("namespace", "", "namespace of the Secrets")
	flags.StringVar(&names.ca, "ca-secret", "", "Secret for the CA's certificate and key")
	flags.StringVar(&names.member, "tls-secret", "", "Secret for the member certificate; requires --ca-secret")
	flags.StringVar(&names.client, "client-secret", "", "Secret for a client certificate; requires --tls-secret")
	flags.StringVar(&names.token, "token-secret", "", "Secret for the bootstrap token")
	flags.StringSliceVar(&names.hosts, "host", nil, "DNS names and IP addresses of the members, in addition to localhost")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case names.member == "" && names.token == "":
			return cli.Usagef("specify --tls-secret or --token-secret")
		case (names.member == "") != (names.ca == ""):
			return cli.Usagef("--tls-secret and --ca-secret must be used together")
		case names.member == "" && names.client != "":
			return cli.Usagef("--client-secret requires --tls-secret")
		}
		g, err := newGenerator(p, *namespace)
		if err != nil {
			return err
		}
		if err := g.certificates(cmd.Context(), names); err != nil {
			return err
		}
		return g.bootstrapToken(cmd.Context(), names.token)
	}
	return cmd
}

func (g *generator) bootstrapToken(ctx context.Context, name string) error {
	if name == "" {
		return nil
	}
	secret, generated, err := g.open(ctx, name)
	if err != nil || !generated || len(secret.Data[cli.CredentialToken]) > 0 {
		return err
	}
	token, _ := access.NewToken()
	secret.Data[cli.CredentialToken] = []byte(token + "\n")
	return g.write(ctx, secret)
}

// certificates creates or renews the member and client certificates. It creates a CA only if the
// members do not trust one yet.
func (g *generator) certificates(ctx context.Context, names secretNames) error {
	if names.member == "" {
		return nil
	}
	member, generated, err := g.open(ctx, names.member)
	if err != nil || !generated {
		return err
	}
	ca, _, err := g.open(ctx, names.ca)
	if err != nil {
		return err
	}
	if ca.Metadata.ResourceVersion == "" {
		if len(member.Data) > 0 {
			fmt.Fprintf(g.out, "%s: not renewed, because Secret %s does not exist\n", names.member, names.ca)
			return nil
		}
		_, pair, err := cert.NewAuthority("Rowlock "+g.now.UTC().Format(time.DateOnly), g.now, caValid)
		if err != nil {
			return err
		}
		ca.Data[cli.CredentialCert] = pair.Cert
		ca.Data[cli.CredentialKey] = pair.Key
		if err := g.write(ctx, ca); err != nil {
			return err
		}
	}
	pair := cert.Pair{Cert: ca.Data[cli.CredentialCert], Key: ca.Data[cli.CredentialKey]}
	hosts := append([]string{"localhost", "127.0.0.1", "::1"}, names.hosts...)
	err = g.issue(ctx, names.member, pair, cert.Request{Identity: cert.Identity{Member: true}, Hosts: hosts, Valid: certValid})
	if err != nil || names.client == "" {
		return err
	}
	return g.issue(ctx, names.client, pair, cert.Request{Identity: cert.Identity{Client: "clients"}, Valid: certValid})
}

// issue writes a certificate to a Secret unless it has a current one. It keeps ca.crt, which lists
// two CAs during a rotation.
func (g *generator) issue(ctx context.Context, name string, ca cert.Pair, request cert.Request) error {
	secret, generated, err := g.open(ctx, name)
	if err != nil || !generated {
		return err
	}
	authority, err := cert.ParseAuthority(ca)
	if err != nil {
		return fmt.Errorf("the Secret of --ca-secret: %w", err)
	}
	if len(secret.Data) == 0 {
		secret.Data[cli.CredentialCA] = ca.Cert
	} else {
		current, err := cert.ParseCerts(secret.Data[cli.CredentialCert])
		if err != nil {
			return fmt.Errorf("%s of Secret %s: %w", cli.CredentialCert, name, err)
		}
		roots, err := cert.ParseCerts(ca.Cert)
		if err != nil {
			return err
		}
		if current[0].CheckSignatureFrom(roots[0]) != nil {
			fmt.Fprintf(g.out, "%s: not renewed, because another CA signed it\n", name)
			return nil //nolint:nilerr // the operator manages this certificate
		}
		hosts := hostsOf(current[0])
		missing := slices.DeleteFunc(slices.Clone(request.Hosts), func(host string) bool {
			return slices.Contains(hosts, host) || current[0].VerifyHostname(host) == nil
		})
		if len(missing) == 0 && current[0].NotAfter.Sub(g.now) > renewBefore {
			return nil
		}
		request.Hosts = slices.Concat(hosts, missing)
	}
	pair, err := authority.Issue(request, g.now)
	if err != nil {
		return fmt.Errorf("issue the certificate for Secret %s: %w", name, err)
	}
	secret.Data[cli.CredentialCert] = pair.Cert
	secret.Data[cli.CredentialKey] = pair.Key
	return g.write(ctx, secret)
}

func hostsOf(c *x509.Certificate) []string {
	hosts := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
}
