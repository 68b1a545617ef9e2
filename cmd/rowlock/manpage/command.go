package manpage

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// Command returns the 'rowlock man' command. date is the date of the program's source, and may be
// empty.
func Command(p *cli.Program, date string) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "man --dir DIR",
		Short: "Generate manual pages",
		Long: `Generate manual pages for all commands.

DIR is created if necessary, and existing pages are replaced. Pages are named after their commands, as in 'man
rowlock-task-get'. The Debian package includes them.`,
		Example: "  sudo rowlock man --dir /usr/local/share/man/man1",
		Args:    cli.Args(0, 0),
	}
	dir := cmd.Flags().String("dir", "", "output directory")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *dir == "" {
			return cli.Usagef("--dir is required: the directory for the pages, such as /usr/local/share/man/man1")
		}
		if err := os.MkdirAll(*dir, 0o755); err != nil {
			return err
		}
		n, err := writeAll(*dir, cmd.Root(), p.Version, date)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(p.Stdout, "Wrote %d pages to %s\n", n, *dir)
		return err
	}
	return cmd
}

// writeAll writes the pages of a command and all its subcommands, and returns the number of pages.
func writeAll(dir string, cmd *cobra.Command, version, date string) (int, error) {
	if err := cli.ReplaceFile(filepath.Join(dir, name(cmd)+".1"), page(cmd, version, date), 0o644); err != nil {
		return 0, err
	}
	n := 1
	for _, sub := range subcommands(cmd) {
		more, err := writeAll(dir, sub, version, date)
		if err != nil {
			return 0, err
		}
		n += more
	}
	return n, nil
}
