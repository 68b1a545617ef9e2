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

// The flag sections of ordinary commands and of server commands, ordered by how often users need
// them.
var (
	commandSections = []helpSection{
		{title: ownFlags},
		{"Logs", `log-(file|files|size|age|level|format)`},
		{"Connection", `addr|call-timeout|credentials-dir|payload-keys|reason|tls-(ca|cert|key)|token-file`},
	}
	serverSections = []helpSection{
		{title: ownFlags},
		{"Membership", `node-id|advertise-host|join|bootstrap-expect|max-voters|max-feature-level|leave-on-stop|shutdown-delay|raft-profile|statefulset.*`},
		{"Access", `tls-.*|oidc-.*|credentials-dir|bootstrap-token-file|accept-anonymous|http-allowed-hosts|insecure|audit-.*`},
		{OwnTasks, `queues|kinds|concurrency|exec|http|pool|name|labels|grace-period|snooze|busy-for|send-output|payload-keys|refuse-plain-payloads|max-running`},
		{"Logs and metrics", `log-(file|files|size|age|level|format)|metrics-queues|otlp-endpoint|pprof`},
		{"Memory and disk", `memory-limit|gc-percent|event-buffer|min-free|task-output-.*|vacuum-.*|scrub-every|self-repair`},
		{"Log archiving", `archive-.*`},
		{"Scheduled backups", `backup-.*`},
	}
)

// ownFlags is the title of the help section for the flags that belong to no other section.
const ownFlags = "Flags"

// OwnTasks is the title of the help section for a server's embedded worker, which has the same
// flags as a standalone worker.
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
	all := make([]FlagGroup, len(sections))
	names := make([]*regexp.Regexp, len(sections))
	for i, s := range sections {
		all[i] = FlagGroup{s.title, pflag.NewFlagSet("", pflag.ContinueOnError)}
		names[i] = regexp.MustCompile("^(" + s.names + ")$")
	}
	add := func(flag *pflag.Flag) {
		section := slices.IndexFunc(names, func(n *regexp.Regexp) bool { return n.MatchString(flag.Name) })
		all[max(section, 0)].Flags.AddFlag(ForHelp(flag))
	}
	cmd.LocalFlags().VisitAll(add)
	cmd.InheritedFlags().VisitAll(add)
	return slices.DeleteFunc(all, func(g FlagGroup) bool { return !g.Flags.HasAvailableFlags() })
}

// ForHelp returns a flag as the help lists it. pflag would add "[=true|false]" to every boolean
// flag, so such a flag is copied without its method IsBoolFlag.
func ForHelp(flag *pflag.Flag) *pflag.Flag {
	if flag.Value.Type() != "bool" {
		return flag
	}
	listed := *flag
	listed.Value = struct{ pflag.Value }{flag.Value}
	return &listed
}

// abridge returns the flags of a command's short help, and the number of flags that it omits. The
// short help has the flags named in common or, if there are none, --addr and the flags of the first
// section, which are the command's own.
func abridge(groups []FlagGroup, common []string) (short []FlagGroup, omitted int) {
	kept := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, g := range groups {
		g.Flags.VisitAll(func(flag *pflag.Flag) {
			switch {
			case flag.Hidden:
			case flag.Name == "addr", slices.Contains(common, flag.Name), len(common) == 0 && g.Title == ownFlags:
				kept.AddFlag(flag)
			default:
				omitted++
			}
		})
	}
	return []FlagGroup{{ownFlags, kept}}, omitted
}

// printUsage writes the part of a command's help that follows the description, with the given
// flags. Flag descriptions are wrapped at width columns, unless width is 0.
func printUsage(w io.Writer, cmd *cobra.Command, flags []FlagGroup, width int) {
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
	for _, g := range flags {
		section(g.Title, g.Flags.FlagUsagesWrapped(width))
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(w, "\nRun '%s COMMAND --help' for more information.\n", cmd.CommandPath())
	}
}

// reflow wraps the paragraphs of a command's description at width columns, unless width is 0.
// Indented lines are left unchanged.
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

// PrintHelp prints a command's help with all its flags, wrapped at the width of the terminal.
func (p *Program) PrintHelp(cmd *cobra.Command) {
	p.printHelp(cmd, FlagGroups(cmd))
}

// PrintShortHelp prints a command's help with only its common flags (see abridge), and says how to
// list the others.
func (p *Program) PrintShortHelp(cmd *cobra.Command, common []string) {
	flags, omitted := abridge(FlagGroups(cmd), common)
	p.printHelp(cmd, flags)
	if omitted > 0 {
		fmt.Fprintf(cmd.OutOrStdout(), "\nRun '%s' to list all flags (%d more).\n", HelpCommand(cmd), omitted)
	}
}

func (p *Program) printHelp(cmd *cobra.Command, flags []FlagGroup) {
	width := render.Width(p.Stdout)
	fmt.Fprintf(cmd.OutOrStdout(), "%s\n\n", reflow(strings.TrimSpace(cmp.Or(cmd.Long, cmd.Short)), width))
	printUsage(cmd.OutOrStdout(), cmd, flags, width)
}

// HelpCommand returns the command line that lists all flags of cmd, such as "rowlock help task list".
func HelpCommand(cmd *cobra.Command) string {
	program := cmd.Root().Name()
	return program + " help" + strings.TrimPrefix(cmd.CommandPath(), program)
}
