package render

import (
	"fmt"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Cluster is the state of the cluster, as one member sees it.
type Cluster struct {
	ClusterID       string     `json:"cluster_id"`
	NodeID          string     `json:"node_id"`
	Role            string     `json:"role"`
	LeaderID        string     `json:"leader_id"`
	LeaderAddress   string     `json:"leader_address"`
	Term            uint64     `json:"term"`
	CommitIndex     uint64     `json:"commit_index"`
	AppliedIndex    uint64     `json:"applied_index"`
	CheckpointIndex uint64     `json:"checkpoint_index"`
	Version         string     `json:"version"`
	TimeZoneData    string     `json:"time_zone_data,omitempty"`
	FeatureLevel    uint32     `json:"feature_level"`
	SupportedLevel  uint32     `json:"supported_level"`
	MaxFeatureLevel uint32     `json:"max_feature_level,omitempty"`
	StateTime       *time.Time `json:"state_time"`
	LiveTasks       uint64     `json:"live_tasks"`
	StateBytes      uint64     `json:"state_bytes"`
	LogBytes        uint64     `json:"log_bytes"`
	Degraded        string     `json:"degraded,omitempty"`
	SuspendedSince  *time.Time `json:"suspended_since,omitempty"`
	SuspendedWhy    string     `json:"suspended_why,omitempty"`
	Timeline        Timeline   `json:"timeline"`
	Members         []Member   `json:"members"`
	Archive         *Archive   `json:"archive,omitempty"`
	HTTPAddress     string     `json:"http_address,omitempty"`
	WallTime        *time.Time `json:"wall_time,omitempty"`
	Condition       *Condition `json:"condition,omitempty"`
}

// Archive is the status of the continuous log archive.
type Archive struct {
	Destination string     `json:"destination"`
	Active      bool       `json:"active"` // the responding member is archiving the log
	Index       uint64     `json:"index"`
	Time        *time.Time `json:"time"`
	LagSeconds  float64    `json:"lag_seconds"`
	LastSuccess *time.Time `json:"last_success"`
	Problem     string     `json:"problem,omitempty"`
}

// line describes the status in one line. It includes the lag only if the member is archiving,
// because only the leader knows it.
func (a *Archive) line(now time.Time) string {
	if a == nil {
		return ""
	}
	text := "to " + a.Destination + ": "
	switch {
	case a.Index == 0:
		text += "nothing yet"
	case a.Time != nil:
		text += fmt.Sprintf("up to entry %d, %s", a.Index, Clock(a.Time, now))
	default:
		text += fmt.Sprintf("up to entry %d", a.Index)
	}
	if a.Active {
		text += fmt.Sprintf("; lag %.1f s", a.LagSeconds)
	}
	if a.Problem != "" {
		text += "; failing: " + a.Problem
	}
	return text
}

// Timeline is a period of the cluster's history that starts at bootstrap or at a restore.
type Timeline struct {
	ID     string     `json:"id"`
	Parent string     `json:"parent,omitempty"`
	Index  uint64     `json:"index,omitempty"`
	Time   *time.Time `json:"time,omitempty"`
}

func (l Timeline) text(now time.Time) string {
	if l.Parent == "" {
		return l.ID
	}
	return fmt.Sprintf("%s, restored from %s at entry %d, %s", l.ID, l.Parent, l.Index, Clock(l.Time, now))
}

// suspension describes the cluster's suspension and how to resume. It returns "" if the cluster is
// not suspended.
func (c Cluster) suspension(now time.Time) string {
	if c.SuspendedSince == nil {
		return ""
	}
	text := "since " + Clock(c.SuspendedSince, now)
	if c.SuspendedWhy != "" {
		text += " (" + c.SuspendedWhy + ")"
	}
	return text + ": 'rowlock cluster resume' resumes it"
}

// Member is a member of the cluster.
type Member struct {
	ID       string `json:"id"`
	ServerID string `json:"server_id"`
	Address  string `json:"address"`
	Role     string `json:"role"`
	Leader   bool   `json:"leader"`
	Problem  string `json:"problem,omitempty"`
}

// NewCluster converts a status response.
func NewCluster(s *rowlockv1.GetStatusResponse) Cluster { return one[Cluster](s) }

// Table adds the cluster's status to t.
func (c Cluster) Table(t *Table, now time.Time) {
	t.Pair("cluster", c.ClusterID)
	t.Pair("answered by", fmt.Sprintf("%s (%s), version %s", c.NodeID, c.Role, orDash(c.Version)))
	t.Pair("leader", fmt.Sprintf("%s at %s, term %d", orDash(c.LeaderID), orDash(c.LeaderAddress), c.Term))
	t.Pair("log", fmt.Sprintf("committed %d, applied %d, in the state file %d; %s", c.CommitIndex, c.AppliedIndex, c.CheckpointIndex, Size(c.LogBytes)))
	t.Pair("state", fmt.Sprintf("%s live, %s", Count(c.LiveTasks, "task"), Size(c.StateBytes)))
	t.Pair("feature level", fmt.Sprintf("%d; this member supports %d", c.FeatureLevel, c.SupportedLevel))
	if c.MaxFeatureLevel != 0 {
		t.Pair("max feature level", fmt.Sprint(c.MaxFeatureLevel))
	}
	t.Pair("time zones", c.TimeZoneData)
	t.Pair("state time", Clock(c.StateTime, now))
	t.Pair("timeline", c.Timeline.text(now))
	t.Pair("suspended", c.suspension(now))
	t.Pair("degraded", c.Degraded)
	t.Pair("archive", c.Archive.line(now))
	for _, m := range c.Members {
		role := m.Role
		if m.Leader {
			role += ", leader"
		}
		line := fmt.Sprintf("%s at %s (%s)", m.ID, orDash(m.Address), role)
		if m.Problem != "" {
			line += ": " + m.Problem
		}
		t.Pair("member", line)
	}
}
