package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/logarchive"
)

// The leader goes through one cycle in each interval (Schedule.runCycle):
//
//  1. It saves a full backup.
//  2. It verifies the backup by restoring it as a test.
//  3. It verifies the archived log by replaying it from the previous backup to the new one.
//  4. It prunes, which removes the old backups and logs that the policy does not keep.
//
// Nothing is pruned until both verifications have finished, so that old backups are not removed in
// favor of one that cannot be restored. A backup is called good if it can be opened and the members
// agreed on the state in it (Entry.Good). A good backup may still be unverified.
//
// The fields of Schedule that track the cycle belong to the goroutine of Run. Other goroutines see
// its progress through the metrics.

const (
	// pollInterval is how often the schedule checks whether this member is the leader and whether a
	// backup is due.
	pollInterval = time.Second
	// retryAfter is the delay after a failure. Schedule.Every is used instead if it is shorter.
	retryAfter = 5 * time.Minute
	// refreshInterval is how often the destination is listed again, because another process may have
	// verified a backup.
	refreshInterval = time.Hour
)

// Schedule backs up a cluster while this member is its leader. It determines whether a backup is
// due from the contents of the destination, so a leader change neither repeats nor skips a backup.
type Schedule struct {
	Source    Source
	To        bucket.Bucket // the destination
	ClusterID func() string

	// SameHistory returns raftfsm.ErrOtherHistory if the destination belongs to a different history
	// with the same cluster ID, such as the cluster from which this one was copied. The schedule then
	// writes and removes nothing there. It may be nil, which skips the check.
	SameHistory func(ctx context.Context, b bucket.Bucket, keys archive.Keys) error

	// Admit returns an error if this member's keys are too weak for the destination. If record is
	// set, it also records the keys there. It may be nil, which admits all keys.
	Admit func(ctx context.Context, cluster string, record bool) error

	// Leads reports whether this member is the leader and the cluster is not suspended.
	Leads func() bool

	// Unused reports whether the cluster has nothing to back up yet. An unused cluster does not write
	// to a destination that has only other clusters' backups: it was probably started to restore one
	// of them, and its own empty backup would become the newest there. Unused may be nil.
	Unused func() bool

	Every   time.Duration   // the interval between backups
	Policy  Policy          // which backups to keep; the zero value disables pruning
	Archive archive.Options // how new backups are encrypted and signed

	// Keys decrypt saved backups for test restores. Without a decryption key, the schedule verifies
	// only that an encrypted backup was stored intact.
	Keys    archive.Keys
	TempDir string

	// Log is set if the servers archive the log at the same destination. The log is then also
	// verified after each backup. LogEncrypted is set if the servers encrypt it.
	Log, LogEncrypted bool

	// LogStarting reports whether the log archiver has yet to find or save the full backup from which
	// the archived log starts. The schedule waits for that. A backup taken earlier could not be
	// rolled forward, because the entries right after it would be missing from the archive.
	// LogStarting may be nil.
	LogStarting func() bool

	// Pace throttles test restores and test replays. It may be nil.
	Pace *disk.Pacer

	// Failures stores the schedule's current failure in the cluster, so that the next leader can
	// still report it. It may be nil.
	Failures FailureStore

	Now    func() time.Time
	Logger *slog.Logger

	metrics *metrics
	holdoff logarchive.Holdoff

	// listed is set once this member has listed the destination since it became the leader.
	listed bool
	// listedAt is when the destination was last listed.
	listedAt time.Time
	// awaitsLog is set if LogStarting returned true at the previous poll. The archiver may save a
	// backup after the listing, so the destination is listed again when the log has started.
	awaitsLog bool

	// lastBackupAt is when the newest good backup was taken. The zero time makes a backup due at
	// once: there is no good backup, or the newest failed verification or was written with other
	// keys.
	lastBackupAt time.Time
	// failedAt is when the last attempt failed. It is zero if that attempt succeeded.
	failedAt time.Time

	// The remaining work of the current cycle.
	unverified       *Entry           // the newest good backup, if it still needs verification
	verifiedManifest archive.Manifest // the manifest of the last backup that this member verified
	logCheckDue      bool             // the log up to that backup still needs verification
	logCheckAt       time.Time        // the earliest time of the next attempt to verify the log
	pruneDue         bool             // old backups must be pruned once verification is complete
}

// Register registers the metrics. Call it once, before Run.
func (s *Schedule) Register(registerer prometheus.Registerer) error {
	if s.cannotDecrypt() {
		s.Logger.Warn("scheduled backups are encrypted, so only their upload is verified: " +
			"set --backup-identity, or run 'rowlock backup verify' on a host that has the key")
	}
	s.metrics = newMetrics()
	s.metrics.archivesLog = s.Log
	s.metrics.restores = !s.cannotDecrypt()
	return registerer.Register(s.metrics)
}

