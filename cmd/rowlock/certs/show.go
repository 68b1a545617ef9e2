package certs

import (
	"crypto/x509"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/render"
)

// certView describes one certificate in the output of 'rowlock cert show'.
type certView struct {
	File   string    `json:"file"`
	For    string    `json:"for"` // "member", "client NAME", "authority", or else the certificate's subject
	Hosts  []string  `json:"hosts"`
	Issuer string    `json:"issuer"`
	From   time.Time `json:"from"`
	Until  time.Time `json:"until"`
}

func showCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "show FILE...",
		Short:   "Show the identity, hosts and expiry of certificates",
		Example: "  rowlock cert show ca.pem server.pem",
		Args:    cli.Args(1, -1),
	}
	out := p.OutputFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, files []string) error {
		var all []certView
		for _, file := range files {
			text, err := input.ReadFile(file)
			if err != nil {
				return cli.Usagef("%s", err)
			}
			certs, err := cert.ParseCerts(text)
			if err != nil {
				return cli.Usagef("%s: %s", file, err)
			}
			for _, c := range certs {
				all = append(all, describe(file, c))
			}
		}
		return out.Print(all, func(t *render.Table) {
			t.Head("FILE", "FOR", "HOSTS", "ISSUER", "UNTIL")
			for _, s := range all {
				t.Row(s.File, s.For, strings.Join(s.Hosts, ", "), s.Issuer, s.Until.Format(time.RFC3339))
			}
		})
	}
	return cmd
}

func describe(file string, c *x509.Certificate) certView {
	s := certView{File: file, For: c.Subject.String(), Hosts: append([]string{}, c.DNSNames...), Issuer: c.Issuer.String(), From: c.NotBefore.UTC(), Until: c.NotAfter.UTC()}
	for _, ip := range c.IPAddresses {
		s.Hosts = append(s.Hosts, ip.String())
	}
	id, err := cert.Of(c)
	switch {
	case err != nil:
		s.For = "nobody: " + err.Error()
	case c.IsCA:
		s.For = "authority"
	case id.Member:
		s.For = "member"
	case id.Client != "":
		s.For = "client " + id.Client
	}
	return s
}
