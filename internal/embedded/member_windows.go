package embedded

import (
	"context"
	"errors"
	"fmt"
)

// start refuses to run a server, whose storage needs the file locks and directory syncs of Unix.
// The rest of the package compiles, so that a program can choose between an embedded and a remote
// server at run time.
func start(context.Context, settings) (*Server, error) {
	return nil, fmt.Errorf("%w: the server does not run on Windows: run this program in WSL, or connect to a server with client.FromEnv",
		errors.ErrUnsupported)
}

func join(ctx context.Context, c settings) (*Server, error) { return start(ctx, c) }
