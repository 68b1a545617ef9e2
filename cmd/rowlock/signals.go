package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// signalCopyWindow is how long a repeated signal counts as a copy. A wrapper such as npm or timeout
// forwards a signal that its whole process group has already received.
const signalCopyWindow = time.Second

// untilSignal returns a context that the first SIGINT or SIGTERM cancels. Default handling then
// resumes, so that a second signal ends the process at once, unless it is a copy of the first.
func untilSignal() context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	catch := func(sig os.Signal) {
		received, restore := signal.NotifyContext(context.Background(), sig)
		go func() {
			select {
			case <-received.Done():
				cancel(context.Cause(received))
				time.AfterFunc(signalCopyWindow, restore)
			case <-ctx.Done():
				restore()
			}
		}()
	}
	catch(os.Interrupt)
	catch(syscall.SIGTERM)
	return ctx
}
