package server

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
)

// backupAgreementTimeout is how long the members get to agree on the state of a scheduled backup.
const backupAgreementTimeout = 30 * time.Second

// attachBackups connects the backup schedule to the node. The schedule also verifies a log archive that shares its destination.
func attachBackups(c *Config, n *raftfsm.Node, r prometheus.Registerer) error {
	s, log := c.Backups, c.Node.Archive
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
		n.Machine(func(m *task.Machine) { _, suspended = m.Suspended() })
		return n.Serving() && !suspended
	}
	s.Unused = func() (unused bool) {
		n.Machine(func(m *task.Machine) { unused = raftfsm.Unused(m) })
		return unused
	}
	s.SameHistory = n.SameHistory
	s.Pace = n.BackupPacer()
	s.Now, s.Logger = n.Now, c.Logger
	if log != nil && log.Bucket.String() == s.To.String() {
		s.Log, s.LogEncrypted = true, len(log.Options.Recipients) > 0
	}
	return s.Register(r)
}
