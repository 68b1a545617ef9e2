// Producer enqueues a welcome message for each address on its command line, and prints the task IDs.
//
//	go run ./examples/go/producer ada@example.com grace@example.com
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/go/mail"
)

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	for _, address := range os.Args[1:] {
		receipt, err := c.Enqueue(ctx, mail.Send{To: address, Subject: "Welcome"},
			client.Queue(mail.Queue),
			client.MaxAttempts(5),
			client.Timeout(time.Minute),
			// While an address has an unfinished task, enqueueing returns that task instead of adding another.
			client.Unique("welcome:"+address), client.UniqueMode(client.Return))
		if err != nil {
			return fmt.Errorf("enqueue a message to %s: %w", address, err)
		}
		fmt.Println(receipt.ID)
	}
	return nil
}
