package doctor

import (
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
	restores, _ := d.maxGauge("rowlock_backup_trial_restores")
	switch {
	case !known:
	case !d.verificationOverdue(verified):
		d.good("backup", "proof", "a test restore of the backup from %s ago succeeded", formatSpan(d.since(verified)))
	case restores == 0:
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

// backups reports the leader's verdicts, and what its metrics say about verification. If the leader
// gave no verdicts, checkWorkload has reported them as unknown.
func (d *Doctor) backups() {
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
	}
	if last, _ := d.maxGauge("rowlock_backup_last_success_timestamp_seconds"); last > 0 {
		d.checkVerification()
	}
	d.checkUnverifiable()
}

func (d *Doctor) noBackups() {
	d.add(Warning, "backup", "group", "enable scheduled backups and test them: see "+manual.Backups, "scheduled backups are not enabled")
}
