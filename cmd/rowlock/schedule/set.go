package schedule

import (
	"context"
	"fmt"
	"maps"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func setCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set NAME [QUEUE]",
		Short: "Update individual settings of a schedule",
		Long: `Update individual settings of a schedule.

Other settings and the history are preserved. The flags are the same as for 'rowlock schedule put'. QUEUE
applies to future tasks. --label, --require and --except replace all existing values; --except none removes
the excluded dates. A value of 0 for --ttl, --timeout, --max-attempts or --max-worker-deaths removes the option,
so that the queue's setting applies. It also removes --give-up-after and --cost. --on-failure replaces the
failure handler and its queue, and --on-failure none removes them.`,
		Example: `  rowlock schedule set nightly --cron '30 3 * * *'
  rowlock schedule set poll --every 2h --max-attempts 5 --dry-run`,
		Args: cli.Args(1, 2),
	}

	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	var put schedulePut
	put.add(cmd.Flags())

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !put.anyChanged(cmd.Flags()) && len(args) == 1 {
			return cli.Usagef("nothing to change; 'rowlock help schedule set' lists the flags")
		}
		part, err := put.task.Changes(p, cmd.Flags())
		if err != nil {
			return err
		}

		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			req := &rowlockv1.GetScheduleRequest{Name: args[0]}
			resp, err := c.ScheduleAPI.GetSchedule(ctx, req)
			if err != nil {
				return err
			}

			schedule := resp.GetSchedule()
			if err := put.change(cmd.Flags(), schedule); err != nil {
				return err
			}
			if err := put.updateTemplate(p, cmd.Flags(), schedule, part, args[1:]); err != nil {
				return err
			}
			stored, err := send(ctx, p, c, put.put(schedule))
			if err != nil {
				return err
			}

			// This update adds one to the revision, or nothing if it makes no change.
			if !put.dryRun && stored.GetRevision()-schedule.GetRevision() > 1 {
				fmt.Fprintf(p.Stderr,
					"This update overwrote a concurrent change to schedule %s: review the result.\n",
					args[0])
			}
			return printSchedule(p, out, stored)
		})
	}
	return cmd
}

// anyChanged reports whether any schedule flag other than --dry-run was set.
func (s *schedulePut) anyChanged(flags *pflag.FlagSet) (given bool) {
	// flags also has the flags for the connection and the output, so a new set provides the names.
	own := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(schedulePut).add(own)
	own.VisitAll(func(flag *pflag.Flag) {
		if flag.Name != "dry-run" && flags.Changed(flag.Name) {
			given = true
		}
	})
	return given
}

// updateTemplate changes what each tick enqueues. --workflow and --batch replace the template, and
// task flags are merged into the existing task.
func (s *schedulePut) updateTemplate(
	p *cli.Program, flags *pflag.FlagSet,
	to *rowlockv1.Schedule, part *rowlockv1.NewTask, queue []string,
) error {
	if flags.Changed("workflow") || flags.Changed("batch") {
		return s.readTemplate(p, flags, to, queue)
	}

	if template := to.GetTask(); template != nil {
		mergeTask(flags, template, part)
		if len(queue) > 0 {
			template.Queue = queue[0]
		}
		return nil
	}

	// The schedule submits a workflow or a batch.
	if flag := s.changedTaskFlag(""); flag != "" {
		return cli.Usagef(
			"--%s applies only to single-task schedules: change this schedule's tasks with --workflow or --batch",
			flag)
	}
	if len(queue) > 0 {
		return cli.Usagef(
			"omit the queue %s: this schedule submits a workflow or batch; change it with --workflow or --batch",
			queue[0])
	}
	return nil
}

// mergeTask applies the task flags that were set, whose values are in part, to a schedule's task.
func mergeTask(flags *pflag.FlagSet, template, part *rowlockv1.NewTask) {
	// proto.Merge adds to maps and ignores zero values, so these fields are cleared first.
	isUserLabel := func(name, _ string) bool { return name != task.ImportLabel }
	resets := map[string]func(){
		"label":             func() { maps.DeleteFunc(template.Labels, isUserLabel) },
		"ttl":               func() { template.TtlSeconds = 0 },
		"timeout":           func() { template.TimeoutSeconds = 0 },
		"max-attempts":      func() { template.MaxAttempts = 0 },
		"max-worker-deaths": func() { template.MaxWorkerDeaths = 0 },
		"require":           func() { template.Require = nil },
		"on-failure":        func() { template.OnFailure = nil },
		"delay":             func() { template.DelaySeconds = 0 },
		"ordered":           func() { template.Ordered = false },
		"debounce-max":      func() { template.DebounceMaxSeconds = 0 },
		"unique-window":     func() { template.UniqueWindowSeconds = 0 },
	}
	for flag, reset := range resets {
		if flags.Changed(flag) {
			reset()
		}
	}

	// Fixed delays and exponential backoff are mutually exclusive.
	hadFixedDelays := len(template.GetBackoff().GetDelaysSeconds()) > 0
	if part.GetBackoff() != nil && (flags.Changed("retry-delays") || hadFixedDelays) {
		template.Backoff = nil
	}

	proto.Merge(template, part)

	// These values remove their options.
	if part.GetOnFailure().GetKind() == "none" {
		template.OnFailure = nil
	}
	if template.GetGiveUpAfterSeconds() == 0 {
		template.GiveUpAfterSeconds = nil
	}
	if template.GetCost() == 0 {
		template.Cost = nil
	}
}
