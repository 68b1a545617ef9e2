package worker_test

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/worker"
)

// server is the real server that the examples use.
var server clienttest.Shared

func TestMain(m *testing.M) { os.Exit(server.Main(m)) }

// connect returns a client for the examples. It panics on failure, because examples have no *testing.T.
func connect() *client.Client {
	c, err := server.Connect(client.Config{})
	if err != nil {
		panic(err)
	}
	return c
}

// start runs a worker in the background. stop shuts it down gracefully.
func start(w *worker.Worker) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan error, 1)
	go func() { result <- w.Run(ctx) }()
	return func() {
		// A worker that is stopping waits only a few seconds for the server's acknowledgements.
		for end := time.Now().Add(time.Minute); w.Stats().Unacknowledged > 0 && time.Now().Before(end); {
			time.Sleep(time.Millisecond)
		}
		cancel()
		if err := <-result; err != nil {
			panic(err)
		}
	}
}

// SendEmail holds the arguments of the examples' tasks.
type SendEmail struct {
	To string `json:"to"`
}

// Kind implements client.Args.
func (SendEmail) Kind() string { return "send_email" }