// Run runs the schedule until ctx is done.
func (s *Schedule) Run(ctx context.Context) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			s.poll(ctx)
		}
	}
}

// poll performs any work that is due, if this member is the leader.
func (s *Schedule) poll(ctx context.Context) {
	if !s.Leads() {
		s.forgetLeadership()
		return
	}

	// Until the destination has been listed, the time of the last backup is known only if it was
	// stored with a failure, for example by the previous leader. The metrics report that time.
	if !s.listed {
		last := s.Status().Last
		s.metrics.set(func() { s.metrics.inherited = last })
	}

	now := s.Now()
	if s.isBackingOff(now) {
		return
	}

	ctx, stop := s.whileLeading(ctx)
	defer stop()

	// Do nothing while this cluster is empty and the destination has only other clusters' backups.
	unused := s.Unused != nil && s.holdoff.Active(ctx, s.To, s.ClusterID(), s.Unused(), s.Logger)
	s.metrics.set(func() { s.metrics.unused = unused })
	if unused {
		return
	}

	// The destination is listed even while the log archive is starting, so that the metrics are
	// current. Only the cycle waits for the archiver.
	starting := s.LogStarting != nil && s.LogStarting()
	if s.needsRefresh(now, starting) {
		if err := s.refresh(ctx); err != nil {
			s.reportFailure(ctx, stepLook, err)
			return
		}
	}
	s.awaitsLog = starting
	if starting {
		return
	}

	step, err := s.runCycle(ctx, now)
	if err != nil {
		s.reportFailure(ctx, step, err)
		return
	}
	s.failedAt = time.Time{}
	s.notePass(ctx)
}

// forgetLeadership discards the state that is valid only while this member is the leader.
func (s *Schedule) forgetLeadership() {
	s.listed = false
	s.unverified = nil
	s.logCheckDue = false
	s.pruneDue = false
	s.metrics.set(func() {
		s.metrics.leads = false
		s.metrics.checked = false
		s.metrics.failure = nil
		s.metrics.inherited = time.Time{}
	})
}

// isBackingOff reports whether it is too early to retry after a failure. If the clock has been set
// back to before the failure, it returns false, so that the wait does not grow by the difference.
func (s *Schedule) isBackingOff(now time.Time) bool {
	waited := now.Sub(s.failedAt)
	return !s.failedAt.IsZero() && waited >= 0 && waited < s.retryDelay()
}

// retryDelay returns how long the schedule waits after a failure.
func (s *Schedule) retryDelay() time.Duration { return min(retryAfter, s.Every) }

// needsRefresh reports whether the destination must be listed: this leader has not listed it yet,
// the listing is outdated, or the log archiver has just started and may have saved a backup.
func (s *Schedule) needsRefresh(now time.Time, logStarting bool) bool {
	age := now.Sub(s.listedAt)
	outdated := age < 0 || age >= refreshInterval
	logStarted := s.awaitsLog && !logStarting
	return !s.listed || outdated || logStarted
}

// runCycle saves a backup, verifies it, verifies the log up to it, and prunes, skipping the steps
// that are not due. It never prunes before both verifications have finished. On failure, it returns
// the name of the failed step.
func (s *Schedule) runCycle(ctx context.Context, now time.Time) (step string, err error) {
	age := now.Sub(s.lastBackupAt)
	clockError := age < -s.Every // the last backup is dated far in the future
	if s.lastBackupAt.IsZero() || clockError || age >= s.Every {
		if err := s.checkHistory(ctx); err != nil {
			return stepLook, err
		}
		if err := s.backUp(ctx); err != nil {
			return stepSave, err
		}
	}

	if entry := s.unverified; entry != nil {
		if err := s.verifyBackup(ctx, entry.Name, entry.Manifest); err != nil {
			// The backup may be damaged, so clear s.lastBackupAt to make the next attempt save a
			// new one. That would not help if the destination denies the request or does not let
			// the object be read, because a new backup would fail in the same way.
			accessFailed := errors.Is(err, bucket.ErrUnreadable) || errors.Is(err, bucket.ErrRefused)
			if !accessFailed {
				s.lastBackupAt = time.Time{}
			}
			return stepVerify, err
		}
		s.unverified = nil
		s.verifiedManifest = entry.Manifest
		s.logCheckDue = s.Log
		s.logCheckAt = now
		s.pruneDue = !s.Policy.IsZero()
	}

	// The archiver may not have reached the new backup yet. verifyLog then reports that it is not
	// done, and a later poll tries again.
	if s.logCheckDue && !now.Before(s.logCheckAt) {
		done, err := s.verifyLog(ctx)
		s.logCheckDue = !done
		s.logCheckAt = s.nextLogCheck(now)
		if err != nil {
			// An error with done set is final: the log cannot be restored, so this cycle must keep
			// the old backups. After any other error, pruning waits for the retry.
			s.pruneDue = s.pruneDue && !done
			return stepVerifyLog, err
		}
		if done {
			s.noteSuccess(ctx, stepVerifyLog)
		}
	}

	if s.logCheckDue || !s.pruneDue {
		return "", nil
	}
	if err := s.prune(ctx); err != nil {
		return stepPrune, err
	}
	s.pruneDue = false
	s.noteSuccess(ctx, stepPrune)
	return "", nil
}

