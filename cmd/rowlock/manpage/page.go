package manpage

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// name returns the name of a command's page, such as rowlock-task-list.
func name(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// subcommands returns the visible subcommands of cmd, except help.
func subcommands(cmd *cobra.Command) (subs []*cobra.Command) {
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() && sub.Name() != "help" {
			subs = append(subs, sub)
		}
	}
	return subs
}

// page returns the manual page of a command in man(7) format.
func page(cmd *cobra.Command, version, date string) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, ".TH %q 1 %q %q \"Rowlock\"\n", strings.ToUpper(name(cmd)), date, "rowlock "+version)
	b.WriteString(".nh\n.ad l\n") // Disable hyphenation, which would split flag names, and justification.
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", escape(name(cmd)), escape(cmd.Short))
	fmt.Fprintf(&b, ".SH SYNOPSIS\n.nf\n%s\n.fi\n", escape(cmd.UseLine()))
	if cmd.Long != "" {
		b.WriteString(".SH DESCRIPTION\n")
		text(&b, cmd.Long)
	}
	if subs := subcommands(cmd); len(subs) > 0 {
		b.WriteString(".SH COMMANDS\n")
		for _, sub := range subs {
			fmt.Fprintf(&b, ".TP\n.BR %s (1)\n%s\n", escape(name(sub)), escape(sub.Short))
		}
	}
	options(&b, "OPTIONS", cmd.NonInheritedFlags())
	options(&b, "OPTIONS OF ALL COMMANDS", cmd.InheritedFlags())
	if cmd.Example != "" {
		b.WriteString(".SH EXAMPLES\n")
		text(&b, cmd.Example)
	}
	if cmd.HasParent() {
		fmt.Fprintf(&b, ".SH SEE ALSO\n.BR %s (1)\n", escape(name(cmd.Parent())))
	}
	return b.Bytes()
}

// text writes a help text. Lines are filled to the reader's terminal width, except that indented
// lines, which are commands and tables, keep their layout.
func text(b *bytes.Buffer, help string) {
	asIs := false
	for line := range strings.Lines(strings.Trim(help, "\n") + "\n") {
		line = strings.TrimRight(line, " \n")
		if indented := strings.HasPrefix(line, " "); line != "" && indented != asIs {
			asIs = indented
			b.WriteString(map[bool]string{true: ".PP\n.nf\n", false: ".fi\n"}[asIs])
		}
		switch {
		case line != "":
			b.WriteString(escape(line) + "\n")
		case asIs:
			b.WriteString(".sp\n")
		default:
			b.WriteString(".PP\n")
		}
	}
	if asIs {
		b.WriteString(".fi\n")
	}
}

// options writes a section with flags, if there are any.
func options(b *bytes.Buffer, title string, flags *pflag.FlagSet) {
	if !flags.HasAvailableFlags() {
		return
	}
	fmt.Fprintf(b, ".SH %s\n", title)
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		alone := pflag.NewFlagSet("", pflag.ContinueOnError)
		alone.AddFlag(cli.ForHelp(f))
		// A line of pflag's help has the flag, three spaces, and the description with the default.
		spelled, usage, _ := strings.Cut(strings.TrimSpace(alone.FlagUsages()), "   ")
		fmt.Fprintf(b, ".TP\n\\fB%s\\fR\n%s\n", escape(spelled), escape(strings.Join(strings.Fields(usage), " ")))
	})
}

// roffEscaper replaces characters that roff would interpret, convert to typographic forms that a
// shell does not accept, or omit from ASCII output.
var roffEscaper = strings.NewReplacer("…", "...", `\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`)

// escape escapes a line so that man prints it unchanged.
func escape(line string) string {
	var b strings.Builder
	if strings.HasPrefix(line, ".") {
		b.WriteString(`\&`) // A leading dot would start a roff request.
	}
	for _, r := range roffEscaper.Replace(line) {
		if r < 0x80 {
			b.WriteRune(r)
		} else {
			fmt.Fprintf(&b, `\[u%04X]`, r)
		}
	}
	return b.String()
}
