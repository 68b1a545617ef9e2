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

// verdictTimeout is how long a full backup waits for the members to confirm its state hash.
const verdictTimeout = 30 * time.Second

// saveFull writes a full backup of this member's state to the archive destination. If the members
// do not confirm the backup's state hash within verdictTimeout, the backup is saved with
// Manifest.Agreed unset. The hashes in later log entries can still verify the backup.
func (n *Node) saveFull(ctx context.Context) (m archive.Manifest, err error) {
	c := n.config.Archive
	b, err := n.Backup(ctx)
	if err != nil {
		return m, err
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	m = b.Manifest(c.Version)
	m.Created = n.Now().UTC()
	waiting, cancel := context.WithTimeout(ctx, verdictTimeout)
	defer cancel()
	if v, err := n.AwaitVerdict(waiting, b); err == nil {
		m.Agreed = &archive.Agreed{Index: v.Index, Hash: archive.HashText(v.Hash)}
	} else if errors.Is(err, ErrDiverged) {
		return m, err
	}
	_, err = bucket.Stream(ctx, c.Bucket, m.Name().String(), func(_ context.Context, w io.Writer) (err error) {
		m, err = writeArchive(w, b, c.Options, m)
		return err
	})
	return m, err
}

// writeArchive writes the contents of from to w as an archive, and returns the completed manifest.
func writeArchive(w io.Writer, from io.Reader, o archive.Options, m archive.Manifest) (archive.Manifest, error) {
	a, err := archive.Create(w, o)
	if err != nil {
		return m, err
	}
	if _, err := io.Copy(a, from); err != nil {
		return m, err
	}
	return a.Close(m)
}

// Archive returns the status of the log archive, and reports whether this member is configured to
// archive the log. If it is not, only Index and At are set.
func (n *Node) Archive() (ArchiveStatus, bool) {
	var s ArchiveStatus
	n.replica.read(func(m *task.Machine) {
		s.Index = m.Archived().Index
		s.At = m.Archived().At
	})
	a := n.leadership.archiver
	if a == nil {
		return s, false
	}
	s.To = a.config.Bucket.String()
	s.Every = a.config.Every
	c := &a.condition
	c.mu.Lock()
	defer c.mu.Unlock()
	s.Active = c.active
	s.Success = c.success
	s.Problem = c.problem
	s.OtherHistory = c.active && c.foreign
	s.FailingSince = c.failing
	if !c.active {
		return s, true
	}
	recorded := s.At
	// Use the archiver's own position, because the replicated position may refer to a full backup
	// that is not yet written.
	s.Index = c.end.Index
	s.At = c.end.StateTime
	switch {
	case c.end.Index != 0 && c.end.Index >= n.Applied():
	case s.At != 0:
		s.Lag = max(time.Duration(a.clock.Now()-s.At)*time.Microsecond, 0)
	case recorded != 0 && c.problem != "": // this leader cannot read the destination, so the lag began under an earlier one
		s.Lag = max(time.Duration(a.clock.Now()-recorded)*time.Microsecond, time.Since(c.since))
	default:
		s.Lag = time.Since(c.since)
	}
	return s, true
}

// newArchiver returns nil if archiving is not configured.
func (n *Node) newArchiver(clk *clock.Clock, hold func(index uint64) (release func(linger bool))) *archiver {
	c := n.config.Archive
	counters := n.metrics.archive()
	if c == nil {
		return nil
	}
	return &archiver{
		shipper: logarchive.Shipper{To: c.Bucket, Options: c.Options, Log: n.appliedLog.readAfter},
		config:  c, full: n.saveFull, hold: hold, cluster: n.identity.ClusterID, nodeID: n.identity.NodeID, log: n.appliedLog, lineage: &lineage{n.appliedLog, n.replica.at}, awaitReadIndex: n.awaitReadIndex, read: n.replica.read,
		submit: n.proposer.submit, clock: clk, now: n.Now, logger: n.config.Logger, metrics: counters, calls: newBoundedCall(), flushes: make(chan chan struct{}),
	}
}

// archiveGauges adds the gauges for the progress of the log archive.
func (m *metrics) archiveGauges(n *Node) {
	gauge := func(name, help string, value func(s ArchiveStatus) float64) {
		m.gauge(name, help, func() float64 {
			s, _ := n.Archive()
			return value(s)
		})
	}
	gauge("rowlock_archive_index", "Index of the last log entry known to "+
		"be archived, or 0.", func(s ArchiveStatus) float64 { return float64(s.Index) })
	gauge("rowlock_archive_lag_seconds", "Age of the oldest unarchived change, which approximates the data loss if all members are "+
		"lost. 0 on followers and without `--archive-to`. Leader only.", func(s ArchiveStatus) float64 { return s.Lag.Seconds() })
	gauge("rowlock_archive_last_success_timestamp_seconds", "Unix time at which this member last had the whole "+
		"log archived, or 0.", func(s ArchiveStatus) float64 {
		if s.Success.IsZero() {
			return 0
		}
		return float64(s.Success.UnixNano()) / 1e9
	})
	gauge("rowlock_archive_failing", "1 if the last attempt to archive the log failed. Leader only.", func(s ArchiveStatus) float64 {
		if s.Active && s.Problem != "" {
			return 1
		}
		return 0
	})
	gauge("rowlock_archive_other_history", "1 while the destination has archives of a different history with this cluster's ID, "+
		"for example from a copied data directory. Nothing is written there. Leader only.", func(s ArchiveStatus) float64 {
		if s.OtherHistory {
			return 1
		}
		return 0
	})
}

// ReadLog calls take for each applied entry with an index above after, in order, until their total
// size reaches bytes. It returns the index of the last entry, or after if there was none.
//
// It returns ErrLogGap if one of the entries is not in this member's log.
func (n *Node) ReadLog(after uint64, bytes int, take func(LogEntry) error) (last uint64, err error) {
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
	return (&lineage{n.appliedLog, n.replica.at}).verifyAll(ctx, b, lines, keys)
}
