package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

const (
	// readyAttempts and readyPause let the members start. If they take longer, Kubernetes restarts
	// the command.
	readyAttempts = 120
	readyPause    = time.Second
)

// whenReady repeats run until it reports that the cluster was ready for it, and returns its error.
func whenReady(p *cli.Program, cmd *cobra.Command, connect *cli.ClientFlags, run func(context.Context, *cli.Connection) (bool, error)) error {
	if _, err := connect.Config(); err != nil {
		return err
	}
	for attempt := 1; ; attempt++ {
		var ready bool
		err := connect.Run(cmd, func(ctx context.Context, c *cli.Connection) (err error) {
			ready, err = run(ctx, c)
			return err
		})
		// A member that cannot verify a token yet responds with Unavailable. If the credentials are
		// being replaced, the Job's restart tries again.
		if !ready && errors.Is(err, client.ErrDenied) {
			return fmt.Errorf("the cluster rejected this command's credentials, which must be the bootstrap token or an admin's: %w", err)
		}
		if ready || attempt == readyAttempts {
			return err
		}
		fmt.Fprintf(p.Stderr, "Waiting for the cluster: %s\n", err)
		select {
		case <-cmd.Context().Done():
			return err
		case <-time.After(readyPause):
		}
	}
}
