package cli

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/internal/render"
)

// helpSection is a titled group of flags in a command's help.
type helpSection struct {
	title string
	names string // regular expression for the flag names; empty for the section that takes all remaining flags
}

// The flag sections of ordinary commands and of server commands, ordered by how often users need them.
var (
	commandSections = []helpSection{
		{title: "Flags"},
		{"Logs", `log-(file|files|size|age|level|format)`},
		{"Connection", `addr|call-timeout|credentials-dir|payload-keys|reason|tls-.*|token-file`},
	}
	serverSections = []helpSection{
		{title: "Flags"},
		{"Membership", `node-id|advertise-host|join|bootstrap-expect|max-voters|max-feature-level|leave-on-stop|shutdown-delay|raft-profile|statefulset.*`},
		{"Access", `tls-.*|oidc-.*|credentials-dir|bootstrap-token-file|accept-anonymous|http-allowed-hosts|insecure|audit-.*`},
		{OwnTasks, `queues|kinds|concurrency|exec|http|pool|name|labels|grace-period|snooze|busy-for|send-output|payload-keys|refuse-plain-payloads|max-running`},
		{"Logs and metrics", `log-(file|files|size|age|level|format)|metrics-queues|otlp-endpoint|pprof`},
		{"Memory and disk", `memory-limit|gc-percent|event-buffer|min-free|task-output-.*|vacuum-.*`},
		{"Log archiving", `archive-.*`},
		{"Scheduled backups", `backup-.*`},
	}
)

// OwnTasks is the title of the help section for a server's embedded worker, which has the same flags as a standalone worker.
const OwnTasks = "Embedded worker"

// FlagGroup contains the flags of one help section.
type FlagGroup struct {
	Title string
	Flags *pflag.FlagSet
}

// FlagGroups groups the flags of a command by help section, and omits empty sections.
func FlagGroups(cmd *cobra.Command) (groups []FlagGroup) {
	sections := commandSections
	if cmd.Flags().Lookup("raft-addr") != nil {
		sections = serverSections
	}
	all, names := make([]FlagGroup, len(sections)), make([]*regexp.Regexp, len(sections))
	for i, s := range sections {
		all[i], names[i] = FlagGroup{s.title, pflag.NewFlagSet("", pflag.ContinueOnError)}, regexp.MustCompile("^("+s.names+")$")
	}
	add := func(flag *pflag.Flag) {
		section := slices.IndexFunc(names, func(n *regexp.Regexp) bool { return n.MatchString(flag.Name) })
		all[max(section, 0)].Flags.AddFlag(flag)
	}
	cmd.LocalFlags().VisitAll(add)
	cmd.InheritedFlags().VisitAll(add)
	return slices.DeleteFunc(all, func(g FlagGroup) bool { return !g.Flags.HasAvailableFlags() })
}

// PrintUsage writes the part of a command's help that follows the description. Flag descriptions are wrapped at width columns, unless width
// is 0.
func PrintUsage(w io.Writer, cmd *cobra.Command, width int) {
	between := ""
	section := func(title, text string) {
		fmt.Fprintf(w, "%s%s:\n%s\n", between, title, strings.TrimRight(text, "\n "))
		between = "\n"
	}
	lines := ""
	if cmd.Runnable() {
		lines = "  " + cmd.UseLine() + "\n"
	}
	if cmd.HasAvailableSubCommands() {
		lines += "  " + cmd.CommandPath() + " [command]\n"
	}
	section("Usage", lines)
	if len(cmd.Aliases) > 0 {
		section("Aliases", "  "+cmd.NameAndAliases())
	}
	if cmd.HasExample() {
		section("Examples", cmd.Example)
	}
	listed := func(group string) (text string) {
		for _, sub := range cmd.Commands() {
			if sub.GroupID == group && (sub.IsAvailableCommand() || sub.Name() == "help") {
				text += fmt.Sprintf("  %-*s %s\n", sub.NamePadding(), sub.Name(), sub.Short)
			}
		}
		return text
	}
	for _, group := range cmd.Groups() {
		section(strings.TrimSuffix(group.Title, ":"), listed(group.ID))
	}
	if others := listed(""); others != "" {
		title := "Commands"
		if len(cmd.Groups()) > 0 {
			title = "Other commands"
		}
		section(title, others)
	}
	for _, g := range FlagGroups(cmd) {
		section(g.Title, g.Flags.FlagUsagesWrapped(width))
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(w, "\nRun '%s COMMAND --help' for more information.\n", cmd.CommandPath())
	}
}

// reflow wraps the paragraphs of a command's description at width columns, unless width is 0. Indented lines are left unchanged.
func reflow(text string, width int) string {
	if width <= 0 {
		return text
	}
	var b strings.Builder
	column := 0 // 0 at the start of a line
	for line := range strings.Lines(text) {
		if strings.TrimSpace(line) == "" || strings.HasPrefix(line, " ") {
			if column > 0 {
				b.WriteString("\n")
			}
			b.WriteString(line)
			column = 0
			continue
		}
		for _, word := range strings.Fields(line) {
			length := utf8.RuneCountInString(word)
			switch {
			case column == 0:
			case column+1+length > width:
				b.WriteString("\n")
				column = 0
			default:
				b.WriteString(" ")
				column++
			}
			b.WriteString(word)
			column += length
		}
	}
	return b.String()
}

// WrapHelp makes the help of root and its subcommands wrap at the width of the terminal.
func (p *Program) WrapHelp(root *cobra.Command) {
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		PrintUsage(cmd.OutOrStderr(), cmd, render.Width(p.Stdout))
		return nil
	})
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) {
		width := render.Width(p.Stdout)
		fmt.Fprintf(cmd.OutOrStdout(), "%s\n\n", reflow(strings.TrimSpace(cmp.Or(cmd.Long, cmd.Short)), width))
		PrintUsage(cmd.OutOrStdout(), cmd, width)
	})
}
