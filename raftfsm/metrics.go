package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/task"
)

// A member's metrics are of two kinds. The code updates the histograms and counters in the metrics
// type as events happen. Gauges read the node's state when they are scraped, so register adds them
// once the node exists.
//
// docs/METRICS.md lists every metric.

// metrics holds the node's Prometheus collectors.
type metrics struct {
	registerer prometheus.Registerer  // may be nil
	collectors []prometheus.Collector // everything that register registers

	// Writes and reads.
	entryBytes     prometheus.Histogram
	entryCommands  prometheus.Histogram
	proposeSeconds prometheus.Histogram
	appendSeconds  prometheus.Histogram
	commitSeconds  prometheus.Histogram
	commitSteps    struct{ take, majority, own prometheus.Observer }
	applySeconds   prometheus.Histogram
	readSeconds    prometheus.Histogram
	overloads      prometheus.Counter

	// Checkpoints, snapshots and restores.
	checkpointSeconds prometheus.Histogram
	checkpointFails   prometheus.Counter
	throttled         prometheus.Counter
	installs          prometheus.Counter
	installSeconds    prometheus.Histogram
	sendSeconds       prometheus.Histogram
	restores          prometheus.Counter
	staleEntries      prometheus.Counter

	// Worker sessions.
	expiredSessions prometheus.Counter
	pauses          prometheus.Counter

	mismatches prometheus.Counter // of state hashes
	vacuumMetrics
}

func newMetrics(registerer prometheus.Registerer) *metrics {
	m := &metrics{registerer: registerer}
	m.vacuumMetrics = newVacuumMetrics(m)
	m.createRequestMetrics()
	m.createCommitMetrics()
	m.createStateFileMetrics()

	m.expiredSessions = m.counter("rowlock_sessions_expired_total",
		"Worker sessions that this member expired as leader because heartbeats stopped.")
	m.pauses = m.counter("rowlock_session_pauses_total",
		"Times that all session TTLs were reset after a pause of the process or its leader lease.")
	m.mismatches = m.counter("rowlock_state_hash_mismatch_total",
		"Times that members were found to have diverged at the same entry.")
	return m
}

// createRequestMetrics creates the metrics of proposing and applying entries, and of reads.
func (m *metrics) createRequestMetrics() {
	m.entryBytes = m.histogram("rowlock_entry_bytes",
		"Size of the log entries proposed. Leader only.",
		prometheus.ExponentialBuckets(64, 4, 8)) // 64 bytes to 1 MiB
	m.entryCommands = m.histogram("rowlock_entry_commands",
		"Commands in the log entries proposed. Leader only.",
		prometheus.ExponentialBuckets(1, 2, 12)) // 1 to 2,048
	m.proposeSeconds = m.histogram("rowlock_propose_seconds",
		"Time from an entry's first command to its results. Leader only.",
		seconds())
	m.overloads = m.counter("rowlock_propose_overloads_total",
		"Proposals rejected because too many were pending. Leader only.")
	m.applySeconds = m.histogram("rowlock_apply_seconds",
		"Time to apply an entry.",
		seconds())
	m.readSeconds = m.histogram("rowlock_read_wait_seconds",
		"Time until a linearizable read may begin. Leader only.",
		seconds())
}

// createCommitMetrics creates the metrics of replicating and committing entries.
func (m *metrics) createCommitMetrics() {
	m.appendSeconds = m.histogram("rowlock_raft_append_seconds",
		"Round-trip time of replicating entries to a follower, including its write. Leader only.",
		seconds())
	m.commitSeconds = m.histogram("rowlock_raft_commit_seconds",
		"Time from submitting an entry to Raft until it is committed and ready to apply. "+
			"Leader only.",
		seconds())

	steps := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "rowlock_raft_commit_step_seconds",
		Help: "Steps of `rowlock_raft_commit_seconds`: `take` until Raft accepts the entry, " +
			"`majority` until a quorum has stored it, `own` until the leader has stored it too. " +
			"Leader only.",
		Buckets: seconds(),
	}, []string{"step"})
	m.collectors = append(m.collectors, steps)
	m.commitSteps.take = steps.WithLabelValues("take")
	m.commitSteps.majority = steps.WithLabelValues("majority")
	m.commitSteps.own = steps.WithLabelValues("own")
}

