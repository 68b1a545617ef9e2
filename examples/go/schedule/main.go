// Schedule makes the cluster enqueue a message every weekday morning. It also triggers one run now, and prints that task's ID.
//
//	go run ./examples/go/schedule
package main

import (
	"context"
	"fmt"
	"os"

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

	// Put creates or replaces the schedule, so an application can call it at every start. The server fills in the placeholder.
	digest := mail.Send{To: "team@example.com", Subject: "Digest of {{nominal_time}}"}
	_, err = c.Schedules().Put(ctx, "digest", "0 8 * * MON-FRI", digest,
		client.InZone("Europe/Berlin"),
		client.TaskOptions(client.Queue(mail.Queue)))
	if err != nil {
		return err
	}
	id, err := c.Schedules().Trigger(ctx, "digest")
	if err != nil {
		return err
	}
	fmt.Println(id)
	return nil
}
