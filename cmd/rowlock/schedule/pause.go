package schedule

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/fanout"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func pauseCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "pause NAME…",
		Short:   "Pause schedules; ticks during the pause are ignored",
		Example: "  rowlock schedule pause nightly --reason 'the warehouse is being migrated'",
		Args:    cli.Args(1, -1),
	}
	return scheduleChange(p, cmd, func(ctx context.Context, c *cli.Connection, name string) error {
		resp, err := c.ScheduleAPI.PauseSchedule(ctx, &rowlockv1.PauseScheduleRequest{Name: name, RequestId: cli.NewRequestID()})
		if warning := resp.GetWarning(); warning != "" {
			fmt.Fprintf(p.Stderr, "Warning: schedule %s: %s.\n", name, warning)
		}
		return err
	})
}

func resumeCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "resume NAME…",
		Short:   "Resume schedules from their next ticks",
		Example: "  rowlock schedule resume nightly",
		Args:    cli.Args(1, -1),
	}
	return scheduleChange(p, cmd, func(ctx context.Context, c *cli.Connection, name string) error {
		_, err := c.ScheduleAPI.ResumeSchedule(ctx, &rowlockv1.ResumeScheduleRequest{Name: name, RequestId: cli.NewRequestID()})
		return err
	})
}

// changeFunc changes one schedule.
type changeFunc func(ctx context.Context, c *cli.Connection, name string) error

// scheduleChange completes a command that changes the schedules in its arguments. It prints one in
// detail, and several as a list.
func scheduleChange(p *cli.Program, cmd *cobra.Command, change changeFunc) *cobra.Command {
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	return connect.Command(cmd, func(ctx context.Context, c *cli.Connection, names []string) error {
		if err := changeAll(ctx, c, names, change); err != nil {
			return err
		}
		schedules, err := getAll(ctx, c, names)
		if err != nil {
			return err
		}
		if len(schedules) == 1 {
			return printSchedule(p, out, schedules[0])
		}
		list := render.NewSchedules(schedules)
		return out.Print(list, func(table *render.Table) { render.Schedules(p.Now())(table, list) })
	})
}

// changeAll changes schedules in order. It first looks them all up, so that a mistyped name changes
// nothing.
func changeAll(ctx context.Context, c *cli.Connection, names []string, change changeFunc) error {
	if len(names) == 1 {
		return change(ctx, c, names[0])
	}
	if _, err := getAll(ctx, c, names); err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	for i, name := range names {
		if err := change(ctx, c, name); err != nil {
			return fmt.Errorf("schedule %s: %w; stopped after changing %s", name, err, render.Count(i, "schedule"))
		}
	}
	return nil
}

func getAll(ctx context.Context, c *cli.Connection, names []string) ([]*rowlockv1.Schedule, error) {
	schedules := make([]*rowlockv1.Schedule, len(names))
	err := fanout.Each(ctx, len(names), func(ctx context.Context, i int) error {
		resp, err := c.ScheduleAPI.GetSchedule(ctx, &rowlockv1.GetScheduleRequest{Name: names[i]})
		schedules[i] = resp.GetSchedule()
		return err
	})
	return schedules, err
}
