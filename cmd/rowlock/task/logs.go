package task

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
)

func logsCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "logs ID",
		Short: "Show a task's log output",
		Long: `Show the log output of a running or finished task.

This is the stderr of a 'rowlock worker --exec' program, or the messages that a handler writes to its task
logger. A program's stdout is the task result; see 'rowlock task get'.

On a terminal, control characters other than colors are removed. Files and pipes receive the original bytes.
With -o json, each line is an object with text, or data_base64 if it is not valid UTF-8.`,
		Example: "  rowlock task logs 000000000001A\n  rowlock task logs -f --lines 20 000000000001A\n  rowlock task logs --attempt 1 000000000001A >attempt-1.log",
		Args:    cli.Args(1, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	var query client.OutputQuery
	cmd.Flags().BoolVarP(&query.Follow, "follow", "f", false, "stream output until the task finishes")
	cmd.Flags().IntVar(&query.Attempt, "attempt", 0, "attempt number, starting at 1 (default: all)")
	cmd.Flags().IntVarP(&query.LastLines, "lines", "n", 0, "number of recent lines to show (default: all)")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if query.TaskID, err = cli.TaskID(args[0]); err != nil {
			return err
		}
		if given := cmd.Flags().Changed("attempt"); given && query.Attempt < 1 {
			return cli.Usagef("--attempt %d: attempts start at 1", query.Attempt)
		}
		if given := cmd.Flags().Changed("lines"); given && query.LastLines < 1 {
			return cli.Usagef("--lines %d: want 1 or more", query.LastLines)
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			l := &logs{p: p, out: out, query: query}
			err := l.print(ctx, c.Client)
			if ctx.Err() != nil && query.Follow { // Ctrl-C is the normal way to stop.
				return nil
			}
			return cli.AboutTask(query.TaskID, err)
		})
	}
	return cmd
}

// logs prints a task's output.
type logs struct {
	p     *cli.Program
	out   *cli.Output
	query client.OutputQuery

	to           io.Writer
	last         client.Output // the most recent chunk
	printed      bool
	midLine      bool   // the last line has no newline yet
	missingKeyID string // ID of the key needed to decrypt the output, once reported
}

func (l *logs) print(ctx context.Context, c *client.Client) (err error) {
	l.to = render.Unguarded(l.p.Stdout)
	if cli.IsTerminal(l.p.Stdout) {
		terminal := &render.Terminal{W: l.to, Colours: l.p.Getenv("NO_COLOR") == ""}
		defer func() { err = errors.Join(err, terminal.Close()) }()
		l.to = terminal
	}
	reported := ""
	l.query.OnMissing = func(members []string) {
		if names := strings.Join(members, ", "); names != reported {
			reported = names
			fmt.Fprintf(l.p.Stderr, "Output may be incomplete: no response from %s.\n", names)
		}
	}
	for o, err := range c.Output(ctx, l.query) {
		if err != nil {
			return err
		}
		if err := l.printChunk(o); err != nil {
			return err
		}
	}
	return l.end()
}

// outputChunk is the machine-readable form of a chunk of task output.
type outputChunk struct {
	At           time.Time `json:"at"`
	Attempt      int       `json:"attempt"`
	Token        uint64    `json:"token"`
	DroppedBytes uint64    `json:"dropped_bytes,omitempty"`
	Text         string    `json:"text,omitempty"`
	DataBase64   []byte    `json:"data_base64,omitempty"`
}

func (l *logs) printChunk(o *client.Output) error {
	before := l.last
	l.last = *o
	if id := keyring.KeyID(o.Data); id != "" && l.missingKeyID == "" {
		l.missingKeyID = id
		fmt.Fprintf(l.p.Stderr, "The output is encrypted with key %s: to read it, pass the key file with --payload-keys.\n", id)
	}
	if !l.out.People() {
		l.printed = true
		x := outputChunk{At: o.At, Attempt: o.Attempt, Token: o.Token, DroppedBytes: o.DroppedBytes}
		if utf8.Valid(o.Data) {
			x.Text = string(o.Data)
		} else {
			x.DataBase64 = o.Data
		}
		return l.out.Line(x)
	}
	if o.Attempt != before.Attempt || o.Token != before.Token {
		if err := l.breakLine(); err != nil {
			return err
		}
		fmt.Fprintf(l.p.Stderr, "Attempt %d, %s:\n", o.Attempt, o.At.UTC().Format(time.RFC3339))
	}
	l.printed = true
	if o.DroppedBytes > 0 {
		if err := l.breakLine(); err != nil {
			return err
		}
		if _, err := fmt.Fprintf(l.to, "[%s dropped here]\n", render.Count(o.DroppedBytes, "byte")); err != nil {
			return err
		}
	}
	if len(o.Data) == 0 || keyring.KeyID(o.Data) != "" {
		return nil
	}
	l.midLine = o.Data[len(o.Data)-1] != '\n'
	_, err := l.to.Write(o.Data)
	return err
}

// breakLine ends an unterminated line of output, so that the command's own message starts on a new
// line.
func (l *logs) breakLine() error {
	if !l.midLine {
		return nil
	}
	l.midLine = false
	_, err := io.WriteString(l.to, "\n")
	return err
}

func (l *logs) end() error {
	switch {
	case l.printed || !l.out.People():
	case l.query.Attempt > 0:
		fmt.Fprintf(l.p.Stderr, "No output is stored for attempt %d of task %s. "+
			"Omit --attempt to see all attempts.\n", l.query.Attempt, l.query.TaskID)
	default:
		fmt.Fprintf(l.p.Stderr, "No output is stored for task %s. Output can arrive a few seconds late. For its result, "+
			"run 'rowlock task get %s'.\n", l.query.TaskID, l.query.TaskID)
	}
	if cli.IsTerminal(l.p.Stdout) { // Start the shell prompt on a new line.
		return l.breakLine()
	}
	return nil
}