// whileLeading returns a context that is cancelled when this member loses leadership, so that it
// does not duplicate the next leader's backup.
func (s *Schedule) whileLeading(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		tick := time.NewTicker(pollInterval)
		defer tick.Stop()
		for s.Leads() {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
		cancel(errLeadershipLost)
	}()

	return ctx, func() {
		cancel(nil)
		<-done
	}
}

var errLeadershipLost = errors.New("this member is no longer the leader")

// reportFailure records and logs a failure. An error caused by shutdown or loss of leadership does
// not count as a failure.
func (s *Schedule) reportFailure(ctx context.Context, step string, err error) {
	s.failedAt = s.Now()
	if ctx.Err() != nil {
		s.failedAt = time.Time{}
		s.Logger.Info("the scheduled backup was aborted", "step", step, "cause", context.Cause(ctx))
		return
	}

	s.metrics.failures.WithLabelValues(step).Inc()
	s.noteFailure(ctx, step, err)
	attrs := []any{"step", step, "to", s.To.String(), "after", s.retryDelay(), "error", err}
	if step == stepVerifyLog {
		s.Logger.Error("cannot verify the archived log; old backups are kept", attrs...)
		return
	}
	s.Logger.Error("the scheduled backup failed; retrying", attrs...)
}

// checkHistory must succeed before the schedule lists, writes or removes backups. It returns an
// error if the destination belongs to a different history with the same cluster ID, or if this
// member's keys are too weak for the destination.
func (s *Schedule) checkHistory(ctx context.Context) error {
	if s.SameHistory == nil {
		return nil
	}
	err := s.SameHistory(ctx, s.To, s.Keys)
	s.metrics.set(func() { s.metrics.foreign = errors.Is(err, raftfsm.ErrOtherHistory) })

	// The backups at the destination are not this cluster's, so forget what was learned from them.
	if s.metrics.foreign {
		s.listed = false
		s.recordListing(nil)
	}

	if err == nil && s.Admit != nil {
		return s.Admit(ctx, s.ClusterID(), true /* record */)
	}
	return err
}

// refresh lists the destination and updates the schedule's state and metrics.
func (s *Schedule) refresh(ctx context.Context) error {
	if err := s.checkHistory(ctx); err != nil {
		return err
	}
	list, err := List(ctx, s.To, s.ClusterID(), s.Keys)
	if err != nil {
		return err
	}

	s.warnOfUnreadable(list)
	s.recordListing(list)
	if err := s.recordLogVerification(ctx, list); err != nil {
		return err
	}

	s.listed = true
	s.listedAt = s.Now()
	return nil
}

// warnOfUnreadable logs up to 10 archives that cannot be read or verified, newest first. The limit
// keeps the log short, because thousands of archives can be unreadable once they have moved to cold
// storage.
func (s *Schedule) warnOfUnreadable(list []Entry) {
	left := 10
	for i := len(list) - 1; i >= 0 && left > 0; i-- {
		if err := cmp.Or(list[i].Err, list[i].keyErr); Refused(err) {
			s.Logger.Warn("skipping an unreadable backup",
				"at", s.To.String(), "name", list[i].Name, "error", err)
			left--
		}
	}
}

// recordLogVerification updates the metrics with the time up to which the archived log has been
// verified. Each restore of the cluster starts a new timeline with its own log, and only the newest
// timeline counts.
func (s *Schedule) recordLogVerification(ctx context.Context, list []Entry) error {
	timeline := ""
	for i := range list {
		if list[i].Kind == archive.Full {
			timeline = max(timeline, list[i].Timeline)
		}
	}

	if !s.Log || timeline == "" {
		return nil
	}
	verified, err := readLogMark(ctx, s.To, s.ClusterID(), timeline)
	if err != nil {
		return err
	}
	s.metrics.set(func() { s.metrics.lastLogVerified = verified })
	return s.recordRecoveryWindow(ctx)
}

