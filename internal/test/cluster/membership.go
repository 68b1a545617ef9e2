package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/internal/test/process"
)

// Membership is the output of `rowlock cluster members`, by member ID.
type Membership map[string]Status

// Status is the state of one member.
type Status struct {
	ID       string `json:"id"`
	ServerID string `json:"server_id"`
	Role     string `json:"role"`
	Leader   bool   `json:"leader"`
	Healthy  bool   `json:"healthy"`
}

// Await queries the membership at addr, a comma-separated list of API addresses, until it satisfies cond.
func (c *Cluster) Await(ctx context.Context, addr string, cond func(Membership) bool) (Membership, error) {
	args := append([]string{"cluster", "members", "-o", "json", "--addr", addr, "--call-timeout", "5s"}, c.ClientFlags...)
	var members Membership
	err := Until(ctx, c.Timeout, func(ctx context.Context) (bool, error) {
		code, stdout, stderr, err := process.Run(ctx, c.Binary, process.Options{Args: args})
		if err != nil {
			return false, err
		}
		if code != 0 {
			return false, fmt.Errorf("list members: exit code %d: %s", code, stderr)
		}
		var list []Status
		if err := json.Unmarshal([]byte(stdout), &list); err != nil {
			return false, err
		}
		members = Membership{}
		for _, m := range list {
			members[m.ID] = m
		}
		return cond(members), fmt.Errorf("got members %+v", list)
	})
	return members, err
}

// AwaitVoters waits until addr reports exactly n members, all of them healthy voters, and one leader.
func (c *Cluster) AwaitVoters(ctx context.Context, addr string, n int) (Membership, error) {
	members, err := c.Await(ctx, addr, func(members Membership) bool {
		leaders := 0
		for _, m := range members {
			if m.Role != "voter" || !m.Healthy {
				return false
			}
			if m.Leader {
				leaders++
			}
		}
		return leaders == 1 && len(members) == n
	})
	if err != nil {
		return nil, fmt.Errorf("wait for %d healthy voters: %w", n, err)
	}
	return members, nil
}

// Leader waits until addr reports a leader, and returns its index in Members.
func (c *Cluster) Leader(ctx context.Context, addr string) (int, error) {
	var leader int
	_, err := c.Await(ctx, addr, func(members Membership) bool {
		leader = slices.IndexFunc(c.Members, func(m *Member) bool { return members[m.ID].Leader })
		return leader >= 0
	})
	if err != nil {
		return 0, fmt.Errorf("wait for a leader: %w", err)
	}
	return leader, nil
}