// createStateFileMetrics creates the metrics of checkpoints, snapshots and restores.
func (m *metrics) createStateFileMetrics() {
	m.checkpointSeconds = m.histogram("rowlock_checkpoint_cycle_seconds",
		"Duration of a checkpoint, from freezing the state to commit.",
		seconds())
	m.checkpointFails = m.counter("rowlock_checkpoint_failures_total",
		"Checkpoints that failed for lack of disk space. They are retried.")
	m.throttled = m.counter("rowlock_apply_throttled_total",
		"Times that applying entries waited for a checkpoint.")

	m.installs = m.counter("rowlock_snapshot_installs_total",
		"Snapshots installed from the leader.")
	m.installSeconds = m.histogram("rowlock_snapshot_install_seconds",
		"Time to receive and install a snapshot from the leader.",
		transferSeconds())
	m.sendSeconds = m.histogram("rowlock_snapshot_send_seconds",
		"Time to send a snapshot, until the follower has loaded it or failed. Leader only.",
		transferSeconds())

	m.restores = m.counter("rowlock_restores_total",
		"Backup restores applied.")
	m.staleEntries = m.counter("rowlock_restore_passed_over_entries_total",
		"Log entries proposed before a restore and committed after it. "+
			"They have no effect, and their requests fail.")
}

// committed records the commit latency of an entry. The arguments are the times at which the entry
// was submitted to raft, appended to the log, reported as committed by raft, and known to be on
// this member's disk.
func (m *metrics) committed(submitted, appended, agreed, written time.Time) {
	m.commitSeconds.Observe(written.Sub(submitted).Seconds())
	m.commitSteps.take.Observe(appended.Sub(submitted).Seconds())
	m.commitSteps.majority.Observe(agreed.Sub(appended).Seconds())
	m.commitSteps.own.Observe(written.Sub(agreed).Seconds())
}

// seconds returns histogram buckets from 50 µs to 13 s.
func seconds() []float64 { return prometheus.ExponentialBuckets(0.00005, 2, 19) }

// transferSeconds returns histogram buckets from 10 ms to 11 min, for transfers of the whole state.
func transferSeconds() []float64 { return prometheus.ExponentialBuckets(0.01, 2, 17) }

func (m *metrics) histogram(name, help string, buckets []float64) prometheus.Histogram {
	h := prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets})
	m.collectors = append(m.collectors, h)
	return h
}

func (m *metrics) counter(name, help string) prometheus.Counter {
	c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	m.collectors = append(m.collectors, c)
	return c
}

// gauge adds a gauge that calls value at each scrape.
func (m *metrics) gauge(name, help string, value func() float64) {
	gauge := prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
	m.collectors = append(m.collectors, gauge)
}

// register adds the node's gauges and registers all collectors. If it fails, none stays registered.
func (m *metrics) register(n *Node) error {
	m.raftGauges(n)
	m.logGauges(n)
	m.collectors = append(m.collectors,
		n.leaderHealth.handovers,
		newMemberCollector(n),
		newMemoryCollector(n.memory),
		newQuotaCollector(n.quotas),
	)
	m.scheduleGauges(n)
	m.archiveGauges(n)
	m.diskGauges(n)
	m.paceCounter(n)
	m.stateFileGauges(n)
	m.clusterGauges(n)

	if m.registerer == nil {
		return nil
	}
	for i, collector := range m.collectors {
		if err := m.registerer.Register(collector); err != nil {
			m.collectors = m.collectors[:i] // those that were registered
			m.unregister()
			return err
		}
	}
	return nil
}

func (m *metrics) unregister() {
	if m.registerer == nil {
		return
	}
	for _, c := range m.collectors {
		m.registerer.Unregister(c)
	}
}

