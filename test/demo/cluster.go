package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/rowlock/rowlock/internal/test/cluster"
)

// startCluster starts the servers. If it fails, nothing is left running.
func (d *demo) startCluster(ctx context.Context) (err error) {
	if d.cluster, err = cluster.New(d.binary, d.work, d.members, "--advertise-host", "127.0.0.1"); err != nil {
		return err
	}
	for i, m := range d.cluster.Members {
		m.ID = name(i)
	}
	if d.members == 1 {
		d.say("Starting a server")
		d.cluster.Customize = func(i int, cmd *cluster.Command) {
			cmd.Args = []string{"dev", "--data-dir", d.cluster.Members[i].DataDir}
		}
	} else {
		d.say("Starting a cluster of %d members", d.members)
	}
	if err := d.cluster.Start(ctx); err != nil {
		return errors.Join(err, d.cluster.Close())
	}
	return nil
}

// name returns the node ID of member i.
func name(i int) string { return fmt.Sprintf("n%d", i+1) }

// stopCluster stops all servers gracefully. If the demo failed, the returned error includes their logs.
func (d *demo) stopCluster(failed bool) error {
	var errs []error
	for i := range d.members {
		errs = append(errs, stopProcess(d.cluster.Node(i).Process))
	}
	if failed {
		errs = append(errs, errors.New(d.cluster.Logs()))
	}
	return errors.Join(append(errs, d.cluster.Close())...)
}
