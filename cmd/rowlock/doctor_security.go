package main

import (
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// defaultSearchPaths are the usual locations of service environments, shell profiles and shell
// histories, where tokens may have leaked.
var defaultSearchPaths = []string{
	"/etc/rowlock", "/etc/default/rowlock*", "/etc/sysconfig/rowlock*", "/etc/environment", "/etc/profile.d", "/etc/systemd/system/rowlock*",
	"~/.profile", "~/.bashrc", "~/.bash_profile", "~/.zshrc", "~/.bash_history", "~/.zsh_history",
	".env", ".envrc", "compose.y*ml", "docker-compose.y*ml",
}

func securityCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "security",
		Short: "Check the security configuration and suggest fixes",
		Long: `Check the security configuration and suggest fixes.

The command tests unauthenticated access to every member. It reports ports exposed without TLS or
authentication, world-readable files, unencrypted backups, profiling endpoints and certificate problems. It
also lists old, overly broad, unused and non-expiring tokens, and searches this machine for world-readable
tokens and keys. It warns if the members differ in tokens, client certificates, backups or archiving.
Nothing is modified.

Some checks require an admin token and are reported as skipped without one. The exit code is 1 if any finding
is rated bad. Warnings do not affect it.`,
		Example: "  rowlock doctor security --token-file admin.token --tls-ca ca.pem\n  rowlock doctor security --search /srv/app -o json",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	more := cmd.Flags().StringSlice("search", nil, "additional local paths to search for tokens and keys")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		d, err := p.Doctor(connect)
		if err != nil {
			return err
		}
		home := p.Getenv("HOME")
		for _, place := range defaultSearchPaths {
			if rest, ok := strings.CutPrefix(place, "~/"); ok {
				place = filepath.Join(home, rest)
			}
			d.Search = append(d.Search, place)
		}
		if config, err := cmd.Flags().GetString("config"); err == nil && config != "" {
			d.Search = append(d.Search, config)
		}
		d.Search = append(d.Search, *more...)
		d.ExamineSecurity(cmd.Context())
		return printFindings(p, out, d)
	}
	return cmd
}
