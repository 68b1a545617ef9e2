package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// commonFlags keeps --help short for the commands that have many flags. It maps a command's path to
// the flags that --help shows, separated by spaces. For a command that is not listed, --help shows
// the command's own flags, except those for logs and credentials. 'rowlock help COMMAND' shows all
// flags.
var commonFlags = map[string]string{
	"rowlock dev": "api-addr concurrency data-dir exec http http-addr log-level queues raft-addr",
	"rowlock server": "advertise-host api-addr bootstrap-expect bootstrap-token-file config " +
		"data-dir http-addr join node-id raft-addr tls-ca tls-cert tls-key",
	"rowlock worker": "concurrency crontab exec grace-period http kinds max-running queues " +
		"until-empty",
	"rowlock enqueue": "at csv-field delay from-file kind max-attempts output payload priority " +
		"request-id timeout unique-key wait",

	"rowlock queue hold": "fair-key for kind no-fair-key no-kind output reason whole-queue",

	"rowlock step spawn": "delay kind max-attempts payload priority timeout",

	"rowlock task list":   "all kind limit output queue search since state where",
	"rowlock task send":   "kind message-id output payload queue start unique-key",
	"rowlock task cancel": "all dry-run grace kind output queue state where yes",
	"rowlock task delete": "all dry-run kind output queue state where yes",
	"rowlock task retry": "all dry-run from-step keep-dependencies kind only-step output payload " +
		"queue state unfinished-only where yes",

	"rowlock dlq purge": "all dry-run group kind output queue where yes",
	"rowlock dlq retry": "all canary dry-run group keep-dependencies kind output queue rate " +
		"where yes",

	"rowlock schedule put": "catch-up cron dry-run every kind max-attempts output overlap " +
		"payload timeout zone",
	"rowlock schedule set": "catch-up cron dry-run every kind max-attempts output overlap " +
		"payload timeout zone",

	"rowlock backup extract": "from id identity kind output queue state to to-time verify-key " +
		"where",
	"rowlock backup import": "dry-run from id identity on-conflict output queue state verify-key " +
		"where yes",
	"rowlock backup prune": "all archive-keep cluster-id dry-run from identity keep-daily " +
		"keep-last keep-weekly output verify-key yes",
	"rowlock backup restore": "advertise-raft data-dir dry-run from identity member node-id " +
		"output to-time verify-key yes",
}

// configureHelp makes --help show the common flags, and 'rowlock help' all flags. It also adds
// examples to cobra's help and completion commands.
func configureHelp(p *cli.Program, root *cobra.Command) {
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) {
		p.PrintShortHelp(cmd, strings.Fields(commonFlags[cmd.CommandPath()]))
	})

	for _, command := range root.Commands() {
		switch command.Name() {
		case "help":
			command.Short = "Describe a command with all its flags"
			command.Long = ""
			command.Example = "  rowlock help task get"
			command.Run = nil // remove cobra's implementation, which RunE replaces
			command.RunE = func(_ *cobra.Command, args []string) error {
				return printFullHelp(p, root, args)
			}
		case "completion":
			command.Example = "  rowlock completion bash >/etc/bash_completion.d/rowlock"
			for _, shell := range command.Commands() {
				shell.Example = "  " + shell.CommandPath()
			}
		}
	}
}

// printFullHelp describes the command that args name, with all its flags.
func printFullHelp(p *cli.Program, root *cobra.Command, args []string) error {
	cmd, rest, err := root.Find(args)
	if err != nil || len(rest) > 0 {
		// rest has the arguments that follow the last command that Find recognized. If Find fails
		// without returning any, the last argument is reported.
		firstUnknown := len(args) - max(1, len(rest))
		return unknownCommand(cmd, args[firstUnknown])
	}

	// cobra adds --help and --version only to the command that runs, which here is 'help' itself.
	cmd.InitDefaultHelpFlag()
	cmd.InitDefaultVersionFlag()
	p.PrintHelp(cmd)
	return nil
}
