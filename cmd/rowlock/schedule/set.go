package schedule

import (
	"context"
	"maps"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// The API can only store a whole schedule. 'rowlock schedule set' therefore reads the schedule,
// applies the flags that were given, and stores the result on the condition that the schedule has not
// changed. If it has, the command starts again. A schedule's template is the task, workflow or batch
// that each of its ticks enqueues.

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
	var given scheduleFlags
	given.add(cmd.Flags())

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !given.anyChanged(cmd.Flags()) && len(args) == 1 {
			return cli.Usagef("nothing to change; 'rowlock help schedule set' lists the flags")
		}
		taskChanges, err := given.task.Changes(p, cmd.Flags())
		if err != nil {
			return err
		}

		// A file is read once, because it may be stdin.
		var group *rowlockv1.Schedule
		if cmd.Flags().Changed("workflow") || cmd.Flags().Changed("batch") {
			group = &rowlockv1.Schedule{}
			if err := cli.AtMostOne(cmd.Flags(), "workflow", "batch"); err != nil {
				return err
			}
			if err := given.readTemplate(p, cmd.Flags(), group, args[1:]); err != nil {
				return err
			}
		}
		edit := func(schedule *rowlockv1.Schedule) error {
			if err := given.applySettings(cmd.Flags(), schedule); err != nil {
				return err
			}
			if group == nil {
				return given.updateTask(cmd.Flags(), schedule, taskChanges, args[1:])
			}
			schedule.Task = nil
			schedule.Workflow = group.GetWorkflow()
			schedule.Batch = group.GetBatch()
			return nil
		}

		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			return client.RetryChanged(ctx, func() error {
				resp, err := c.ScheduleAPI.GetSchedule(ctx, &rowlockv1.GetScheduleRequest{Name: args[0]})
				if err != nil {
					return err
				}
				if err := edit(resp.GetSchedule()); err != nil {
					return err
				}
				stored, err := send(ctx, p, c, given.putRequest(resp.GetSchedule()))
				if err != nil {
					return err
				}
				return printSchedule(p, out, stored)
			})
		})
	}
	return cmd
}

// anyChanged reports whether any schedule flag other than --dry-run was set.
func (s *scheduleFlags) anyChanged(flags *pflag.FlagSet) (given bool) {
	// Flags such as --addr and --output are in flags too, but do not change the schedule. Registering
	// the schedule flags in an empty set yields the names of those that do.
	own := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(scheduleFlags).add(own)
	own.VisitAll(func(flag *pflag.Flag) {
		if flag.Name != "dry-run" && flags.Changed(flag.Name) {
			given = true
		}
	})
	return given
}

// updateTask merges taskChanges, which holds the values of the task flags, into the schedule's task.
// queueArgs holds the command's QUEUE argument, and is empty if that was omitted.
func (s *scheduleFlags) updateTask(
	flags *pflag.FlagSet, schedule *rowlockv1.Schedule, taskChanges *rowlockv1.NewTask, queueArgs []string,
) error {
	if template := schedule.GetTask(); template != nil {
		mergeTask(flags, template, taskChanges)
		if len(queueArgs) > 0 {
			template.Queue = queueArgs[0]
		}
		return nil
	}

	// The template is a workflow or a batch, so there is no single task to which a task flag or a
	// queue could apply.
	if flag := s.changedTaskFlag(""); flag != "" {
		return cli.Usagef(
			"--%s applies only to single-task schedules: change this schedule's tasks with --workflow or --batch",
			flag)
	}
	if len(queueArgs) > 0 {
		return cli.Usagef(
			"omit the queue %s: this schedule submits a workflow or batch; change it with --workflow or --batch",
			queueArgs[0])
	}
	return nil
}

// mergeTask applies the task flags that were set to template, which is a schedule's task. changes
// holds the values of those flags.
func mergeTask(flags *pflag.FlagSet, template, changes *rowlockv1.NewTask) {
	// proto.Merge adds to maps and ignores zero values, so on its own it could neither replace the
	// labels nor apply --ttl 0. The field of each such flag is therefore cleared first. --label keeps
	// task.ImportLabel, which records the import that the schedule belongs to.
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

	// A backoff is either a list of fixed delays or exponential. Merging could mix the two forms, or
	// append to the old list, so the old backoff is dropped if either side has fixed delays.
	hadFixedDelays := len(template.GetBackoff().GetDelaysSeconds()) > 0
	if changes.GetBackoff() != nil && (flags.Changed("retry-delays") || hadFixedDelays) {
		template.Backoff = nil
	}

	proto.Merge(template, changes)

	// The flags --on-failure none, --give-up-after 0 and --cost 0 ask to remove an option, but the
	// merge has stored them as ordinary values.
	if changes.GetOnFailure().GetKind() == "none" {
		template.OnFailure = nil
	}
	if template.GetGiveUpAfterSeconds() == 0 {
		template.GiveUpAfterSeconds = nil
	}
	if template.GetCost() == 0 {
		template.Cost = nil
	}
}
