package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/alert"
	"github.com/rowlock/rowlock/cmd/rowlock/audit"
	"github.com/rowlock/rowlock/cmd/rowlock/backup"
	"github.com/rowlock/rowlock/cmd/rowlock/batch"
	"github.com/rowlock/rowlock/cmd/rowlock/certs"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/cmd/rowlock/cluster"
	"github.com/rowlock/rowlock/cmd/rowlock/importer"
	"github.com/rowlock/rowlock/cmd/rowlock/keys"
	"github.com/rowlock/rowlock/cmd/rowlock/kubernetes"
	"github.com/rowlock/rowlock/cmd/rowlock/maintenance"
	"github.com/rowlock/rowlock/cmd/rowlock/manpage"
	"github.com/rowlock/rowlock/cmd/rowlock/operation"
	"github.com/rowlock/rowlock/cmd/rowlock/outbox"
	"github.com/rowlock/rowlock/cmd/rowlock/queue"
	"github.com/rowlock/rowlock/cmd/rowlock/schedule"
	"github.com/rowlock/rowlock/cmd/rowlock/serve"
	"github.com/rowlock/rowlock/cmd/rowlock/step"
	"github.com/rowlock/rowlock/cmd/rowlock/task"
	"github.com/rowlock/rowlock/cmd/rowlock/tokens"
	"github.com/rowlock/rowlock/cmd/rowlock/top"
	"github.com/rowlock/rowlock/cmd/rowlock/workers"
	"github.com/rowlock/rowlock/cmd/rowlock/workflow"
	"github.com/rowlock/rowlock/input"
)

// rootCommand assembles all commands.
func rootCommand(p *cli.Program) *cobra.Command {
	root := &cobra.Command{
		Use:   "rowlock",
		Short: "A distributed task scheduler in one binary",
		Long: `Rowlock stores tasks, replicates them with Raft, and leases them to workers.

Flags take precedence over environment variables (ROWLOCK_API_ADDR for --api-addr), which take precedence over
the YAML file named by --config (api-addr: …).

Exit codes: 0 success, 1 failure, 2 usage error, 3 not found, 4 refused, 5 server unavailable or timed out.`,
		Example: `  rowlock dev                                       # start a development server
  rowlock worker --queues mail --exec ./send.sh     # run a program for each task
  rowlock enqueue mail --payload '{"to":"ada"}'     # enqueue a task`,
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.PersistentFlags().String("config", "", "YAML configuration file (env ROWLOCK_CONFIG)")
	root.Version = version().line()
	root.SetVersionTemplate("{{.Version}}\n")
	root.CompletionOptions.HiddenDefaultCmd = false
	root.SetFlagErrorFunc(flagError)
	root.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		for i := range args { // the command gets the same slice
			args[i] = input.Trim(args[i])
		}
		if err := refuseEmpty(cmd.Flags()); err != nil {
			return err
		}
		return p.ResolveSettings(cmd)
	}
	for _, group := range []struct {
		id, title string
		commands  []*cobra.Command
	}{
		{"run", "Run:", []*cobra.Command{serve.DevCommand(p), serve.ServerCommand(p), serve.WorkerCommand(p), step.Command(p)}},
		{"tasks", "Tasks and queues:", []*cobra.Command{
			task.EnqueueCommand(p), workflow.Command(p), batch.Command(p), task.Command(p), queue.Command(p), schedule.Command(p),
			task.DLQCommand(p), operation.Command(p), task.StuckCommand(p), importer.Command(p), outbox.Command(p),
		}},
		{"operate", "Operate:", []*cobra.Command{
			top.Command(p), workers.Command(p), cluster.Command(p), maintenance.VacuumCommand(p), maintenance.CheckCommand(p), backup.Command(p), certs.Command(p), keys.Command(p), tokens.Command(p), audit.Command(p),
			doctorCommand(p), alert.Command(p), kubernetes.Command(p),
			benchCommand(p), manpage.Command(p, version().CommitTime), versionCommand(p),
		}},
	} {
		root.AddGroup(&cobra.Group{ID: group.id, Title: group.title})
		for _, cmd := range group.commands {
			cmd.GroupID = group.id
			root.AddCommand(cmd)
		}
	}
	// They exist before the others are looked through, so that a missing or unknown name is answered in the same way.
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	mendOwn(root)
	branch(root)
	for _, cmd := range root.Commands() {
		if cmd.HasSubCommands() && !cmd.Runnable() { // 'rowlock doctor' does something itself
			branch(cmd)
		}
	}
	p.WrapHelp(root)
	cli.ReadAsTyped(root)
	completion(p, root)
	return root
}

