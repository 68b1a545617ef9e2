package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// UsageError reports invalid arguments or flags. Its exit code is ExitUsage.
type UsageError struct{ text string }

func (e *UsageError) Error() string { return e.text }

// Usagef returns a UsageError. The message should tell the user how to correct the command.
func Usagef(format string, args ...any) error {
	return &UsageError{text: fmt.Sprintf(format, args...)}
}

// WrongValue returns a usage error for an invalid flag value. source names the flag, environment
// variable or config file line.
func WrongValue(source, value string, err error) error {
	problem := err.Error()
	if strings.Contains(problem, "strconv.ParseFloat") {
		problem = "want a number"
	}
	return Usagef("%s %q: %s", source, value, problem)
}

// Args returns a validator that accepts between least and most positional arguments. A negative
// most means no limit.
func Args(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		for _, arg := range args {
			if err := checkTypographicDash(arg); err != nil {
				return err
			}
		}
		switch usage := strings.TrimSuffix(cmd.UseLine(), " [flags]"); {
		case len(args) < least:
			return Usagef("missing argument: want '%s'", usage)
		case most >= 0 && len(args) > most:
			if meant := similarCommand(cmd, args[most]); meant != "" {
				return Usagef("unexpected argument %q: did you mean '%s'?", args[most], meant)
			}
			if flag := unsetLocationFlag(cmd.Flags()); most == 0 && flag != "" {
				return Usagef("unexpected argument %q: did you mean --%s %s?", args[0], flag, args[0])
			}
			return Usagef("unexpected argument %q: want '%s'", args[most], usage)
		}
		return nil
	}
}

// checkTypographicDash rejects an argument that looks like a flag whose "--" was replaced with a
// typographic dash, for example by a word processor.
func checkTypographicDash(arg string) error {
	name := strings.TrimLeft(arg, "\u2010\u2011\u2012\u2013\u2014\u2015\u2212-") // hyphens, dashes and the minus sign
	if name == arg || name == "" || arg[0] == '-' {
		return nil
	}
	name, _, _ = strings.Cut(name, "=")
	return Usagef("%q starts with a typographic dash: type --%s", arg, name)
}

// unsetLocationFlag returns "from" or "to" if the command has that flag and it is not set, and ""
// otherwise. A stray argument, as in 'backup restore full.rowlock', was probably meant as the value
// of that flag.
func unsetLocationFlag(flags *pflag.FlagSet) string {
	for _, name := range []string{"from", "to"} {
		if f := flags.Lookup(name); f != nil && !f.Changed {
			return name
		}
	}
	return ""
}

// similarCommand returns the path of a subcommand named arg under a sibling of cmd whose name
// differs only by a plural "s". For example, it suggests 'workers list' for 'worker list'. It
// returns "" if there is no such command.
func similarCommand(cmd *cobra.Command, arg string) string {
	if !cmd.HasParent() {
		return ""
	}
	for _, other := range cmd.Parent().Commands() {
		if other == cmd || strings.TrimSuffix(other.Name(), "s") != strings.TrimSuffix(cmd.Name(), "s") {
			continue
		}
		for _, sub := range other.Commands() {
			if sub.Name() == arg {
				return sub.CommandPath()
			}
		}
	}
	return ""
}

// AtMostOne returns a usage error if more than one of the named flags is set.
func AtMostOne(flags *pflag.FlagSet, names ...string) error {
	first := ""
	for _, name := range names {
		switch {
		case !flags.Changed(name):
		case first == "":
			first = name
		default:
			return Usagef("--%s and --%s are mutually exclusive", first, name)
		}
	}
	return nil
}
