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
	connect, out := p.ClientFlags(cmd.Flags()), p.OutputFlag(cmd)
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
			resp, err := c.ScheduleAPI.GetSchedule(ctx, &rowlockv1.GetScheduleRequest{Name: args[0]})
			if err != nil {
				return err
			}
			to := resp.GetSchedule()
			if err := put.change(cmd.Flags(), to); err != nil {
				return err
			}
			if err := put.updateTemplate(p, cmd.Flags(), to, part, args[1:]); err != nil {
				return err
			}
			stored, err := send(ctx, p, c, put.put(to))
			if err != nil {
				return err
			}
			if !put.dryRun && stored.GetRevision()-to.GetRevision() > 1 { // An update that changes nothing keeps the revision.
				fmt.Fprintf(p.Stderr, "This update overwrote a concurrent change to schedule %s: review the result.\n", args[0])
			}
			return printSchedule(p, out, stored)
		})
	}
	return cmd
}

// anyChanged reports whether any schedule flag other than --dry-run was set.
func (s *schedulePut) anyChanged(flags *pflag.FlagSet) (given bool) {
	own := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(schedulePut).add(own)
	own.VisitAll(func(f *pflag.Flag) { given = given || f.Name != "dry-run" && flags.Changed(f.Name) })
	return given
}

// updateTemplate changes what each tick enqueues. --workflow and --batch replace the template, and
// task flags are merged into the existing task.
func (s *schedulePut) updateTemplate(p *cli.Program, flags *pflag.FlagSet, to *rowlockv1.Schedule, part *rowlockv1.NewTask, queue []string) error {
	if flags.Changed("workflow") || flags.Changed("batch") {
		return s.readTemplate(p, flags, to, queue)
	}
	switch flag := s.changedTaskFlag(""); {
	case to.GetTask() != nil:
	case flag != "":
		return cli.Usagef("--%s applies only to single-task schedules: change this schedule's tasks with --workflow or --batch", flag)
	case len(queue) > 0:
		return cli.Usagef("omit the queue %s: this schedule submits a workflow or batch; change it with --workflow or --batch", queue[0])
	default:
		return nil
	}
	t := to.GetTask()
	for flag, reset := range map[string]func(){ // proto.Merge would add to these maps and ignore zero values.
		"label":             func() { maps.DeleteFunc(t.Labels, func(name, _ string) bool { return name != task.ImportLabel }) },
		"ttl":               func() { t.TtlSeconds = 0 },
		"timeout":           func() { t.TimeoutSeconds = 0 },
		"max-attempts":      func() { t.MaxAttempts = 0 },
		"max-worker-deaths": func() { t.MaxWorkerDeaths = 0 },
		"require":           func() { t.Require = nil },
		"on-failure":        func() { t.OnFailure = nil },
		"delay":             func() { t.DelaySeconds = 0 },
		"ordered":           func() { t.Ordered = false },
		"debounce-max":      func() { t.DebounceMaxSeconds = 0 },
		"unique-window":     func() { t.UniqueWindowSeconds = 0 },
	} {
		if flags.Changed(flag) {
			reset()
		}
	}
	if b := part.GetBackoff(); b != nil && (flags.Changed("retry-delays") || len(t.GetBackoff().GetDelaysSeconds()) > 0) {
		t.Backoff = nil // Fixed delays and exponential backoff are mutually exclusive.
	}
	proto.Merge(t, part)
	if part.GetOnFailure().GetKind() == "none" {
		t.OnFailure = nil
	}
	if t.GetGiveUpAfterSeconds() == 0 {
		t.GiveUpAfterSeconds = nil
	}
	if t.GetCost() == 0 {
		t.Cost = nil
	}
	if len(queue) > 0 {
		t.Queue = queue[0]
	}
	return nil
}
