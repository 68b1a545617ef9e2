package backup

import (
	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// Command returns the 'rowlock backup' command.
func Command(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "backup",
		Short:   "Create, inspect and restore backups",
		Example: "  rowlock backup save --to /var/backups/rowlock\n  rowlock backup verify --from /var/backups/rowlock",
	}
	cmd.AddCommand(saveCommand(p), listCommand(p), inspectCommand(p), verifyCommand(p))
	cmd.AddCommand(extractCommand(p), importCommand(p), restoreCommand(p))
	cmd.AddCommand(logCommand(p), coverageCommand(p))
	cmd.AddCommand(pruneCommand(p), keygenCommand(p), drillCommand(p), diffCommand(p))
	return cmd
}
