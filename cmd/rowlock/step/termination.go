package step

import (
	"os"
	"os/signal"
	"syscall"
)

// watchTermination returns a function that ends the watch, and reports whether this process has
// received SIGTERM in the meantime. A context would not do: it is cancelled by another goroutine,
// possibly after a program that got the same signal has exited.
func watchTermination() (end func() bool) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)

	ended := make(chan struct{})
	received := make(chan bool, 1)
	go func() {
		select {
		case <-signals:
			signal.Stop(signals) // so that a later signal can still end this process
			received <- true
		case <-ended:
			signal.Stop(signals) // it waits for a delivery that is in progress
			received <- len(signals) > 0
		}
	}()

	return func() bool {
		close(ended)
		return <-received
	}
}