// recordRecoveryWindow updates the metrics with the start of the recovery window, which is the
// period in which the backups and the archived log can restore the cluster to any point in time.
func (s *Schedule) recordRecoveryWindow(ctx context.Context) error {
	if !s.Log {
		return nil
	}
	spans, err := logarchive.Spans(ctx, s.To, s.ClusterID(), s.Keys)
	// A file without a valid signature leaves the window unknown. The window is only a metric, so
	// such a file must not stop the backups.
	if errors.Is(err, archive.ErrSignature) {
		err = nil
	}
	if err == nil {
		s.metrics.set(func() { s.metrics.restorableSince = logarchive.Since(spans) })
	}
	return err
}

// recordListing updates the schedule's state and metrics from the newest good backup and the newest
// verified backup in list. If the newest good backup was encrypted or signed with keys other than
// those in s.Archive, it does not count as the last backup, so a new one is due at once.
func (s *Schedule) recordListing(list []Entry) {
	var good, verified *Entry
	unverifiable := 0
	for i := range list { // oldest first
		entry := &list[i]
		if entry.unverifiable() != nil {
			unverifiable++
		}
		if !entry.Good() {
			continue
		}
		good = entry
		if !entry.Verified.IsZero() {
			verified = entry
		}
	}

	s.lastBackupAt = time.Time{}
	s.unverified = nil
	if good != nil && good.writtenWith(s.Archive) {
		s.lastBackupAt = good.At()
		if good.Verified.IsZero() && !s.cannotDecrypt() {
			s.unverified = good
		}
	}

	s.metrics.set(func() {
		s.metrics.leads = true
		s.metrics.last = time.Time{}
		s.metrics.lastVerified = time.Time{}
		s.metrics.bytes = 0
		s.metrics.unverifiable = unverifiable
		if good != nil {
			s.metrics.last = good.At()
			s.metrics.bytes = good.Size
		}
		if verified != nil {
			s.metrics.lastVerified = verified.At()
		}
	})
}

// backUp saves a backup and marks it for verification.
func (s *Schedule) backUp(ctx context.Context) error {
	start := time.Now()
	saved, err := Save(ctx, s.Source, s.To, SaveOptions{Archive: s.Archive, Now: s.Now})
	if err != nil {
		return err
	}

	// The backup was stored, but it is not good: the members did not confirm that they agree on its
	// state.
	if saved.Reason != "" {
		return fmt.Errorf("%w: %s; %s is marked accordingly",
			ErrNotAgreed, saved.Reason, saved.Name)
	}

	took := time.Since(start)
	s.lastBackupAt = saved.Manifest.Created
	s.metrics.set(func() {
		s.metrics.last = s.lastBackupAt
		s.metrics.bytes = saved.Size
		s.metrics.took = took
	})

	s.Logger.Info("saved a backup",
		"to", s.To.String(),
		"name", saved.Name,
		"index", saved.Manifest.Index,
		"bytes", saved.Size,
		"after", took)
	s.unverified = &Entry{Name: saved.Name, Manifest: saved.Manifest}
	return nil
}

// cannotDecrypt reports whether backups are encrypted and this member cannot decrypt them. It can
// then verify only that they were stored intact.
func (s *Schedule) cannotDecrypt() bool {
	return len(s.Archive.Recipients) > 0 && len(s.Keys.Identities) == 0
}

// verifyBackup test-restores a saved backup and marks it as verified. Without a decryption key, it
// checks only the stored bytes.
func (s *Schedule) verifyBackup(ctx context.Context, name string, manifest archive.Manifest) error {
	if s.cannotDecrypt() {
		return VerifyStored(ctx, s.To, name, manifest, s.Pace)
	}

	opened, err := OpenAt(ctx, s.To, name, s.Keys)
	if err != nil {
		return err
	}
	defer func() { _ = opened.Close() }() // the object was only read

	options := VerifyOptions{Dir: s.TempDir, Now: s.Now, Pace: s.Pace}
	if err := Verify(ctx, opened.Reader, options); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}

	s.metrics.set(func() { s.metrics.lastVerified = manifest.Created })
	return Mark(ctx, s.To, name, manifest, s.Now())
}

// prune removes the backups and log archives that the policy does not keep.
func (s *Schedule) prune(ctx context.Context) error {
	if err := s.checkHistory(ctx); err != nil {
		return err
	}
	list, err := List(ctx, s.To, s.ClusterID(), s.Keys)
	if err != nil {
		return err
	}
	plan, err := PlanAt(ctx, s.To, list, s.Keys, s.Policy, s.Pace)
	if err != nil {
		return err
	}

	s.warnOfUnreadable(list)
	removed, err := Remove(ctx, s.To, plan)
	if removed > 0 {
		s.Logger.Info("removed old backups and logs", "at", s.To.String(), "archives", removed)
	}
	return errors.Join(err, s.recordRecoveryWindow(ctx))
}
