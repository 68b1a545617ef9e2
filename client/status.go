package client

import (
	"context"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Status is one member's view of the cluster.
type Status struct {
	ClusterID       string    `json:"cluster_id"`
	NodeID          string    `json:"node_id"`
	Role            string    `json:"role"` // leader, follower, candidate
	LeaderID        string    `json:"leader_id"`
	LeaderAddress   string    `json:"leader_address"`
	Term            uint64    `json:"term"`
	CommitIndex     uint64    `json:"commit_index"`
	AppliedIndex    uint64    `json:"applied_index"`
	CheckpointIndex uint64    `json:"checkpoint_index"`
	Version         string    `json:"version"`
	FeatureLevel    int       `json:"feature_level"`   // the level that the cluster uses
	SupportedLevel  int       `json:"supported_level"` // the highest level that this member supports
	StateTime       time.Time `json:"state_time,omitzero"`
	Members         []Member  `json:"members"`
	LiveTasks       uint64    `json:"live_tasks"`
	StateBytes      uint64    `json:"state_bytes"`
	LogBytes        uint64    `json:"log_bytes"`
	// Degraded is the reason why new tasks are refused, such as a full disk. It is empty otherwise.
	Degraded string `json:"degraded,omitempty"`
	// SuspendedSince is zero unless the cluster is suspended, and SuspendedWhy is the reason.
	SuspendedSince time.Time `json:"suspended_since,omitzero"`
	SuspendedWhy   string    `json:"suspended_why,omitempty"`
	// MaxFeatureLevel is this member's --max-feature-level, or 0.
	MaxFeatureLevel int    `json:"max_feature_level,omitempty"`
	HTTPAddress     string `json:"http_address,omitempty"`
}

// Member is a member of the cluster.
type Member struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Role    string `json:"role"` // voter, standby
	Leader  bool   `json:"leader"`
}

// Status returns the status of the member that the client is connected to.
func (c *Client) Status(ctx context.Context) (*Status, error) {
	p, err := c.cluster.GetStatus(ctx, &rowlockv1.GetStatusRequest{})
	return one[Status](p, err)
}

// ResumeCluster lets a cluster dispatch tasks after a restore has suspended it, and reports whether
// it was suspended; see Status.SuspendedSince. Overdue work then proceeds as after an outage. It
// needs the admin role.
func (c *Client) ResumeCluster(ctx context.Context) (resumed bool, err error) {
	p, err := c.cluster.ResumeCluster(ctx, &rowlockv1.ResumeClusterRequest{})
	return p.GetResumed(), err
}
