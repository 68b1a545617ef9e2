package task

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
)

func watchCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "watch [ID…]",
		Short: "Stream task events",
		Long: `Stream task events.

The command prints one event per line until you press Ctrl-C or it reaches --count. It reconnects if a member
stops. With -o json, each event includes a position that you can pass to --after. '--after oldest' starts at
the oldest event that the member has retained.`,
		Example: "  rowlock task watch --queue mail\n  rowlock task watch --state dead_letter -o json\n  rowlock task watch 000000000001A --after oldest",
		Args:    cli.Args(0, -1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	var query client.WatchQuery
	var names []string
	var count int
	flags := cmd.Flags()
	flags.StringVar(&query.Queue, "queue", "", "filter by queue")
	flags.StringVar(&query.Kind, "kind", "", "filter by task kind")
	flags.StringSliceVar(&names, "state", nil, "show only transitions to these comma-separated states")
	flags.BoolVar(&query.Progress, "progress", false, "include progress events")
	flags.StringVar(&query.After, "after", "", "position to resume after, or 'oldest' (default: now)")
	flags.IntVar(&count, "count", 0, "stop after this many events (default: never)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if count < 0 {
			return cli.Usagef("--count %d: want 1 or more", count)
		}
		states, err := cli.ParseStates(names)
		if err != nil {
			return err
		}
		for _, s := range states {
			query.States = append(query.States, client.State(s.String()))
		}
		if len(args) > 0 {
			if query.IDs, err = p.TaskIDs(args); err != nil {
				return err
			}
			if len(query.IDs) == 0 { // A query without IDs would match all tasks.
				return nil
			}
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error { return watchTasks(ctx, p, c, out, query, count) })
	}
	return cmd
}

// watchTasks prints events until ctx is cancelled or, if count is positive, until it has printed
// count events.
func watchTasks(ctx context.Context, p *cli.Program, c *cli.Connection, out *cli.Output, query client.WatchQuery, count int) error {
	n := 0
	for event, err := range c.Watch(ctx, query) {
		if ctx.Err() != nil {
			return nil // Ctrl-C is the normal way to stop.
		}
		if err != nil {
			return err
		}
		if err := printEvent(p, out, event); err != nil {
			return err
		}
		n++
		if n == count {
			return nil
		}
	}
	return nil
}

func printEvent(p *cli.Program, out *cli.Output, e *client.Event) error {
	if !out.People() {
		return out.Line(e)
	}
	_, err := fmt.Fprintf(p.Stdout, "%s  %s  %s  %s\n", e.At.UTC().Format("15:04:05.000Z"), e.TaskID, e.Queue, eventText(e))
	return err
}

// eventText returns a short description of an event.
func eventText(e *client.Event) string {
	var words []string
	add := func(ok bool, format string, args ...any) {
		if ok {
			words = append(words, fmt.Sprintf(format, args...))
		}
	}
	switch {
	case e.Type == client.Moved:
		add(true, "moved here from %s, %s", e.FromQueue, e.To)
	case e.Type == client.Progressed:
		add(true, "%d%%", e.Percent)
	case e.From == "":
		add(true, "new, %s", e.To)
	case e.To == "":
		add(true, "deleted, was %s", e.From)
	default:
		add(true, "%s -> %s", e.From, e.To)
	}
	add(e.Reason != "", "(%s)", e.Reason)
	add(e.Attempt > 0, "attempt %d", e.Attempt)
	add(e.RetryCount > 0, "%s", render.Count(e.RetryCount, "failed attempt"))
	add(e.Kind != "", "kind %s", e.Kind)
	return render.Plain(strings.Join(words, "  "))
}
