package alert

import (
	"context"
	"time"
)

// BackupVerdict is the health of the backups or of the log archive.
type BackupVerdict struct {
	Verdict, Reason string
	// Broken is set if the verdict is failing or overdue, and Unknown if the leader has none yet.
	Broken, Unknown bool
}

// Backups returns the verdicts on the backups and the log archive.
type Backups func(ctx context.Context) (backups, archive BackupVerdict, err error)

// WatchBackups sets the source for the conditions on backups. Call it before Run.
func (k *Keeper) WatchBackups(b Backups) { k.backups = b }

// lookAtBackups reads the verdicts. After an error, they are unknown.
func (k *Keeper) lookAtBackups(ctx context.Context) {
	if k.backups == nil {
		return
	}
	backups, archive, err := k.backups(ctx)
	if err != nil {
		backups = BackupVerdict{Unknown: true}
		archive = BackupVerdict{Unknown: true}
	}
	k.backupVerdicts = map[string]BackupVerdict{Backup: backups, Archive: archive}
}

// backupCauses returns a cause for the backups and one for the log archive, if they are broken.
func (k *Keeper) backupCauses(now time.Time) (found []Cause) {
	for _, condition := range []string{Backup, Archive} {
		if v := k.backupVerdicts[condition]; v.Broken {
			found = append(found, Cause{
				Condition: condition, Value: 1, Since: now.UTC().Truncate(time.Second), Verdict: v.Verdict, Reason: clipReason(v.Reason),
			})
		}
	}
	return found
}