// stateFileGauges adds the gauges that show whether this member keeps its state file up to date.
func (m *metrics) stateFileGauges(n *Node) {
	m.gauge("rowlock_state_index",
		"Index of the last entry included in the state file.",
		func() float64 { return float64(n.store.Position().Index) })
	m.gauge("rowlock_checkpoint_last_timestamp_seconds",
		"Unix time at which the state file was last up to date, "+
			"even if there was nothing to write.",
		func() float64 { return float64(n.checkpoints.upToDateAt.Load()) / float64(time.Second) })
	m.gauge("rowlock_degraded",
		"1 while the member lacks the disk space to accept new tasks or write its state file.",
		func() float64 { return oneIf(n.checkpoints.degraded() != "" || n.space.Short() != nil) })
}

// clusterGauges adds the gauges for the cluster's suspension, timeline and clock.
func (m *metrics) clusterGauges(n *Node) {
	m.gauge("rowlock_suspended",
		"1 while the cluster is suspended, from a restore or recovery until `rowlock cluster resume`. "+
			"Aggregate with `max`.",
		func() float64 {
			var suspended bool
			n.replica.read(func(state task.View) { _, suspended = state.Suspended() })
			return oneIf(suspended)
		})
	m.gauge("rowlock_timeline",
		"The cluster's timeline: 0 initially, and higher after each restore. Aggregate with `max`.",
		func() (id float64) {
			n.replica.read(func(state task.View) { id = float64(state.Timeline().ID) })
			return id
		})
	m.gauge("rowlock_clock_offset_seconds",
		"How far the clock for log entries is ahead of the voters' clocks; 0 on followers. "+
			"Leader only.",
		func() float64 {
			if !n.leadership.serving() {
				return 0
			}
			return n.leadership.clock.Offset().Seconds()
		})
}

// raftGauges adds gauges that read this member's Raft state at scrape time. They must not wait for
// raft's main goroutine, which may be stalled.
func (m *metrics) raftGauges(n *Node) {
	opened := time.Now()
	m.gauge("rowlock_raft_leader",
		"1 on the active leader. The sum over all members is 1, or briefly 0.",
		func() float64 { return oneIf(n.leadership.serving()) })
	m.gauge("rowlock_raft_state",
		"0 follower, 1 candidate, 2 leader, 3 shut down.",
		func() float64 { return float64(n.raft.State()) })
	m.gauge("rowlock_raft_term",
		"Current Raft term. Each election increases it.",
		func() float64 { return float64(n.raft.CurrentTerm()) })
	m.gauge("rowlock_raft_last_contact_seconds",
		"Time since the last contact with the leader, or since startup; 0 on the leader.",
		func() float64 { return sinceContact(n.raft, opened).Seconds() })
	m.gauge("rowlock_raft_voters",
		"Voters known to this member.",
		func() float64 { return float64(n.countMembers(raft.Voter)) })
	m.gauge("rowlock_raft_standbys",
		"Standbys known to this member.",
		func() float64 { return float64(n.countMembers(raft.Nonvoter)) })
}

// logGauges adds the gauges for this member's log and its progress in applying it. Like raftGauges,
// they must not wait for raft's main goroutine.
func (m *metrics) logGauges(n *Node) {
	m.gauge("rowlock_raft_last_index",
		"Last entry in the log.",
		func() float64 { return float64(n.raft.LastIndex()) })
	m.gauge("rowlock_raft_commit_index",
		"Last entry known to be committed.",
		func() float64 { return float64(n.raft.CommitIndex()) })
	m.gauge("rowlock_raft_applied_index",
		"Last entry applied. The difference from the leader's commit index is the member's lag.",
		func() float64 { return float64(n.replica.applied.index.Load()) })
	m.gauge("rowlock_raft_behind_seconds",
		"How long the member has been missing an entry that the leader has applied; "+
			"0 if it is up to date or is the leader.",
		func() float64 {
			behind, _ := n.peerMonitor.ownLag(n.progress(), time.Now())
			return behind.Seconds()
		})
	m.gauge("rowlock_raft_log_entries",
		"Number of entries in the log.",
		func() float64 { return float64(n.log.Entries()) })
	m.gauge("rowlock_raft_log_age_seconds",
		"Age of the oldest entry in the log. A member that is further behind needs a snapshot.",
		func() float64 { return n.log.age().Seconds() })
}

