package schedule

import (
	"context"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func acknowledgeCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "acknowledge NAME",
		Aliases: []string{"ack"},
		Short:   "Stop the alerts of an unhealthy schedule until its next problem",
		Example: "  rowlock schedule acknowledge payroll --reason 'paid by hand'\n  rowlock schedule acknowledge payroll --seen 10m",
		Args:    cli.Args(1, 1),
	}
	confirm := p.YesFlag(cmd)
	seen := cmd.Flags().String("seen", "", "when you looked at the schedule, as a time or a duration ago; fail if it has had a problem since")
	return scheduleChange(p, cmd, func(ctx context.Context, c *cli.Connection, name string) error {
		resp, err := c.ScheduleAPI.GetSchedule(ctx, &rowlockv1.GetScheduleRequest{Name: name})
		if err != nil {
			return err
		}
		h := resp.GetSchedule().GetHealth()
		if !h.GetUnhealthy() {
			return cli.Exitf(cli.ExitRefused, "schedule %s is not unhealthy, so there is nothing to acknowledge", name)
		}
		request := &rowlockv1.AcknowledgeScheduleRequest{Name: name, SeenAt: h.GetLatestProblemAt(), RequestId: cli.NewRequestID()}
		if *seen != "" {
			at, err := cli.PastTime("seen", *seen, p.Now())
			if err != nil {
				return err
			}
			request.SeenAt = timestamppb.New(at)
		} else if err := confirm.Ask(true, "acknowledge schedule %s: %q", name, strings.TrimSuffix(h.GetReason(), ".")); err != nil {
			return err
		}
		_, err = c.ScheduleAPI.AcknowledgeSchedule(ctx, request)
		return err
	})
}
