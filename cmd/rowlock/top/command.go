package top

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Command returns the 'rowlock top' command.
func Command(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Monitor throughput, backlog and failures in a terminal",
		Long: `Monitor throughput, backlog and failures in a terminal.

The display matches the dashboard overview. Use the arrow keys to scroll, s to change the sort column, / to
find a queue, and q to quit. For scripts, use --once, optionally with -o json. NO_COLOR disables colors. A
token for some queues shows only those queues.`,
		Example: "  rowlock top\n  rowlock top --once -o json | jq .pending",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	once := cmd.Flags().Bool("once", false, "print once and exit")
	every := cmd.Flags().Duration("interval", 2*time.Second, "refresh interval, at least 1s")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		in, _ := p.Stdin.(*os.File)
		screen, _ := render.Unguarded(p.Stdout).(*os.File)
		switch {
		case *every < time.Second:
			return cli.Usagef("--interval %s: want at least 1s", *every)
		case !*once && !out.People():
			return cli.Usagef("-o requires --once")
		case !*once && (!cli.IsTerminal(p.Stdin) || !cli.IsTerminal(p.Stdout)):
			return cli.Usagef("stdout is not a terminal: use --once to print the overview")
		}
		l := terminal{colours: cli.IsTerminal(p.Stdout) && p.Getenv("NO_COLOR") == "" && p.Getenv("TERM") != "dumb", blocks: localeIsUTF8(p)}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			activity := rowlockv1.NewActivityServiceClient(c.Conn())
			load := func(ctx context.Context) (*overview, error) { return fetchOverview(ctx, p, c, activity) }
			if !*once {
				return show(ctx, in, screen, l, *every, load)
			}
			o, err := load(ctx)
			if err != nil {
				return err
			}
			if !out.People() {
				return out.Print(o, nil)
			}
			l.width = render.Width(p.Stdout)
			_, err = fmt.Fprintln(&render.Terminal{W: render.Unguarded(p.Stdout), Colours: true}, frame(o, l))
			return err
		})
	}
	return cmd
}

// localeIsUTF8 reports whether the first locale variable that is set specifies UTF-8.
func localeIsUTF8(p *cli.Program) bool {
	for _, name := range []string{"LC_ALL", "LC_CTYPE", "LANG"} {
		if value := strings.ToLower(p.Getenv(name)); value != "" {
			return strings.Contains(value, "utf-8") || strings.Contains(value, "utf8")
		}
	}
	return false
}

// fetchOverview fetches the activity, status and queues, and computes the overview.
func fetchOverview(ctx context.Context, p *cli.Program, c *cli.Connection, activity rowlockv1.ActivityServiceClient) (*overview, error) {
	recent, err := activity.GetActivity(ctx, &rowlockv1.GetActivityRequest{})
	if err != nil {
		return nil, err
	}
	status, err := c.ClusterAPI.GetStatus(ctx, &rowlockv1.GetStatusRequest{})
	if err != nil {
		return nil, err
	}
	var queues []*rowlockv1.Queue
	for cursor := ""; ; {
		page, err := c.QueueAPI.ListQueues(ctx, &rowlockv1.ListQueuesRequest{Limit: cli.PageSize, Cursor: cursor})
		if err != nil {
			return nil, err
		}
		queues = append(queues, page.GetQueues()...)
		cursor = page.GetNextCursor()
		if cursor == "" {
			return newOverview(p.Now(), status, recent, queues), nil
		}
	}
}