// mendOwn gives cobra's own commands examples, and makes 'rowlock help' refuse what isn't a command.
func mendOwn(root *cobra.Command) {
	for _, own := range root.Commands() {
		switch own.Name() {
		case "help":
			own.Example = "  rowlock help task get"
			own.Run = nil
			own.RunE = func(_ *cobra.Command, args []string) error {
				cmd, rest, err := root.Find(args)
				if err != nil || len(rest) > 0 {
					return unknownCommand(cmd, args[len(args)-max(1, len(rest))])
				}
				return cmd.Help()
			}
		case "completion":
			own.Example = "  rowlock completion bash >/etc/bash_completion.d/rowlock"
			for _, shell := range own.Commands() {
				shell.Example = "  " + shell.CommandPath()
			}
		}
	}
}

// branch makes a command that only holds others answer a missing or unknown one with one clear line.
func branch(cmd *cobra.Command) {
	cmd.Args = cobra.ArbitraryArgs
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return unknownCommand(cmd, args[0])
		}
		if !cmd.HasParent() {
			return cmd.Help()
		}
		var names []string
		for _, sub := range cmd.Commands() {
			if sub.IsAvailableCommand() {
				names = append(names, sub.Name())
			}
		}
		return cli.Usagef("%q needs one of %s; see '%s --help'", cmd.CommandPath(), strings.Join(names, ", "), cmd.CommandPath())
	}
}

// deeper are the commands of that name one level further down, of which the first three will do: 'rowlock list' may mean 'rowlock task
// list'.
func deeper(cmd *cobra.Command, name string) (paths []string) {
	for _, sub := range cmd.Commands() {
		for _, leaf := range sub.Commands() {
			if leaf.Name() == name && sub.IsAvailableCommand() {
				paths = append(paths, fmt.Sprintf("%q", leaf.CommandPath()))
			}
		}
	}
	slices.SortStableFunc(paths, func(a, b string) int { // most are looking for tasks
		return strings.Index(b, " task ") - strings.Index(a, " task ")
	})
	return paths[:min(len(paths), 3)]
}

// synonyms are what other programs call these commands; the first that there is will be meant.
var synonyms = map[string][]string{
	"ls": {"list"}, "show": {"get"}, "describe": {"get"}, "info": {"get"}, "status": {"get"},
	"rm": {"delete", "remove", "purge"}, "remove": {"delete", "purge"}, "del": {"delete", "purge"},
	"create": {"put", "submit", "set"}, "add": {"put", "create", "submit", "set"}, "new": {"put", "create", "submit"}, "update": {"put", "set"},
	"stop": {"pause", "cancel", "drain"}, "start": {"resume"}, "run": {"trigger"},
}

func unknownCommand(cmd *cobra.Command, name string) error {
	var names []string
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	what := fmt.Sprintf("unknown command %q", strings.TrimPrefix(cmd.CommandPath()+" "+name, "rowlock "))
	for _, meant := range synonyms[name] {
		if slices.Contains(names, meant) {
			return cli.Usagef("%s: did you mean %q?", what, meant)
		}
	}
	if below := deeper(cmd, name); len(below) > 0 {
		return cli.Usagef("%s: did you mean %s?", what, strings.Join(below, " or "))
	}
	if near := input.Nearest(name, names); near != "" {
		return cli.Usagef("%s: did you mean %q?", what, near)
	}
	return cli.Usagef("%s; '%s --help' lists the commands", what, cmd.CommandPath())
}

// mayBeEmpty are flags of a call that say something by an empty value: no queue for dead letters, the beginning of a list for a loop
// that pages through it, and no trace where nobody traces. Any other empty value comes from a variable that a script forgot to set, and would quietly mean all, now, the
// latest or none: 'stuck reset --queue "$Q"' would reset the tasks of all queues, 'task reschedule --at "$T"' run the task at once.
var mayBeEmpty = []string{"after", "cursor", "dead-letter-queue", "trace-context", "why"}

// neverEmpty are settings of which that is true too: 'backup verify --verify-key "$KEY"' would take what nobody has signed, and 'enqueue
// --payload-keys "$KEYS"' send plain text. Any other is
// emptied to go without what the environment or the config file has.
var neverEmpty = []string{"from", "identity", "payload-keys", "recipient", "recipients-file", "sign-key", "verify-key"}

