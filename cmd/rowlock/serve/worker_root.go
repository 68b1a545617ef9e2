package serve

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// askAgainAfter is how long requireTokens waits for a server that did not respond.
const askAgainAfter = time.Second

// requireTokens refuses a server that accepts requests without a token, because its clients could
// run commands as root. It waits for a server to respond, and returns nil if ctx ends first.
func requireTokens(ctx context.Context, config client.Config) (err error) {
	c, err := client.New(config)
	if err != nil {
		return cli.Usagef("%s", strings.TrimPrefix(err.Error(), "client: "))
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	access := rowlockv1.NewAccessServiceClient(c.Conn())
	for {
		who, err := access.WhoAmI(ctx, &rowlockv1.WhoAmIRequest{})
		switch {
		case ctx.Err() != nil, who.GetAccessControl() && !who.GetAcceptsAnonymous():
			return nil
		case err == nil:
			return cli.Exitf(cli.ExitRefused, "the server does not require tokens, so anyone who can reach it could run commands as root: "+
				"enable tokens, run the worker as another user, or pass --crontab-without-tokens")
		case status.Code(err) == codes.Unauthenticated:
			return err
		}

		config.Logger.Warn("cannot check that the server requires tokens; retrying", "error", err)
		_ = sleep.For(ctx, askAgainAfter) // The next turn sees that ctx has ended.
	}
}
