package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/client"
)

// readyPause is the time between two attempts of RunWhenReady.
const readyPause = time.Second

// RunWhenReady is like Run, but repeats body for up to patience until it reports that the cluster was
// ready for it. It does not wait for rejected credentials to become valid.
func (f *ClientFlags) RunWhenReady(
	cmd *cobra.Command, patience time.Duration, body func(context.Context, *Connection) (ready bool, err error),
) error {
	if _, err := f.Config(); err != nil {
		return err
	}
	for deadline := time.Now().Add(patience); ; {
		var ready bool
		err := f.Run(cmd, func(ctx context.Context, c *Connection) (err error) {
			ready, err = body(ctx, c)
			return err
		})
		// A member that cannot verify a token yet responds with Unavailable, and not with a denial.
		if ready || errors.Is(err, client.ErrDenied) || !time.Now().Before(deadline) {
			return err
		}

		fmt.Fprintf(f.p.Stderr, "Waiting for the cluster: %s\n", err)
		select {
		case <-cmd.Context().Done():
			return err
		case <-time.After(readyPause):
		}
	}
}
