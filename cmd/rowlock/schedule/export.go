package schedule

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/internal/fanout"
	"github.com/rowlock/rowlock/internal/reconcile"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func exportCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "export [NAME]...",
		Short:   "Export schedules for 'schedule apply'",
		Example: "  rowlock schedule export > schedules.json\n  rowlock schedule export nightly",
	}
	return p.ClientFlags(cmd.Flags()).Command(cmd, func(ctx context.Context, c *cli.Connection, names []string) error {
		schedules, err := schedulesNamed(ctx, c, names)
		if err != nil {
			return err
		}

		list := make([]clusterfile.ScheduleJSON, len(schedules))
		for i, schedule := range schedules {
			if schedule.GetRedacted() {
				return cli.Exitf(cli.ExitRefused,
					"this token may not read the payloads of schedule %s: an export requires the reader role", schedule.GetName())
			}
			if list[i], err = clusterfile.DefineSchedule(schedule); err != nil {
				return err
			}
		}
		return render.Write(cli.Exact(p.Stdout), render.JSON, list)
	})
}

// schedulesNamed returns the named schedules, or all if there are no names.
func schedulesNamed(ctx context.Context, c *cli.Connection, names []string) ([]*rowlockv1.Schedule, error) {
	if len(names) == 0 {
		return reconcile.New(c.Client).Schedules(ctx, "" /* prefix */)
	}
	schedules := make([]*rowlockv1.Schedule, len(names))
	return schedules, fanout.Each(ctx, len(names), func(ctx context.Context, i int) error {
		resp, err := c.ScheduleAPI.GetSchedule(ctx, &rowlockv1.GetScheduleRequest{Name: names[i]})
		schedules[i] = resp.GetSchedule()
		return err
	})
}
