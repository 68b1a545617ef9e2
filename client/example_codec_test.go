package client_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
)

// Payloads are encrypted before they are sent. A reader without the key gets an error that names the missing key.
func ExampleCodec() {
	ctx := context.Background()
	// A real program opens a file created by 'rowlock key create', with keyring.Open("payload.keys").
	keys, err := keyring.Parse(keyring.Format([]*keyring.Key{keyring.NewKey(time.Now())}))
	if err != nil {
		panic(err)
	}
	c, err := server.Connect(client.Config{Codec: keys})
	if err != nil {
		panic(err)
	}
	defer c.Close()
	receipt, err := c.Enqueue(ctx, SendEmail{To: "ada@example.com"}, client.Queue("secret-mail"))
	if err != nil {
		panic(err)
	}

	var email SendEmail
	task, err := c.Get(ctx, receipt.ID)
	if err != nil {
		panic(err)
	}
	fmt.Println(task.DecodeArgs(&email), email.To)

	stranger := connect()
	defer stranger.Close()
	if task, err = stranger.Get(ctx, receipt.ID); err != nil {
		panic(err)
	}
	missing, ok := errors.AsType[*keyring.MissingKeyError](task.DecodeArgs(&email))
	fmt.Println(ok, missing.ID == keys.Keys()[0].ID())
	// Output:
	// <nil> ada@example.com
	// true true
}
