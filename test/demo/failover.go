package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rowlock/rowlock/internal/test/process"
)

// enoughProbes is the number of writes that must be acknowledged before the kill, and again after it.
const enoughProbes = 20

// outage describes the effect of the leader's death on writes.
type outage struct {
	acks   []ack         // the probes acknowledged before, during and after the outage
	length time.Duration // the longest time without an acknowledgment
}

// failover kills the leader halfway through the job, measures how long writes are unavailable, and restarts the member.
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
	d.say("Writes are acknowledged again, after a gap of %.2f s", o.length.Seconds())
	if err := d.restartMember(ctx, leader); err != nil {
		return nil, err
	}
	if o.acks, err = probe.all(); err != nil {
		return nil, err
	}
	d.say("While it rejoined, the longest gap between writes was %.2f s", longestGap(o.acks, over, time.Now()).Seconds())
	return o, nil
}

// killLeader kills the current leader and returns its index. It fails if the job has already finished.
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
	return leader, os.WriteFile(filepath.Join(d.work, "killed"), nil, 0o600) // the kindLast task waits for this file
}

// restartMember restarts the member and waits until it has caught up.
func (d *demo) restartMember(ctx context.Context, member int) error {
	d.say("Starting %s again, on its data directory", name(member))
	began := time.Now()
	if err := d.cluster.Start(ctx, member); err != nil {
		return err
	}
	leader, err := d.awaitAgreement(ctx)
	if err != nil {
		return err
	}
	d.say("After %.2f s it follows %s and has caught up", time.Since(began).Seconds(), leader)
	return nil
}
