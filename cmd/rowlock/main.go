package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"google.golang.org/grpc/experimental"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/outbound"
)

func main() {
	// The protobuf codec only uses the process-wide pool, which must be set before any goroutine uses gRPC.
	experimental.SetDefaultBufferPool(grpcBuffers())
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// The first signal asks for an orderly stop; then signals do what they do by default: a second one ends the
	// process at once.
	context.AfterFunc(ctx, stop)
	os.Exit(Main(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr, os.Environ()))
}

// Main runs one command and returns the exit code. When ctx ends, a server or worker stops in an orderly way and
// anything else is given up.
func Main(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, env []string) int {
	p := &cli.Program{Stdin: stdin, Stdout: stdout, Stderr: stderr, Env: env, Now: wallClock, Version: version().Version}
	root := rootCommand(p)
	if args == nil {
		args = []string{} // nil would make cobra take the process's own
	}
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(outbound.WithLogger(ctx, slog.New(slog.NewTextHandler(stderr, nil))))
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
