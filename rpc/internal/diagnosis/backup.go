package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// BackupStatus is what a member knows of its scheduled backups.
type BackupStatus struct {
	To    string
	Every time.Duration
	// Listed is set once the member, as the leader, has read the destination. Checked is set once
	// it has also done the work that was due.
	Listed, Checked bool
	// Unused is set while backups are deferred because the cluster has nothing to back up.
	Unused bool
	// Last and Verified are when the newest valid backup and the newest verified backup were taken.
	Last, Verified time.Time
	Bytes          int64
	Took           time.Duration // how long this member's last backup took
	// Problem describes the last failure until the failed step succeeds. FailingSince is when the
	// series of failures began.
	Problem      string
	FailingSince time.Time
	// Damaged is set if the problem is a damaged file at the destination.
	Damaged bool
	// LogVerified and RestorableSince describe a log archive at the same destination.
	LogVerified, RestorableSince time.Time
}

const (
	// A backup is overdue when it is late by half its interval, within these bounds, plus the time
	// that a backup takes.
	minBackupMargin, maxBackupMargin = time.Minute, 2 * time.Hour
	// maxArchiveLag is by how much the log archive may fall behind its interval.
	maxArchiveLag = 5 * time.Minute
	// archiveMargin is by how much it may fall behind before its health is unknown. A request is
	// retried for a minute before it fails.
	archiveMargin = 2 * time.Second
)

// worseOf returns the part that determines the cluster's verdict, or backups if they have the same
// verdict.
func worseOf(backups, archive *pb.BackupHealth) *pb.BackupHealth {
	order := []string{verdictNotConfigured, verdictOK, verdictUnknown, verdictOverdue, verdictFailing}
	if slices.Index(order, archive.GetVerdict()) > slices.Index(order, backups.GetVerdict()) {
		return archive
	}
	return backups
}

func backupHealth(b *BackupStatus, suspended bool, now time.Time) *pb.BackupHealth {
	out := &pb.BackupHealth{
		Destination: b.To, EverySeconds: b.Every.Seconds(), SizeBytes: uint64(b.Bytes),
		LastSuccessAt: knownTime(b.Last), LastVerifiedAt: knownTime(b.Verified), FailingSince: knownTime(b.FailingSince),
	}
	last := "no valid backup is known"
	if !b.Last.IsZero() {
		last = "the last valid backup is from " + timeText(b.Last.UnixMicro())
		out.Overdue = now.Sub(b.Last) > b.Every+min(max(b.Every/2, minBackupMargin), maxBackupMargin)+b.Took
	}
	switch {
	case b.Problem != "":
		out.Verdict = verdictFailing
		out.Reason = fmt.Sprintf("Backups are failing, and %s: %s.", last, b.Problem)
		if b.Damaged {
			out.Damaged = new(true)
		}
	case out.GetOverdue():
		out.Verdict = verdictOverdue
		out.Reason = fmt.Sprintf("A backup is due every %s, but %s.", b.Every, last)
	case suspended:
		out.Verdict = verdictUnknown
		out.Reason = "No backups are taken while the cluster is suspended."
	case b.Unused:
		out.Verdict = verdictUnknown
		out.Reason = "The first backup is taken once the cluster is in use."
	case !b.Listed:
		out.Verdict = verdictUnknown
		out.Reason = "The leader has not read the destination yet."
	case !b.Checked || b.Last.IsZero():
		out.Verdict = verdictUnknown
		out.Reason = "The leader is taking or verifying a backup, and " + last + "."
	default:
		out.Verdict = verdictOK
		out.Reason = "Backups are working, and " + last + "."
	}
	out.Unhealthy = isUnhealthy(out.GetVerdict())
	return out
}

func archiveHealth(a *raftfsm.ArchiveStatus, now time.Time) *pb.BackupHealth {
	lag := a.Lag
	if a.Index != 0 && !a.Success.IsZero() { // after an idle period, Lag counts from the last change before it
		lag = min(lag, max(now.Sub(a.Success), 0))
	}
	out := &pb.BackupHealth{
		Destination: a.To, LagSeconds: lag.Seconds(), Overdue: lag > a.Every+maxArchiveLag, LastSuccessAt: knownTime(a.Success),
	}
	behind := durationText(lag.Microseconds())
	switch {
	case a.Active && a.Problem != "":
		out.Verdict = verdictFailing
		out.Reason = fmt.Sprintf("Archiving the log is failing: %s.", a.Problem)
		out.FailingSince = knownTime(a.FailingSince)
		if a.Damaged {
			out.Damaged = new(true)
		}
	case out.GetOverdue():
		out.Verdict = verdictOverdue
		out.Reason = fmt.Sprintf("The log archive is %s behind.", behind)
	case !a.Active || a.Index == 0 || a.Success.IsZero():
		out.Verdict = verdictUnknown
		out.Reason = "The leader has not archived the log yet."
	case lag > a.Every+archiveMargin:
		out.Verdict = verdictUnknown
		out.Reason = fmt.Sprintf("The destination is slow or down: the log archive is %s behind.", behind)
	default:
		out.Verdict = verdictOK
		out.Reason = "The log is archived up to " + timeText(a.At) + "."
	}
	out.Unhealthy = isUnhealthy(out.GetVerdict())
	return out
}

// knownTime converts a time, or returns nil for the zero time.
func knownTime(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return message.TimestampOf(t)
}

// Backups returns the health of a leader's backups and log archive. A status is nil if its part is
// not configured. agreed is the cluster's time, and now is the leader's.
func Backups(backups *BackupStatus, archive *raftfsm.ArchiveStatus, suspended bool, agreed, now time.Time) *pb.GetBackupHealthResponse {
	out := &pb.GetBackupHealthResponse{
		Backups: &pb.BackupHealth{Verdict: verdictNotConfigured, Reason: "The leader takes no backups: give every member --backup-to."},
		Archive: &pb.BackupHealth{Verdict: verdictNotConfigured, Reason: "The leader does not archive the log: give every member --archive-to."},
	}
	if backups != nil {
		out.Backups = backupHealth(backups, suspended, agreed)
	}
	if archive != nil {
		out.Archive = archiveHealth(archive, now)
	}
	if archive != nil && backups != nil {
		out.Archive.LastVerifiedAt = knownTime(backups.LogVerified)
		out.Archive.RestorableSince = knownTime(backups.RestorableSince)
	}
	worst := worseOf(out.GetBackups(), out.GetArchive())
	out.Verdict = worst.GetVerdict()
	out.Reason = worst.GetReason()
	out.Unhealthy = worst.GetUnhealthy()
	return out
}

// AlertVerdict converts the health of backups or of the log archive for alerts.
func AlertVerdict(h *pb.BackupHealth) alert.BackupVerdict {
	return alert.BackupVerdict{Verdict: h.GetVerdict(), Reason: h.GetReason(), Broken: h.GetUnhealthy(), Unknown: h.GetVerdict() == verdictUnknown}
}
