package schedule

import (
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/cmd/rowlock/schedule/cronfile"
	"github.com/rowlock/rowlock/cmd/rowlock/taskfile"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/render"
)

func importCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import FILE...",
		Short: "Convert crontabs and Kubernetes CronJobs for 'schedule apply'",
		Long: `Convert crontab files and Kubernetes CronJob manifests to a file for 'rowlock schedule apply'.

The schedules are written to stdout, and notes on what could not be converted to stderr. The command does not
contact a server. Use - for stdin.

A crontab entry becomes a task whose payload has a shell command. This worker runs such tasks:

  rowlock worker --queue cron --exec 'sh -c "$(jq -r .command)"'

A CronJob becomes a task whose payload has the container's image, command, arguments and environment.`,
		Example: `  crontab -l | rowlock schedule import - --zone Europe/Berlin > schedules.json
  kubectl get cronjobs -o yaml | rowlock schedule import - --queue jobs > schedules.json`,
		Args: cli.Args(1, -1),
	}
	var c cronfile.Converter
	cmd.Flags().StringVar(&c.Queue, "queue", "cron", "queue of the tasks")
	cmd.Flags().StringVar(&c.Zone, "zone", "", "time zone of entries that name none, such as Europe/Berlin (default UTC)")
	cmd.Flags().StringVar(&c.Prefix, "prefix", "", "prefix for the schedule names")
	system := cmd.Flags().Bool("system", false, "crontab entries name a user, as in /etc/crontab (default: detected)")
	cmd.RunE = func(cmd *cobra.Command, paths []string) error {
		if !taskfile.QueueName(c.Queue) || !taskfile.QueueName(c.Prefix+"x") {
			return cli.Usagef("--queue and --prefix take letters, digits, '.', '_' and '-', beginning with a letter or digit")
		}
		c.Zone = input.Zone(c.Zone)
		for _, path := range paths {
			text, err := readText(p, path)
			if err == nil {
				if c.System = *system; !cmd.Flags().Changed("system") {
					c.System = path == "/etc/crontab" || filepath.Base(filepath.Dir(path)) == "cron.d" || cronfile.NamesUsers(text)
				}
				err = c.Add(path, text)
			}
			if err != nil {
				return cli.Usagef("%s: %s", path, err)
			}
		}
		schedules, notes := c.Result()
		for _, note := range notes {
			fmt.Fprintf(p.Stderr, "Note: %s.\n", note)
		}
		if len(schedules) == 0 {
			return cli.Usagef("found no crontab entry or CronJob to convert")
		}
		return render.Write(p.Stdout, render.JSON, schedules)
	}
	return cmd
}
