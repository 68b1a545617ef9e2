package raftfsm

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/raftfsm/clock"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

// The log archive is a continuous backup. The leader copies applied log entries to a bucket, called
// the destination, where they extend a full backup. A restore can then reach any point in between.
// Each restore starts a new timeline, which is archived separately. The "replicated position" is
// the last archived index that the leader has recorded in the state machine, where every member can
// read it.
//
// This file connects the archiver (archiver.go) to the Node: it creates the archiver, writes its
// full backups and reports its status. It also has the methods with which a client copies the log
// itself. Package logarchive defines the format of the archives.

// verdictTimeout is how long a full backup waits for a verdict: the state hash on which a majority
// of the voters agrees (consistency_checker.go).
const verdictTimeout = 30 * time.Second

// saveFull writes a full backup of this member's state to the archive destination. If the members
// do not confirm the backup's state hash within verdictTimeout, the backup is saved with
// Manifest.Agreed unset. The hashes in later log entries can still verify the backup.
func (n *Node) saveFull(ctx context.Context) (manifest archive.Manifest, err error) {
	config := n.config.Archive
	backup, err := n.Backup(ctx)
	if err != nil {
		return manifest, err
	}
	defer func() { err = errors.Join(err, backup.Close()) }()
	manifest = backup.Manifest(config.Version)
	manifest.Created = n.Now().UTC()

	verdictCtx, cancel := context.WithTimeout(ctx, verdictTimeout)
	defer cancel()
	verdict, err := n.AwaitVerdict(verdictCtx, backup)
	if errors.Is(err, ErrDiverged) {
		return manifest, err
	}
	if err == nil {
		manifest.Agreed = &archive.Agreed{
			Index: verdict.Index,
			Hash:  archive.HashText(verdict.Hash),
		}
	}

	write := func(_ context.Context, w io.Writer) (err error) {
		manifest, err = writeArchive(w, backup, config.Options, manifest)
		return err
	}
	_, err = bucket.Stream(ctx, config.Bucket, manifest.Name().String(), write)
	return manifest, err
}

// writeArchive writes the contents of from to w as an archive, and returns the completed manifest.
func writeArchive(
	w io.Writer, from io.Reader, options archive.Options, manifest archive.Manifest,
) (archive.Manifest, error) {
	writer, err := archive.Create(w, options)
	if err != nil {
		return manifest, err
	}
	if _, err := io.Copy(writer, from); err != nil {
		return manifest, err
	}
	return writer.Close(manifest)
}

// Archive returns the status of the log archive, and reports whether this member is configured to
// archive the log. If it is not, only Index and At are set.
func (n *Node) Archive() (ArchiveStatus, bool) {
	var replicated task.Archived
	n.replica.read(func(state task.View) { replicated = state.Archived() })
	status := ArchiveStatus{Index: replicated.Index, At: replicated.At}

	archiver := n.leadership.archiver
	if archiver == nil {
		return status, false
	}
	status.To = archiver.config.Bucket.String()
	status.Every = archiver.config.Every

	condition := &archiver.condition
	condition.mu.Lock()
	defer condition.mu.Unlock()
	status.Active = condition.active
	status.Success = condition.success
	status.Problem = condition.problem
	status.Damaged = condition.damaged
	status.OtherHistory = condition.active && condition.foreign
	status.FailingSince = condition.failing
	if !condition.active {
		return status, true
	}

	// Use the archiver's own position, because the replicated position may refer to a full backup
	// that is not yet written.
	status.Index = condition.end.Index
	status.At = condition.end.StateTime
	caughtUp := status.Index != 0 && status.Index >= n.Applied()
	if !caughtUp {
		status.Lag = archiver.lag(replicated.At)
	}
	return status, true
}

