package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/experimental"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/outbound"
	"github.com/rowlock/rowlock/internal/base/zoneinfo"
	"github.com/rowlock/rowlock/internal/render"
)

func main() {
	// The protobuf codec only uses the process-wide pool, which must be set before any goroutine
	// uses gRPC.
	experimental.SetDefaultBufferPool(grpcBuffers())
	setLocalZone(os.Getenv("TZ"))
	os.Exit(Main(untilSignal(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr, os.Environ()))
}

// setLocalZone makes the zone that TZ names the local one. Package time would look for it only in
// the host's files, which a container may lack. Any other value is left to package time.
func setLocalZone(tz string) {
	zone, err := zoneinfo.Load(strings.TrimPrefix(tz, ":"))
	if err == nil && zone != time.UTC {
		time.Local = zone
	}
}

// Main runs one command and returns the exit code. When ctx is cancelled, a server or worker shuts
// down gracefully, and any other command is aborted.
func Main(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, env []string) int {
	stdout = render.NewGuard(stdout)
	stderr = render.NewGuard(stderr)
	p := &cli.Program{Stdin: stdin, Stdout: stdout, Stderr: stderr, Env: env, Now: wallClock, Version: version().Version}
	return execute(ctx, p, rootCommand(p, args...), args)
}

// execute runs the command below root that args name, and returns the exit code.
func execute(ctx context.Context, p *cli.Program, root *cobra.Command, args []string) int {
	if args == nil {
		args = []string{} // With nil, cobra would read os.Args.
	}
	root.SetArgs(args)
	root.SetIn(p.Stdin)
	root.SetOut(p.Stdout)
	root.SetErr(p.Stderr)
	cmd, err := root.ExecuteContextC(outbound.WithLogger(ctx, slog.New(slog.NewTextHandler(p.Stderr, nil))))
	return exit(ctx, p, inFlags(cmd, err))
}

// exit prints an error as one line on stderr and returns the exit code for it.
func exit(ctx context.Context, p *cli.Program, err error) int {
	if err == nil {
		return cli.ExitDone
	}
	code, text := cli.Explain(ctx, err)
	if text != "" {
		fmt.Fprintf(p.Stderr, "rowlock: %s\n", cli.OneLine(text))
	}
	return code
}
