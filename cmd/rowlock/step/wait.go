package step

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/base/stepsocket"
)

// timeCommand returns the 'step sleep' or 'step timer' command.
func timeCommand(p *cli.Program, op stepsocket.Op, short string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     string(op) + " NAME [DURATION]",
		Short:   short,
		Example: fmt.Sprintf("  rowlock step %[1]s trial 14d\n  rowlock step %[1]s renewal --until 2030-01-31T08:00:00Z", op),
	}
	until := cmd.Flags().String("until", "", "end at this time instead of after a duration; it may be in the past")
	cmd.Flags().SetInterspersed(false) // see positional
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		args, err := positional(cmd, args)
		if help, _ := cmd.Flags().GetBool("help"); help {
			return cmd.Help()
		}
		if err != nil {
			return err
		}
		req, err := timeRequest(cmd, args, *until)
		if err != nil {
			return err
		}
		req.Op = op
		return call(cmd, p, req)
	}
	return cmd
}

var negative = regexp.MustCompile(`^-[0-9.]`)

// positional parses the flags after the first argument, and returns all arguments. Unlike the flag
// parser, it accepts a negative duration, which a script computes when it replays a sleep until a
// date.
func positional(cmd *cobra.Command, args []string) ([]string, error) {
	if len(args) < 2 || cmd.ArgsLenAtDash() >= 0 {
		return args, nil
	}
	n := 1
	if negative.MatchString(args[1]) {
		n = 2
	}
	cmd.Flags().SetInterspersed(true)
	if err := cmd.Flags().Parse(args[n:]); err != nil {
		return nil, cli.Usagef("%s", err)
	}
	return append(args[:n:n], cmd.Flags().Args()...), nil
}

func timeRequest(cmd *cobra.Command, args []string, until string) (req stepsocket.Request, err error) {
	if cmd.Flags().Changed("until") {
		if len(args) != 1 {
			return req, cli.Usagef("want '%s NAME DURATION' or '%[1]s NAME --until TIME'", cmd.CommandPath())
		}
		if req.Until, err = input.Time(until); err != nil {
			return req, cli.Usagef("--until %q: %s", until, err)
		}
		req.Name = args[0]
		return req, nil
	}
	if err := cli.Args(2, 2)(cmd, args); err != nil {
		return req, err
	}
	text, past := strings.CutPrefix(args[1], "-")
	d, err := input.Duration(text)
	if err != nil {
		return req, cli.WrongValue("duration", args[1], err)
	}
	req.Name = args[0]
	if !past {
		req.Duration = d
	}
	return req, nil
}

// signalCommand returns the 'step wait', 'step receive' or 'step signal' command.
func signalCommand(p *cli.Program, op stepsocket.Op, short string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     string(op) + " NAME",
		Short:   short,
		Long:    short + ".\n\nSend the signal with 'rowlock task signal'. A signal that arrived earlier is kept.",
		Example: fmt.Sprintf("  rowlock step %s approval --timeout 3d", op),
		Args:    cli.Args(1, 1),
	}
	var (
		timeout time.Duration
		mailbox string
	)
	cmd.Flags().DurationVar(&timeout, "timeout", 0, "maximum time to wait, counted from the first call (default: no limit)")
	switch op {
	case stepsocket.Signal:
		cmd.Flags().StringVar(&mailbox, "mailbox", "", "take the oldest message from this mailbox (default: NAME)")
	case stepsocket.Receive:
		cmd.Use = "receive NAME MAILBOX"
		cmd.Args = cli.Args(2, 2)
		cmd.Long = short + ".\n\nThe message is recorded as NAME. In a loop, use another name for each message, or forget it at a checkpoint."
		cmd.Example = `  item=$(rowlock step receive "item/$n" cart --timeout 1h)`
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if op == stepsocket.Receive {
			mailbox = args[1]
			if mailbox == "" {
				return cli.Usagef("the mailbox is empty: give it a name")
			}
		}
		return call(cmd, p, stepsocket.Request{Op: op, Name: args[0], Mailbox: mailbox, Duration: timeout})
	}
	return cmd
}
