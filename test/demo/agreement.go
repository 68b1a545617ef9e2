package main

import (
	"context"
	"fmt"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
)

// awaitAgreement waits until all members are voters that agree on the leader, and each has applied every entry that any member had
// committed at the previous check. It returns the leader's ID.
func (d *demo) awaitAgreement(ctx context.Context) (leader string, err error) {
	var committed uint64
	err = cluster.Until(ctx, cluster.DefaultTimeout, func(ctx context.Context) (bool, error) {
		views, err := d.views(ctx)
		if err != nil {
			return false, err
		}
		previous := committed
		for _, v := range views {
			committed = max(committed, v.CommitIndex)
		}
		leader, err = views[0].LeaderID, checkAgreement(views, previous)
		return err == nil && previous > 0, err
	})
	if err != nil {
		return "", fmt.Errorf("wait for the members to agree: %w", err)
	}
	return leader, nil
}

// checkAgreement returns an error that describes the first disagreement among the members, or nil.
func checkAgreement(views []*client.Status, committed uint64) error {
	for i, v := range views {
		switch {
		case v.NodeID != name(i):
			return fmt.Errorf("got a response from %s, want %s", v.NodeID, name(i))
		case v.LeaderID == "" || v.LeaderID != views[0].LeaderID:
			return fmt.Errorf("%s follows %q, %s follows %q", v.NodeID, v.LeaderID, views[0].NodeID, views[0].LeaderID)
		case v.AppliedIndex < committed:
			return fmt.Errorf("%s has applied %d of %d", v.NodeID, v.AppliedIndex, committed)
		case len(v.Members) != len(views):
			return fmt.Errorf("%s knows %d members of %d", v.NodeID, len(v.Members), len(views))
		}
		for _, m := range v.Members {
			if m.Role != "voter" {
				return fmt.Errorf("%s is a %s", m.ID, m.Role)
			}
		}
	}
	return nil
}

// views returns each member's status.
func (d *demo) views(ctx context.Context) ([]*client.Status, error) {
	views := make([]*client.Status, d.members)
	err := d.eachMember(func(i int, c *client.Client) (err error) {
		views[i], err = c.Status(ctx)
		return err
	})
	return views, err
}

// eachMember calls f for each member, with a client that contacts only that member.
func (d *demo) eachMember(f func(i int, c *client.Client) error) error {
	for i, addr := range d.cluster.Addrs() {
		c, err := client.New(client.Config{Addrs: []string{addr}, OneShot: true})
		if err != nil {
			return err
		}
		err = f(i, c)
		c.Close()
		if err != nil {
			return fmt.Errorf("%s: %w", name(i), err)
		}
	}
	return nil
}
