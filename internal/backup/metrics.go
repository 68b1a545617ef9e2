package backup

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// The values of the failure counter's step label.
const (
	stepLook      = "look" // listing the destination
	stepSave      = "save"
	stepVerify    = "verify"
	stepVerifyLog = "verify_log"
	stepPrune     = "prune"
)

// metrics are the backup schedule's metrics. Except for the failure counter, they are exported only
// while this member is the leader, because only the leader keeps them current.
type metrics struct {
	failures *prometheus.CounterVec

	success, verified, logVerified, since, foreignDesc, trialRestores, unverifiableDesc, size, duration *prometheus.Desc

	// archivesLog is set if the log is archived at the same destination, and restores if backups
	// are test-restored. Register sets both once.
	archivesLog, restores bool

	mu           sync.Mutex // guards the rest
	leads        bool
	foreign      bool      // the destination holds a different history
	last         time.Time // when the newest good backup was taken; zero if there is none
	lastVerified time.Time
	// lastLogVerified is the state time up to which a test replay of the log succeeded.
	lastLogVerified time.Time
	restorableSince time.Time // the start of the continuous recovery window
	unverifiable    int       // the number of full backups that this member's keys cannot verify
	bytes           int64
	took            time.Duration // the duration of the last backup that this member saved

	// inherited is what the previous leader knew as last. It is exported until this leader has read
	// the destination.
	inherited time.Time

	checked, unused bool     // see Status
	failure         *Failure // nil until this leader has a result of its own
}

func newMetrics() *metrics {
	desc := func(name, help string) *prometheus.Desc { return prometheus.NewDesc(name, help, nil, nil) }
	m := &metrics{
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "rowlock_backup_failures_total", Help: "Failed backup steps on this member: `look` (listing the destination), " +
				"`save`, `verify`, `verify_log`, `prune`.",
		}, []string{"step"}),
		success: desc("rowlock_backup_last_success_timestamp_seconds", "Unix time of the newest valid full backup at the destination, "+
			"or 0 if there is none. Leader only."),
		verified: desc("rowlock_backup_last_verified_timestamp_seconds", "Unix time of the newest full backup that passed a test "+
			"restore, on a server or with `rowlock backup verify`, or 0 if there is none. Leader only."),
		logVerified: desc("rowlock_backup_log_verified_timestamp_seconds",
			"Unix time up to which a test replay of the archived log succeeded, or 0. "+
				"Requires `--archive-to` with the same destination. Leader only."),
		since: desc("rowlock_backup_restorable_since_timestamp_seconds",
			"Unix time at which the continuous recovery window starts, or 0. Requires `--archive-to` with the same destination; "+
				"`--archive-keep` sets the window. Leader only."),
		foreignDesc: desc("rowlock_backup_other_history",
			"1 while the destination has backups of a different history with this cluster's ID, "+
				"for example from a copied data directory. Nothing is written or removed there. Leader only."),
		trialRestores: desc("rowlock_backup_trial_restores",
			"1 if each backup is test-restored. 0 if backups are encrypted and `--backup-identity` is not set, "+
				"so that only the upload is checked. Leader only."),
		unverifiableDesc: desc("rowlock_backup_unverifiable",
			"Full backups at the destination that have other keys or cannot be opened. Pruning keeps them and their log. Leader only."),
		size: desc("rowlock_backup_last_size_bytes", "Size of the newest valid full backup at the destination. Leader only."),
		duration: desc("rowlock_backup_last_duration_seconds", "Duration of this member's last scheduled full backup, "+
			"or 0 if it has saved none. Leader only."),
	}
	for _, step := range []string{stepLook, stepSave, stepVerify, stepVerifyLog, stepPrune} {
		m.failures.WithLabelValues(step)
	}
	return m
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(to chan<- *prometheus.Desc) {
	m.failures.Describe(to)
	for _, d := range []*prometheus.Desc{
		m.success, m.verified, m.logVerified, m.since, m.foreignDesc, m.trialRestores, m.unverifiableDesc, m.size, m.duration,
	} {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(to chan<- prometheus.Metric) {
	m.failures.Collect(to)
	m.mu.Lock()
	defer m.mu.Unlock()
	gauge := func(d *prometheus.Desc, v float64) { to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v) }
	if !m.leads {
		if !m.inherited.IsZero() {
			gauge(m.success, unix(m.inherited))
		}
		return
	}
	gauge(m.success, unix(m.last))
	gauge(m.verified, unix(m.lastVerified))
	if m.archivesLog {
		gauge(m.logVerified, unix(m.lastLogVerified))
		gauge(m.since, unix(m.restorableSince))
	}
	gauge(m.foreignDesc, flag(m.foreign))
	gauge(m.trialRestores, flag(m.restores))
	gauge(m.unverifiableDesc, float64(m.unverifiable))
	gauge(m.size, float64(m.bytes))
	gauge(m.duration, m.took.Seconds())
}

func flag(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}

func unix(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.UnixMilli()) / 1000
}

func (m *metrics) set(fn func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	fn()
}