// sinceContact returns the time since this member last heard from a leader, or since it was opened.
// It returns 0 on the leader.
func sinceContact(r *raft.Raft, opened time.Time) time.Duration {
	if r.State() == raft.Leader {
		return 0
	}
	heard := r.LastContact() // zero before the first contact
	if heard.Before(opened) {
		heard = opened
	}
	return max(time.Since(heard), 0)
}

// countMembers returns the number of voters or standbys.
func (n *Node) countMembers(suffrage raft.ServerSuffrage) (members int) {
	for _, server := range n.servers() {
		if server.Suffrage == suffrage {
			members++
		}
	}
	return members
}

// maxUndated is the number of oldest entries that age searches for a timestamp. The bootstrap entry
// has none, and neither has a placeholder, which replaces an entry that conflicts with a snapshot.
const maxUndated = 8

// age returns the age of the oldest entry that has a timestamp, or 0 if there is none. The
// timestamp comes from the leader that appended the entry.
func (l *raftLog) age() time.Duration {
	first, err := l.FirstIndex()
	if err != nil || first == 0 {
		return 0
	}

	for i := first; i < first+maxUndated; i++ {
		// Bypass l.GetLog, which stops the node if the entry is corrupt. This entry may never be
		// needed again.
		var entry raft.Log
		if err := l.LogStore.GetLog(i, &entry); err != nil {
			return 0
		}
		if !entry.AppendedAt.IsZero() {
			return max(time.Since(entry.AppendedAt), 0)
		}
	}
	return 0
}

// diskGauges adds the gauges for disk usage. They report 0 if the file system cannot be queried.
func (m *metrics) diskGauges(n *Node) {
	m.gauge("rowlock_output_bytes",
		"Disk space used by task output on this member. See `--task-output-size`.",
		func() float64 { return float64(n.OutputBytes()) })
	m.gauge("rowlock_disk_free_bytes",
		"Available bytes on the data directory's file system.",
		func() float64 {
			free, _, err := disk.Space(n.config.DataDir)
			if err != nil {
				return 0
			}
			return float64(free)
		})
	m.gauge("rowlock_disk_size_bytes",
		"Size of the data directory's file system.",
		func() float64 {
			_, total, err := disk.Space(n.config.DataDir)
			if err != nil {
				return 0
			}
			return float64(total)
		})
}

// paceCounter adds the counter for the time that backups spent throttled.
func (m *metrics) paceCounter(n *Node) {
	options := prometheus.CounterOpts{
		Name: "rowlock_backup_paced_seconds_total",
		Help: "Time that state copies for backups and checks spent throttled. See `--backup-rate`.",
	}
	waited := func() float64 { return n.pacer.Waited().Seconds() }
	m.collectors = append(m.collectors, prometheus.NewCounterFunc(options, waited))
}

// scheduleGauges adds the gauges for the number of schedules and their delay.
func (m *metrics) scheduleGauges(n *Node) {
	m.gauge("rowlock_schedules",
		"Number of schedules. Leader only.",
		func() float64 {
			if !n.leadership.serving() {
				return 0
			}
			var count int
			n.replica.read(func(state task.View) { count = state.ScheduleCount() })
			return float64(count)
		})
	m.gauge("rowlock_schedule_lag_seconds",
		"Delay of the oldest due tick, or 0 if none is late. Leader only.",
		func() float64 { return n.scheduleLag().Seconds() })
}

// scheduleLag returns how long the oldest due tick (an occurrence of a schedule) has been waiting.
// It returns 0 if no tick is due, and on a member that is not the leader.
func (n *Node) scheduleLag() time.Duration {
	if !n.leadership.serving() {
		return 0
	}

	var due task.Time
	var ok bool
	n.replica.read(func(state task.View) { due, ok = state.NextSchedule() })
	if !ok {
		return 0
	}
	lag := time.Duration(n.leadership.clock.Now()-due) * time.Microsecond
	return max(lag, 0)
}
