package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"

	dto "github.com/prometheus/client_model/go"
	"google.golang.org/protobuf/proto"
)

// gauges returns a member with the given gauge values.
func gauges(values map[string]float64) *member {
	m := &member{metrics: metrics{}, status: &rowlockv1.GetStatusResponse{Role: "leader"}}
	for name, v := range values {
		m.metrics[name] = &dto.MetricFamily{Metric: []*dto.Metric{{Gauge: &dto.Gauge{Value: proto.Float64(v)}}}}
	}
	return m
}

// TestBackupVerificationFindings checks that a backup is graded Good only if it recently passed a test restore.
func TestBackupVerificationFindings(t *testing.T) {
	const verified, restores, log = "rowlock_backup_last_verified_timestamp_seconds", "rowlock_backup_trial_restores", "rowlock_backup_log_verified_timestamp_seconds"
	ago := func(d time.Duration) float64 { return float64(noon.Add(-d).Unix()) }
	for name, c := range map[string]struct {
		values map[string]float64
		want   []Grade
		fix    string
	}{
		"verified":                 {map[string]float64{verified: ago(time.Hour), restores: 1}, []Grade{Good}, ""},
		"backup and log verified":  {map[string]float64{verified: ago(time.Hour), restores: 1, log: ago(time.Hour)}, []Grade{Good}, ""},
		"verification overdue":     {map[string]float64{verified: ago(51 * time.Hour), restores: 1}, []Grade{Warning}, "check the leader's log"},
		"stored only":              {map[string]float64{verified: 0, restores: 0, log: 0}, []Grade{Warning}, "--backup-identity"},
		"verified externally":      {map[string]float64{verified: ago(time.Hour), restores: 0}, []Grade{Good}, ""},
		"log verification overdue": {map[string]float64{verified: ago(time.Hour), restores: 1, log: ago(60 * time.Hour)}, []Grade{Good, Warning}, "verify --log"},
		"log never verified":       {map[string]float64{verified: ago(time.Hour), restores: 1, log: 0}, []Grade{Good, Warning}, "verify --log"},
		"no metrics":               {nil, nil, ""},
	} {
		d := newDoctor()
		d.members = []*member{gauges(nil), gauges(c.values)} // Only the leader exports the metrics.
		d.checkVerification()
		var fixes []string
		for i, f := range d.Findings {
			if i >= len(c.want) || f.Grade != c.want[i] {
				t.Errorf("%s: got %+v, want grades %v and fix %q", name, d.Findings, c.want, c.fix)
				break
			}
			fixes = append(fixes, f.Fix)
		}
		if len(d.Findings) != len(c.want) || !strings.Contains(strings.Join(fixes, " "), c.fix) {
			t.Errorf("%s: got %+v, want grades %v and fix %q", name, d.Findings, c.want, c.fix)
		}
	}
}

// TestForeignHistoryIsReported checks the finding for a destination that has backups of a different history.
func TestForeignHistoryIsReported(t *testing.T) {
	for _, name := range []string{"rowlock_archive_other_history", "rowlock_backup_other_history"} {
		d := newDoctor()
		d.members = []*member{gauges(nil), gauges(map[string]float64{name: 1, "rowlock_archive_failing": 1})}
		d.backups()
		if f := d.only(t); f.Grade != Bad || !strings.Contains(f.Fix, "rowlock cluster new-id") {
			t.Errorf("%s: %+v", name, f)
		}
	}
}

// TestFailingBackupAdvice checks that the doctor does not blame the destination's space or credentials for a damaged archive.
func TestFailingBackupAdvice(t *testing.T) {
	for damaged, fix := range map[bool]string{true: "verify --log", false: "credentials"} {
		d := newDoctor()
		d.reportBackupVerdict("backup", "group", &rowlockv1.BackupHealth{Unhealthy: true, Reason: "It failed.", Damaged: &damaged})
		if f := d.only(t); f.Grade != Bad || !strings.Contains(f.Fix, fix) {
			t.Errorf("damaged=%t: got %+v, want a fix with %q", damaged, f, fix)
		}
	}
}

func TestUnverifiableBackupsAreReported(t *testing.T) {
	d := newDoctor()
	d.members = []*member{gauges(map[string]float64{"rowlock_backup_unverifiable": 2})}
	d.backupHealth = &rowlockv1.GetBackupHealthResponse{Backups: &rowlockv1.BackupHealth{Verdict: "ok"}, Archive: &rowlockv1.BackupHealth{Verdict: "ok"}}
	d.backups()
	if f := d.Findings[len(d.Findings)-1]; f.Grade != Warning || !strings.Contains(f.Found, "cannot verify 2 backups") {
		t.Errorf("got %+v, want a warning about 2 backups", d.Findings)
	}
}
