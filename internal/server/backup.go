package server

import (
	"context"
	"encoding/json"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/task"
)

// backupAgreementTimeout is how long the members get to agree on the state of a scheduled backup.
const backupAgreementTimeout = 30 * time.Second

// attachBackups connects the backup schedule to the node. The schedule also verifies a log archive
// that shares its destination.
func attachBackups(c *Config, n *raftfsm.Node, r prometheus.Registerer) error {
	s := c.Backups
	log := c.Node.Archive
	configured := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "rowlock_backup_configured", Help: "1 if the member has `--backup-to`, " +
			"so that it backs up the cluster while it is the leader.",
	})
	if err := r.Register(configured); err != nil {
		return err
	}
	if s == nil {
		return nil
	}
	configured.Set(1)
	s.Source = backup.FromNode(n, c.Version, backupAgreementTimeout)
	s.ClusterID = func() string { return n.Status().ClusterID }
	s.Leads = func() bool {
		var suspended bool
		n.Inspect(func(state task.View) { _, suspended = state.Suspended() })
		return n.Serving() && !suspended
	}
	s.Unused = func() (unused bool) {
		n.Inspect(func(state task.View) { unused = raftfsm.Unused(state) })
		return unused
	}
	s.Failures = backupFailures{n}
	s.SameHistory = n.SameHistory
	s.Pace = n.BackupPacer()
	s.Now = n.Now
	s.Logger = c.Logger
	if log != nil && bucket.Same(log.Bucket, s.To) {
		s.Log = true
		s.LogEncrypted = len(log.Options.Recipients) > 0
		s.LogStarting = func() bool {
			a, _ := n.Archive()
			return !a.Active || (a.Index == 0 && a.Problem == "") // a failing archive must not stop the backups
		}
	}
	return s.Register(r)
}

func (c *Config) archiveConfiguredMetric() prometheus.Collector {
	gauge := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "rowlock_archive_configured",
		Help: "1 if the member has `--archive-to`, so that it archives the log while it is the leader.",
	})
	if c.Node.Archive != nil {
		gauge.Set(1)
	}
	return gauge
}

// protectBackups makes the member check and record its public keys at its destinations.
func protectBackups(c *Config) {
	admit := func(to bucket.Bucket, options ...archive.Options) func(context.Context, string, bool) error {
		return func(ctx context.Context, cluster string, record bool) error {
			return backup.ProtectionOf(options...).Admit(ctx, to, cluster, record, func(err error) {
				c.Logger.Warn("skipping the destination's record of keys", "to", to.String(), "error", err)
			})
		}
	}
	full := c.Backups
	log := c.Node.Archive
	if full != nil {
		full.Admit = admit(full.To, full.Archive)
	}
	if log != nil {
		log.Admit = admit(log.Bucket, log.Options)
	}
	if full != nil && log != nil && bucket.Same(log.Bucket, full.To) { // They share a record.
		full.Admit = admit(full.To, full.Archive, log.Options)
		log.Admit = full.Admit
	}
}

// backupStatus returns the API's source for the state of the scheduled backups, or nil if there are
// none.
func backupStatus(s *backup.Schedule) func() rpc.BackupStatus {
	if s == nil {
		return nil
	}
	return func() rpc.BackupStatus {
		st := s.Status()
		return rpc.BackupStatus{
			To: s.To.String(), Every: s.Every, Listed: st.Listed, Checked: st.Checked, Unused: st.Unused,
			Last: st.Last, Verified: st.Verified, Bytes: st.Bytes, Took: st.Took, Problem: st.Failure.String(), FailingSince: st.Failure.Since,
			Damaged: st.Failure.Damaged, LogVerified: st.LogVerified, RestorableSince: st.RestorableSince,
		}
	}
}

// backupFailureDocument names the document that exists while the scheduled backups are failing.
const backupFailureDocument = "backup-failure"

// backupFailures keeps the failure of the scheduled backups in the replicated state.
type backupFailures struct{ node *raftfsm.Node }

func (b backupFailures) Load() (f backup.Failure) {
	b.node.Inspect(func(state task.View) {
		if d, ok := state.Document(task.SpaceSetting, backupFailureDocument); ok {
			_ = json.Unmarshal(d.Body, &f) // the next attempt replaces an unreadable record
		}
	})
	return f
}

func (b backupFailures) Store(ctx context.Context, f backup.Failure) error {
	var c task.Command = &task.DeleteDocument{Space: task.SpaceSetting, Name: backupFailureDocument}
	if f.Step != "" {
		body, err := json.Marshal(f)
		if err != nil {
			return err
		}
		c = &task.PutDocument{Space: task.SpaceSetting, Name: backupFailureDocument, Body: body}
	}
	_, err := b.node.Propose(ctx, c)
	return err
}
