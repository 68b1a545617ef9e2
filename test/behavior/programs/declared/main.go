// Declared is a Go application with its own server. It declares its schedules twice, the second time with one fewer. It prints the names
// that it pruned, and then the schedules that the command finds through the server's socket.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
)

type report struct{}

func (report) Kind() string { return "report" }

func declare(ctx context.Context, c *client.Client) error {
	schedules := []client.DeclaredSchedule{
		{Name: "shop-kept", Expression: "0 1 29 2 *", Args: report{}},
		{Name: "shop-pruned", Expression: "0 2 29 2 *", Args: report{}},
	}
	options := client.SyncOptions{Prune: "shop-"}
	if _, err := c.Schedules().Sync(ctx, schedules, options); err != nil {
		return err
	}
	pruned, err := c.Schedules().Sync(ctx, schedules[:1], options)
	if err != nil {
		return err
	}
	list := exec.CommandContext(ctx, "rowlock", "schedule", "list", "--addr", rowlock.SocketAddr("data"), "-o", "json")
	list.Stderr = os.Stderr
	listed, err := list.Output()
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(map[string]any{"pruned": pruned, "listed": json.RawMessage(listed)})
}

func run(ctx context.Context) error {
	r, err := rowlock.Open(ctx, rowlock.Config{Dir: "data"})
	if err != nil {
		return err
	}
	return errors.Join(declare(ctx, r.Client()), r.Close())
}

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
