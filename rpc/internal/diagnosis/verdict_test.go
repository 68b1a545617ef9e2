package diagnosis

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
)

// TestRepairedRunIsNotReportedAgain checks that retrying an old dead letter raises no alert, although it succeeds after its deadline.
func TestRepairedRunIsNotReportedAgain(t *testing.T) {
	t.Parallel()
	for _, retried := range []bool{false, true} {
		run := task.Run{ID: 1, Nominal: 1, Created: 1, Ended: 5 * usualWait, State: task.Completed, Retried: retried}
		x := scheduleExam{Examiner: &Examiner{}, pastRuns: &pastRuns{ended: []task.Run{run}}, schedule: &task.Schedule{}}
		x.schedule.Policy.Deadline = usualWait
		if f := x.judgeEnded(&run); (f == nil) != retried {
			t.Errorf("a late success with retried=%t has the finding %+v", retried, f)
		}
	}
}

func TestBackupVerdicts(t *testing.T) {
	t.Parallel()
	now := time.Now()
	recent, old := now.Add(-25*time.Hour), now.Add(-27*time.Hour)
	current, late := BackupStatus{Listed: true, Checked: true, Last: recent}, BackupStatus{Listed: true, Checked: true, Last: old}
	working := raftfsm.ArchiveStatus{Active: true, Index: 7, Success: now}
	for name, c := range map[string]struct {
		backups BackupStatus
		archive raftfsm.ArchiveStatus
		want    string
	}{
		"both work":             {current, working, "ok"},
		"a new leader":          {BackupStatus{}, working, "unknown"},
		"before its first pass": {BackupStatus{Listed: true, Last: recent}, working, "unknown"},
		"a backup hangs":        {late, working, "overdue"},
		"a recent failure":      {BackupStatus{Listed: true, Checked: true, Last: recent, Problem: "full"}, working, "failing"},
		"nothing is archived":   {current, raftfsm.ArchiveStatus{Active: true}, "unknown"},
		"the archive fails":     {late, raftfsm.ArchiveStatus{Active: true, Problem: "full"}, "failing"},
		"the archive lags": {
			current, raftfsm.ArchiveStatus{Active: true, Index: 7, Success: old, Lag: time.Hour}, "overdue",
		},
		"the destination does not respond": {
			current, raftfsm.ArchiveStatus{Active: true, Index: 7, Every: 5 * time.Second, Success: now.Add(-8 * time.Second), Lag: time.Minute}, "unknown",
		},
		"a write after an idle hour": {
			current, raftfsm.ArchiveStatus{Active: true, Index: 7, Success: now, Lag: time.Hour}, "ok",
		},
	} {
		c.backups.Every = 24 * time.Hour
		if got := worseOf(backupHealth(&c.backups, false, now), archiveHealth(&c.archive, now)); got.GetVerdict() != c.want {
			t.Errorf("%s: got %v, want %s", name, got, c.want)
		}
	}
}

func TestOnlyACurrentFailureIsDamage(t *testing.T) {
	t.Parallel()
	for problem, want := range map[string]bool{"bad checksum": true, "": false} {
		backups := backupHealth(&BackupStatus{Problem: problem, Damaged: true}, false, time.Now())
		archive := archiveHealth(&raftfsm.ArchiveStatus{Active: true, Problem: problem, Damaged: true}, time.Now())
		if backups.GetDamaged() != want || archive.GetDamaged() != want {
			t.Errorf("got %v and %v, want damaged=%t", backups, archive, want)
		}
	}
}
