package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rowlock/rowlock/test/process"
)

// enoughProbes is the number of writes that must be acknowledged before the kill, and again after it.
const enoughProbes = 20

// outage is what the death of a leader did to the writes.
type outage struct {
	acks   []ack         // those that were acknowledged around it
	length time.Duration // the longest time without any
}

// failover kills the leader in the middle of the job, measures how long no write is acknowledged, and starts the member
// again.
func (d *demo) failover(ctx context.Context, worker *process.Process, total int) (*outage, error) {
	leader, err := d.cluster.Leader(ctx, d.cluster.AddrList())
	if err != nil {
		return nil, err
	}
	probe, err := startProber(ctx, slices.Delete(d.cluster.Addrs(), leader, leader+1))
	if err != nil {
		return nil, err
	}
	defer probe.stop()
	if err := probe.await(ctx, enoughProbes); err != nil {
		return nil, err
	}
	if err := d.watch(ctx, worker, total, total/2); err != nil {
		return nil, err
	}
	killed := time.Now()
	if leader, err = d.killLeader(ctx, total); err != nil {
		return nil, err
	}
	if err := probe.await(ctx, enoughProbes); err != nil {
		return nil, fmt.Errorf("after the kill: %w", err)
	}
	over := time.Now()
	acks, err := probe.all()
	if err != nil {
		return nil, err
	}
	o := &outage{length: longestGap(acks, killed, over)}
	d.say("Writes are acknowledged again; between two of them passed %.2f s", o.length.Seconds())
	if err := d.bringBack(ctx, leader); err != nil {
		return nil, err
	}
	if o.acks, err = probe.all(); err != nil {
		return nil, err
	}
	d.say("While it came back, at most %.2f s passed between two writes", longestGap(o.acks, over, time.Now()).Seconds())
	return o, nil
}

// killLeader kills the member that leads by now, before the job is over, and says which it was.
func (d *demo) killLeader(ctx context.Context, total int) (int, error) {
	leader, err := d.cluster.Leader(ctx, d.cluster.AddrList())
	if err != nil {
		return 0, err
	}
	q, err := d.client.Queues().Get(ctx, queue)
	if err != nil {
		return 0, err
	}
	ended := int(q.CompletedTotal + q.DeadLetter)
	if ended == total {
		return 0, errors.New("the job was over before the leader was killed")
	}
	d.say("Killing the leader, %s, with kill -9: %d of %d tasks are done, %d are running", name(leader), ended, total, q.Running)
	if err := d.cluster.Node(leader).Kill(); err != nil {
		return 0, err
	}
	return leader, os.WriteFile(filepath.Join(d.work, "killed"), nil, 0o600) // kindLast waits for it
}

// bringBack starts the member again and waits until it has caught up.
func (d *demo) bringBack(ctx context.Context, member int) error {
	d.say("Starting %s again, on its data directory", name(member))
	began := time.Now()
	if err := d.cluster.Start(ctx, member); err != nil {
		return err
	}
	leader, err := d.awaitAgreement(ctx)
	if err != nil {
		return err
	}
	d.say("After %.2f s it follows %s, in step with the others", time.Since(began).Seconds(), leader)
	return nil
}
