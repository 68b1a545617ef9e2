package client_test

import (
	"os"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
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

// SendEmail holds the arguments of the examples' tasks.
type SendEmail struct {
	To string `json:"to"`
}

// Kind implements client.Args.
func (SendEmail) Kind() string { return "send_email" }
