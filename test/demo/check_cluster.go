package main

import (
	"context"
	"fmt"

	"github.com/rowlock/rowlock/client"
)

// checkCluster checks that every member has all results after the failover.
func (d *demo) checkCluster(ctx context.Context, list []item, o *outage) error {
	if o == nil {
		return nil
	}
	if err := d.checkProbes(ctx, o.acks); err != nil {
		return err
	}
	leader, err := d.awaitAgreement(ctx)
	if err != nil {
		return err
	}
	err = d.eachMember(func(_ int, c *client.Client) error {
		own := client.Query{Queue: queue, States: []client.State{client.Completed}, Stale: true, OmitPayload: true, PageSize: 1000}
		completed := 0
		for _, err := range c.List(ctx, own) {
			if err != nil {
				return err
			}
			completed++
		}
		if completed != len(list) {
			return fmt.Errorf("has %d completed tasks, want %d", completed, len(list))
		}
		return nil
	})
	if err != nil {
		return err
	}
	d.say("All %d members follow %s, and each has the %d results; all %d probes that were acknowledged are there",
		d.members, leader, len(list), len(o.acks))
	return nil
}

// checkProbes checks that every acknowledged probe exists, and that none was enqueued twice.
func (d *demo) checkProbes(ctx context.Context, acks []ack) error {
	there := map[string]bool{}
	numbers := map[string]string{}
	for task, err := range d.client.List(ctx, client.Query{Queue: probeQueue, PageSize: 1000}) {
		if err != nil {
			return err
		}
		number := string(task.Payload)
		if other, ok := numbers[number]; ok {
			return fmt.Errorf("probe %s was enqueued twice: %s and %s", number, other, task.ID)
		}
		there[task.ID], numbers[number] = true, task.ID
	}
	for _, a := range acks {
		if !there[a.id] {
			return fmt.Errorf("probe %s was acknowledged at %s and is lost", a.id, a.at)
		}
	}
	return nil
}