// lag returns ArchiveStatus.Lag for an active archiver that has entries left to archive.
// replicatedAt is the state time of the replicated position, or 0. The caller holds a.condition.mu.
func (a *archiver) lag(replicatedAt task.Time) time.Duration {
	age := func(at task.Time) time.Duration {
		return time.Duration(a.clock.Now()-at) * time.Microsecond
	}

	condition := &a.condition
	switch {
	case condition.end.StateTime != 0:
		return max(age(condition.end.StateTime), 0)
	case replicatedAt != 0 && condition.problem != "":
		// This leader cannot read the destination, so the lag began under an earlier one.
		return max(age(replicatedAt), time.Since(condition.since))
	default:
		return time.Since(condition.since)
	}
}

// newArchiver returns nil if archiving is not configured. It creates the counters in either case.
func (n *Node) newArchiver(stateClock *clock.Clock) *archiver {
	config := n.config.Archive
	counters := n.metrics.archive()
	if config == nil {
		return nil
	}
	return &archiver{
		config:  config,
		cluster: n.identity.ClusterID,
		nodeID:  n.identity.NodeID,
		log:     n.appliedLog,
		lineage: n.newLineage(),
		shipper: logarchive.Shipper{
			To:      config.Bucket,
			Options: config.Options,
			Log:     n.appliedLog.readAfter,
		},
		awaitReadIndex: n.awaitReadIndex,
		read:           n.replica.read,
		submit:         n.proposer.submit,
		clock:          stateClock,
		now:            n.Now,
		full:           n.saveFull,
		logger:         n.config.Logger,
		metrics:        counters,
		calls:          newBoundedCall(),
		flushes:        make(chan chan struct{}),
	}
}

// archiveGauges adds the gauges for the progress of the log archive.
func (m *metrics) archiveGauges(n *Node) {
	gauge := func(name, help string, value func(s ArchiveStatus) float64) {
		m.gauge(name, help, func() float64 {
			status, _ := n.Archive()
			return value(status)
		})
	}

	gauge("rowlock_archive_index",
		"Index of the last log entry known to be archived, or 0.",
		func(s ArchiveStatus) float64 { return float64(s.Index) })
	gauge("rowlock_archive_lag_seconds",
		"Age of the oldest unarchived change, which approximates the data loss if all members "+
			"are lost. 0 on followers and without `--archive-to`. Leader only.",
		func(s ArchiveStatus) float64 { return s.Lag.Seconds() })
	gauge("rowlock_archive_last_success_timestamp_seconds",
		"Unix time at which this member last had the whole log archived, or 0.",
		func(s ArchiveStatus) float64 {
			if s.Success.IsZero() {
				return 0
			}
			return float64(s.Success.UnixNano()) / float64(time.Second)
		})
	gauge("rowlock_archive_failing",
		"1 if the last attempt to archive the log failed. Leader only.",
		func(s ArchiveStatus) float64 { return oneIf(s.Active && s.Problem != "") })
	gauge("rowlock_archive_other_history",
		"1 while the destination has archives of a different history with this cluster's ID, "+
			"for example from a copied data directory. Nothing is written there. Leader only.",
		func(s ArchiveStatus) float64 { return oneIf(s.OtherHistory) })
}

// ReadLog calls take for each applied entry with an index above after, in order, until their total
// size reaches bytes. It returns the index of the last entry, or after if there was none.
//
// It returns ErrLogGap if one of the entries is not in this member's log.
func (n *Node) ReadLog(
	after uint64, bytes int, take func(LogEntry) error,
) (last uint64, err error) {
	return n.appliedLog.read(after, bytes, take)
}

// LogTerm returns the term of an applied entry, or ErrLogGap if the entry is not in this member's
// log.
func (n *Node) LogTerm(index uint64) (uint64, error) { return n.appliedLog.term(index) }

// SameHistory verifies that the archives stored in b under this cluster's ID belong to this
// cluster's history. It checks the last full backup and the last log archive of each timeline. The
// result is reliable only on the leader.
//
// It returns ErrOtherHistory if an archive belongs to another history. Other errors mean that the
// check could not be completed.
func (n *Node) SameHistory(ctx context.Context, b bucket.Bucket, keys archive.Keys) error {
	lines, err := logarchive.List(ctx, b, n.identity.ClusterID)
	if err != nil {
		return err
	}
	return n.newLineage().verifyAll(ctx, b, lines, keys)
}
