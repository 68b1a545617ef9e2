//go:build linux

package exec_test

import (
	"bytes"
	"log/slog"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/exec"
	"github.com/rowlock/rowlock/worker/workertest"
)

// TestSnoozeFile checks the accepted formats of a snooze time, and that an invalid one is logged and ignored.
func TestSnoozeFile(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	soon := time.Now().Add(time.Hour).UTC()
	for _, row := range []struct {
		says     string
		exit     string
		kind     worker.OutcomeKind
		from, to time.Duration
		warns    bool
	}{
		{"2", "75", worker.Snoozed, 2 * time.Second, 2 * time.Second, false},
		{"1.5", "75", worker.Snoozed, 1500 * time.Millisecond, 1500 * time.Millisecond, false},
		{"0", "75", worker.Snoozed, 0, 0, false},
		{"  90s ", "75", worker.Snoozed, 90 * time.Second, 90 * time.Second, false},
		{"90 s", "75", worker.Snoozed, 90 * time.Second, 90 * time.Second, false},
		{"2h30m", "75", worker.Snoozed, 150 * time.Minute, 150 * time.Minute, false},
		{"7d", "75", worker.Snoozed, 7 * 24 * time.Hour, 7 * 24 * time.Hour, false},
		{"Retry-After: 120\r", "75", worker.Snoozed, 2 * time.Minute, 2 * time.Minute, false},
		{"retry-after: " + soon.Format("Mon, 02 Jan 2006 15:04:05 GMT"), "75", worker.Snoozed, 50 * time.Minute, time.Hour, false},
		{soon.Format(time.RFC3339), "75", worker.Snoozed, 50 * time.Minute, time.Hour, false},
		{"2001-02-03T04:05:06Z", "75", worker.Snoozed, 0, 0, false},
		{"", "75", worker.Snoozed, time.Minute, time.Minute, false},
		{"later", "75", worker.Snoozed, time.Minute, time.Minute, true},
		{"-5", "75", worker.Snoozed, time.Minute, time.Minute, true},
		{"NaN", "75", worker.Snoozed, time.Minute, time.Minute, true},
		{"10m", "1", worker.Failed, 10 * time.Minute, 10 * time.Minute, false},
		{"10m", "0", worker.Completed, 0, 0, false},
		{"10m", "100", worker.FailedForGood, 0, 0, false},
	} {
		var log bytes.Buffer
		h := handler(t, exec.Config{
			Command: `printf '%s\n' "$SAYS" >"$ROWLOCK_SNOOZE_FILE"; exit ` + row.exit, Env: []string{"SAYS=" + row.says},
			Snooze: time.Minute, Logger: slog.New(slog.NewTextHandler(&log, nil)),
		})
		r := workertest.RunRaw(t, h, "job", nil)
		if r.Kind != row.kind || r.Delay < row.from || r.Delay > row.to {
			t.Errorf("%q, exit %s: %v for %v, want %v for %v to %v", row.says, row.exit, r.Kind, r.Delay, row.kind, row.from, row.to)
		}
		if warned := strings.Contains(log.String(), "is not a valid snooze time"); warned != row.warns {
			t.Errorf("%q: the log has %q", row.says, log.String())
		}
	}
	if left, err := os.ReadDir(os.Getenv("TMPDIR")); err != nil || len(left) > 0 {
		t.Errorf("files are left behind: %v %v", left, err)
	}
}

func TestSnoozeFileHoldsTheKey(t *testing.T) {
	for _, row := range []struct {
		says, exit string
		want       worker.Outcome
	}{
		{"hold 2m", "75", worker.Outcome{Kind: worker.Snoozed, Delay: 2 * time.Minute, HoldsKey: true}},
		{"Hold Retry-After: 7\r\nquota used\r", "75", worker.Outcome{Kind: worker.Snoozed, Delay: 7 * time.Second, HoldsKey: true, HoldReason: "quota used"}},
		{"hold \nno header", "75", worker.Outcome{Kind: worker.Snoozed, Delay: time.Minute, HoldsKey: true, HoldReason: "no header"}},
		{"hold later", "75", worker.Outcome{Kind: worker.Snoozed, Delay: time.Minute, HoldsKey: true}},
		{"hold 0", "75", worker.Outcome{Kind: worker.Snoozed}},
		{"holder 2m", "75", worker.Outcome{Kind: worker.Snoozed, Delay: time.Minute}},
		{"2m", "75", worker.Outcome{Kind: worker.Snoozed, Delay: 2 * time.Minute}},
		{"hold 2m", "1", worker.Outcome{Kind: worker.Failed, Delay: 2 * time.Minute}},
	} {
		h := handler(t, exec.Config{
			Command: `printf '%s\n' "$SAYS" >"$ROWLOCK_SNOOZE_FILE"; exit ` + row.exit, Env: []string{"SAYS=" + row.says}, Snooze: time.Minute,
		})
		got := workertest.RunRaw(t, h, "job", nil).Outcome
		got.Err = nil
		if !reflect.DeepEqual(got, row.want) {
			t.Errorf("%q, exit %s: got %+v, want %+v", row.says, row.exit, got, row.want)
		}
	}
}

// TestProgramRunsWithoutSnoozeFile checks that programs still run if the file cannot be created, as on a read-only disk.
func TestProgramRunsWithoutSnoozeFile(t *testing.T) {
	t.Setenv("TMPDIR", "/proc/none")
	r := workertest.RunRaw(t, handler(t, exec.Config{Command: "exit 75", Snooze: time.Minute}), "job", nil)
	if r.Kind != worker.Snoozed || r.Delay != time.Minute {
		t.Errorf("%v for %v: %v", r.Kind, r.Delay, r.Err)
	}
}

// TestStderrIsLoggedUnlessFailed checks that standard error is logged after a success or a snooze, but not after a failure.
func TestStderrIsLoggedUnlessFailed(t *testing.T) {
	for command, logged := range map[string]bool{
		"echo deprecated: use v2 >&2":            true,
		"echo deprecated: use v2 >&2; exit 75":   true,
		"echo deprecated: use v2 >&2; exit 1":    false, // it becomes the attempt's error instead
		"echo deprecated: use v2; echo '  ' >&2": false,
	} {
		var log bytes.Buffer
		h := handler(t, exec.Config{Command: command, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		workertest.RunRaw(t, h, "job", nil)
		if got := strings.Contains(log.String(), `stderr="deprecated: use v2"`); got != logged {
			t.Errorf("%s: the log has %q", command, log.String())
		}
	}
}
