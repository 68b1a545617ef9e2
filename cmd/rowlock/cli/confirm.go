package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// Confirmation prompts the user before an action, unless --yes was given.
type Confirmation struct {
	p   *Program
	cmd *cobra.Command
	Yes bool
}

// YesFlag registers --yes.
func (p *Program) YesFlag(cmd *cobra.Command) *Confirmation {
	c := &Confirmation{p: p, cmd: cmd}
	cmd.Flags().BoolVarP(&c.Yes, "yes", "y", false, "skip the confirmation prompt")
	return c
}

// Ask prompts the user to confirm an action. If stdin is not a terminal, a destructive action fails
// with a usage error, and any other action proceeds.
func (c *Confirmation) Ask(destroys bool, format string, args ...any) error {
	if c.Yes {
		return nil
	}
	what := fmt.Sprintf(format, args...)
	if !IsTerminal(c.p.Stdin) {
		if destroys {
			return Usagef("this would %s: pass --yes to proceed", what)
		}
		return nil
	}
	fmt.Fprintf(c.p.Stderr, "This will %s. Proceed? [y/N] ", what)
	yes, err := readYesNo(c.cmd.Context(), c.p.Stdin)
	switch {
	case err != nil:
		fmt.Fprintln(c.p.Stderr)
		return err
	case !yes:
		return Exitf(ExitFailed, "nothing was done")
	}
	return nil
}

// readYesNo reads one line and reports whether it is "y" or "yes". It returns early if ctx is
// cancelled, for example by Ctrl-C. The reading goroutine then remains until the program exits,
// because a read from a terminal cannot be interrupted.
func readYesNo(ctx context.Context, from io.Reader) (yes bool, err error) {
	line := make(chan string, 1)
	go func() {
		text, _ := bufio.NewReader(from).ReadString('\n')
		line <- text
	}()
	select {
	case text := <-line:
		text = strings.ToLower(strings.TrimSpace(text))
		return text == "y" || text == "yes", nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}
