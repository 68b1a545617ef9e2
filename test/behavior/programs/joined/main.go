// Joined is a Go application that opens one directory twice, as two of its versions do during a deploy, and keeps the feature level from
// rising. It prints what the second one observes after the first has stopped.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
)

// deploy enqueues a task on the old server, stops that, and reads the task through the next one.
func deploy(ctx context.Context, old, next *rowlock.Server) error {
	receipt, err := old.Client().Enqueue(ctx, client.Raw("mail", nil))
	if err := errors.Join(err, old.Close()); err != nil {
		return err
	}
	info, err := next.Client().Get(ctx, receipt.ID)
	if err != nil {
		return err
	}
	status, err := next.Client().Status(ctx)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(map[string]any{"kind": info.Kind, "state": info.State, "feature_level": status.FeatureLevel})
}

func run(ctx context.Context) error {
	config := rowlock.Config{Dir: "data", Join: true, MaxFeatureLevel: 14}
	old, err := rowlock.Open(ctx, config)
	if err != nil {
		return err
	}
	next, err := rowlock.Open(ctx, config)
	if err != nil {
		return errors.Join(err, old.Close())
	}
	return errors.Join(deploy(ctx, old, next), next.Close())
}

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
