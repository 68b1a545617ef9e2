package doctor

import (
	"slices"
	"time"

	"github.com/rowlock/rowlock/internal/manual"
	"github.com/rowlock/rowlock/internal/render"
)

// maxVerifiedAge is the age at which the last verified backup is reported. It allows one daily
// backup to fail, plus a margin.
const maxVerifiedAge = 50 * time.Hour

// maxGauge returns the highest value of a gauge among the members. known is false if no member
// exports it.
func (d *Doctor) maxGauge(name string) (value float64, known bool) {
	for _, m := range d.members {
		if v, ok := m.metrics.gauge(name); ok {
			value = max(value, v)
			known = true
		}
	}
	return value, known
}

// checkVerification checks that a recent backup has passed a test restore, and that the recent
// archived log has been verified.
func (d *Doctor) checkVerification() {
	verified, known := d.maxGauge("rowlock_backup_last_verified_timestamp_seconds")
	restores, reported := d.maxGauge("rowlock_backup_trial_restores")
	switch {
	case !known:
	case !d.verificationOverdue(verified):
		d.good("backup", "proof", "a test restore of the backup from %s ago succeeded", formatSpan(d.since(verified)))
	case reported && restores == 0:
		d.add(Warning, "backup", "proof", "set --backup-identity on the servers, "+
			"or run 'rowlock backup verify --from DESTINATION --identity FILE' daily on a host that has the key",
			"the servers cannot decrypt the backups, and no external test restore has been recorded in two days")
	default:
		d.add(Warning, "backup", "proof", "check the leader's log, and run: rowlock backup verify --from DESTINATION", "no backup from "+
			"the last two days has passed a test restore")
	}
	if log, known := d.maxGauge("rowlock_backup_log_verified_timestamp_seconds"); known && d.verificationOverdue(log) && restores != 0 {
		d.add(Warning, "backup", "log", "find the missing entries: rowlock backup verify --log --from DESTINATION",
			"the archived log of the last two days has not been verified: point-in-time recovery may fail")
	}
}

// checkUnverifiable reports the backups that the servers cannot use. They are missing from the
// recovery window, and are never pruned.
func (d *Doctor) checkUnverifiable() {
	if n, _ := d.maxGauge("rowlock_backup_unverifiable"); n > 0 {
		d.add(Warning, "backup", "unverifiable", "the leader's log names them: keep their keys, and delete them when you no longer need them",
			"the servers cannot verify %s, because of other keys, damage or cold storage: such backups and their log are never pruned",
			render.Count(int(n), "backup"))
	}
}

// verificationOverdue reports whether a Unix time is unset or older than maxVerifiedAge.
func (d *Doctor) verificationOverdue(unix float64) bool {
	return unix == 0 || d.since(unix) > maxVerifiedAge
}

func (d *Doctor) since(unix float64) time.Duration {
	return max(0, d.Now().Sub(time.Unix(int64(unix), 0)))
}

// backups reports the leader's verdict. Without one, because the leader runs an earlier version, it
// uses the members' metrics to check the age of the last valid backup and the lag of the log
// archive.
func (d *Doctor) backups() {
	last, known := d.maxGauge("rowlock_backup_last_success_timestamp_seconds")
	lag, _ := d.maxGauge("rowlock_archive_lag_seconds")
	failing, _ := d.maxGauge("rowlock_archive_failing")
	foreignLog, _ := d.maxGauge("rowlock_archive_other_history")
	foreignBackup, _ := d.maxGauge("rowlock_backup_other_history")
	if foreignLog+foreignBackup > 0 {
		d.add(Bad, "archive", "history", "if this cluster runs on a copy of another cluster's data, "+
			"stop it and run 'rowlock cluster new-id'; otherwise use an empty destination",
			"the destination has backups of a different history with this cluster's ID, so nothing is written to it")
		return
	}
	if d.backupHealth != nil {
		d.reportBackupHealth()
	} else {
		d.backupAge(known, last)
	}
	if last > 0 {
		d.checkVerification()
	}
	d.checkUnverifiable()
	behind := time.Duration(lag * float64(time.Second))
	const fix = "check the leader's log: the destination may be full, missing or rejecting the credentials"
	switch {
	case d.backupHealth != nil:
	case failing > 0:
		d.add(Bad, "archive", "log", fix, "the last attempt failed; the oldest unarchived change is %s old", formatSpan(behind))
	case behind > maxArchiveLag:
		d.add(Bad, "archive", "log", fix, "the oldest unarchived change is %s old", formatSpan(behind))
	}
}

func (d *Doctor) noBackups() {
	d.add(Warning, "backup", "group", "enable scheduled backups and test them: see "+manual.Backups, "scheduled backups are not enabled")
}

func (d *Doctor) backupAge(known bool, last float64) {
	// Only the leader's metrics describe the backups. Without a leader, checkWorkload has
	// reported them as unknown.
	if !slices.ContainsFunc(d.members, func(m *member) bool { return m.status.GetRole() == "leader" && m.metrics != nil }) {
		return
	}
	if last == 0 {
		// The leader has no backup metrics until it has listed the destination.
		if configured, _ := d.maxGauge("rowlock_backup_configured"); known || configured > 0 {
			d.add(Warning, "backup", "group", "check the leader's log: the destination may be missing or rejecting the credentials; "+
				"a new cluster saves its first backup once it is in use", "scheduled backups are enabled, but no valid backup was found")
		} else {
			d.noBackups()
		}
		return
	}
	age := d.since(last)
	if age > maxBackupAge {
		d.add(Bad, "backup", "group", "check the leader's log for backup failures, and create a backup now: "+
			"rowlock backup save", "the last valid backup is %s old", formatSpan(age))
		return
	}
	d.good("backup", "group", "the last valid backup is %s old", formatSpan(age))
}