// refuseEmpty refuses an empty value on the command line. In the environment it is as good as none.
func refuseEmpty(flags *pflag.FlagSet) (err error) {
	flags.VisitAll(func(flag *pflag.Flag) {
		empty := flag.Value.String() == "" || flag.Value.String() == "[]"
		if err != nil || !flag.Changed || !empty || flag.Value.Type() == "bytes" { // whose zero is written so
			return
		}
		refused := !slices.Contains(mayBeEmpty, flag.Name)
		if cli.IsSetting(flag) {
			refused = slices.ContainsFunc(neverEmpty, func(name string) bool { return flag.Name == name || strings.HasSuffix(flag.Name, "-"+name) })
		}
		if raw := flags.Lookup("raw"); flag.Name == "payload" && raw != nil && raw.Changed {
			refused = false
		}
		if refused {
			err = cli.Usagef("--%s is empty: give it a value, or omit it", flag.Name)
		}
	})
	return err
}

// flagError says what is wrong with a flag and how to mend it.
func flagError(cmd *cobra.Command, err error) error {
	if errors.Is(err, pflag.ErrHelp) {
		return err
	}
	// 'rowlock typo --flag' is a wrong command, not a wrong flag.
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
		return unknownCommand(cmd, args[0])
	}
	var unknown *pflag.NotExistError
	var missing *pflag.ValueRequiredError
	var invalid *pflag.InvalidValueError
	switch {
	case errors.As(err, &unknown):
		return unknownFlag(cmd, unknown)
	case errors.As(err, &missing):
		return cli.Usagef("flag --%s needs a value", missing.GetFlag().Name)
	case errors.As(err, &invalid):
		return cli.WrongValue("--"+invalid.GetFlag().Name, invalid.GetValue(), invalid.Unwrap())
	}
	return cli.Usagef("%s", err)
}

// flagSynonyms are what other programs call these flags, each followed by what is to be typed: the first word that is a flag of the
// command is meant.
var flagSynonyms = map[string][]string{
	"payload-file": {"payload @FILE"}, "data": {"payload"}, "data-file": {"payload @FILE"}, "body": {"payload"}, "args": {"payload"}, "json": {"payload", "output json"},
	"retries": {"max-attempts"}, "max-retries": {"max-attempts"}, "retry": {"max-attempts"}, "timezone": {"zone"}, "tz": {"zone"},
	"concurrency": {"max-running"}, "port": {"api-addr HOST:PORT, --http-addr HOST:PORT or --raft-addr HOST:PORT", "addr HOST:PORT"}, "host": {"addr HOST:PORT"}, "server": {"addr HOST:PORT"},
	"interval": {"every"}, "schedule": {"cron"}, "file": {"from-file", "from"}, "command": {"exec"}, "cmd": {"exec"}, "url": {"http"},
}

// meantFlag is what other programs, or the API, call the name of a flag of this command; empty: nothing.
func meantFlag(cmd *cobra.Command, name string) string {
	for _, typed := range flagSynonyms[name] {
		if flag := cmd.Flags().Lookup(strings.Fields(typed)[0]); flag != nil && !flag.Hidden {
			return "--" + typed
		}
	}
	meant := flagOf(cmd, strings.ReplaceAll(name, "-", "_"))
	if flag := cmd.Flags().Lookup(strings.TrimPrefix(meant, "--")); flag != nil && flag.Hidden {
		return ""
	}
	if meant != "" && !strings.HasPrefix(meant, "--") {
		return fmt.Sprintf("'%s', without a flag", strings.TrimSuffix(cmd.UseLine(), " [flags]"))
	}
	return meant
}

func unknownFlag(cmd *cobra.Command, err *pflag.NotExistError) error {
	if err.GetSpecifiedShortnames() != "" {
		return cli.Usagef("unknown flag -%s; '%s --help' lists the flags", err.GetSpecifiedName(), cmd.CommandPath())
	}
	if meant := meantFlag(cmd, err.GetSpecifiedName()); meant != "" {
		return cli.Usagef("unknown flag --%s: did you mean %s?", err.GetSpecifiedName(), meant)
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	if near := input.Nearest(err.GetSpecifiedName(), names); near != "" {
		return cli.Usagef("unknown flag --%s: did you mean --%s?", err.GetSpecifiedName(), near)
	}
	return cli.Usagef("unknown flag --%s; '%s --help' lists the flags", err.GetSpecifiedName(), cmd.CommandPath())
}
