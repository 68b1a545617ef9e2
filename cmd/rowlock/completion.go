package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// completionTimeout limits how long shell completion waits for the servers. It is short because the
// user is waiting.
const completionTimeout = time.Second

// nameLister fetches completion candidates from the servers.
type nameLister func(ctx context.Context, c *cli.Connection) ([]string, error)

// registerCompletions sets up shell completion of arguments and flag values, from names that the
// servers list and from fixed sets.
func registerCompletions(p *cli.Program, root *cobra.Command) {
	words := map[string]nameLister{"QUEUE": queueNames, "SESSION|WORKER": workerNames}
	flags := map[string]nameLister{"queue": queueNames, "queues": queueNames, "dead-letter-queue": queueNames, "worker": workerNames}
	fixed := map[string][]string{
		"state": cli.StateNames(), "output": {"table", "json", "yaml"}, "log-level": {"debug", "info", "warn", "error"}, "log-format": {"auto", "text", "json"},
		"unique-mode": {"reject", "return", "replace", "debounce"},
		"fairness":    {"turns", "time"},
	}
	var register func(*cobra.Command)
	register = func(cmd *cobra.Command) {
		if usage := strings.Fields(cmd.Use)[1:]; cmd.Runnable() && !cmd.HasSubCommands() && cmd.ValidArgsFunction == nil {
			cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
				if cmd.Parent().Name() == "schedule" && slices.Equal(usage, []string{"NAME…"}) {
					return completeFromServer(p, cmd, scheduleNames, typed)
				}
				if len(args) >= len(usage) {
					return nil, cobra.ShellCompDirectiveNoFileComp
				}
				word := usage[len(args)]
				names := words[word]
				if word == "NAME" && cmd.Parent().Name() == "schedule" {
					names = scheduleNames
				}
				if names == nil {
					return nil, cobra.ShellCompDirectiveDefault
				}
				return completeFromServer(p, cmd, names, typed)
			}
		}
		for name, names := range flags {
			if cmd.LocalFlags().Lookup(name) != nil {
				must(cmd.RegisterFlagCompletionFunc(name, func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
					return completeFromServer(p, cmd, names, typed)
				}))
			}
		}
		for name, values := range fixed {
			if cmd.LocalFlags().Lookup(name) != nil {
				must(cmd.RegisterFlagCompletionFunc(name, func(_ *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
					return matchPrefix(values, typed), cobra.ShellCompDirectiveNoFileComp
				}))
			}
		}
		for _, sub := range cmd.Commands() {
			register(sub)
		}
	}
	register(root)
	if move, _, err := root.Find([]string{"task", "move"}); err == nil {
		must(move.RegisterFlagCompletionFunc("to", func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			return completeFromServer(p, cmd, queueNames, typed)
		}))
	}
}

// must panics if err is not nil. It is for errors that only a programming mistake can cause.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

// completeFromServer returns the names from the servers that start with typed. If the request
// fails, it returns no candidates.
func completeFromServer(p *cli.Program, cmd *cobra.Command, names nameLister, typed string) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	var known []string
	err := p.Ask(ctx, cmd, func(ctx context.Context, c *cli.Connection) (err error) {
		known, err = names(ctx, c)
		return err
	})
	if err != nil {
		cobra.CompDebugln(err.Error(), false)
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return matchPrefix(known, typed), cobra.ShellCompDirectiveNoFileComp
}

// matchPrefix returns the names that start with typed. If typed is a comma-separated list, it
// completes the last item.
func matchPrefix(names []string, typed string) []string {
	before := ""
	last := typed
	if i := strings.LastIndexByte(typed, ','); i >= 0 {
		before = typed[:i+1]
		last = typed[i+1:]
	}
	var out []string
	for _, name := range names {
		if strings.HasPrefix(name, last) {
			out = append(out, before+name)
		}
	}
	return out
}

func queueNames(ctx context.Context, c *cli.Connection) (names []string, err error) {
	resp, err := c.QueueAPI.ListQueues(ctx, &rowlockv1.ListQueuesRequest{Limit: cli.PageSize, Stale: true})
	for _, q := range resp.GetQueues() {
		names = append(names, q.GetName())
	}
	return names, err
}

func scheduleNames(ctx context.Context, c *cli.Connection) (names []string, err error) {
	resp, err := c.ScheduleAPI.ListSchedules(ctx, &rowlockv1.ListSchedulesRequest{Limit: cli.PageSize, Stale: true})
	for _, s := range resp.GetSchedules() {
		names = append(names, s.GetName())
	}
	return names, err
}

func workerNames(ctx context.Context, c *cli.Connection) (names []string, err error) {
	resp, err := c.WorkerAPI.ListWorkers(ctx, &rowlockv1.ListWorkersRequest{})
	for _, w := range resp.GetWorkers() {
		names = append(names, w.GetInfo().GetWorkerId())
	}
	slices.Sort(names)
	return slices.Compact(names), err
}
