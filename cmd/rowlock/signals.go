package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/worker/exec"
)

// signalCopyWindow is how long a repeated signal counts as a copy. A wrapper such as npm or timeout
// forwards a signal that its whole process group has already received.
const signalCopyWindow = time.Second

// deliveryTime is how long a process waits for a signal that it has sent to itself.
const deliveryTime = time.Second

// untilSignal returns a context that the first SIGINT or SIGTERM cancels. A second signal ends the
// process at once, along with the programs of its worker, unless it is a copy of the first.
func untilSignal() context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	go func() {
		first := <-signals
		received := time.Now()
		cancel(fmt.Errorf("%s signal received: %w", first, context.Canceled))
		for next := range signals {
			if next != first || time.Since(received) >= signalCopyWindow {
				exec.KillPrograms()
				dieOf(next)
			}
		}
	}()
	return ctx
}

// dieOf ends the process as if it had not caught the signal.
func dieOf(sig os.Signal) {
	signal.Reset(sig)
	if self, err := os.FindProcess(os.Getpid()); err == nil && self.Signal(sig) == nil {
		<-time.After(deliveryTime)
	}
	os.Exit(cli.ExitFailed) //nolint:forbidigo // the process was started with the signal ignored
}
