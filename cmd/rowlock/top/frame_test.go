package top

import (
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// busy returns the overview of an active cluster. For ten minutes, 60 tasks were enqueued and 50 completed in each 10-second step.
func busy() *overview {
	now := time.Date(2030, 1, 31, 8, 0, 0, 0, time.UTC)
	a := &rowlockv1.GetActivityResponse{StepSeconds: 10}
	for i := range uint32(60) {
		a.Enqueued, a.Completed, a.FailedAttempts = append(a.Enqueued, 60), append(a.Completed, 50), append(a.FailedAttempts, i%2)
		a.DeadLettered, a.Pending, a.Running, a.DeadLetter = append(a.DeadLettered, 0), append(a.Pending, 10*i), append(a.Running, 4), append(a.DeadLetter, 3)
		a.Started, a.Ended = append(a.Started, 50), append(a.Ended, 50)
		a.WaitedP95Seconds, a.RanMedianSeconds, a.RanP95Seconds = append(a.WaitedP95Seconds, 2), append(a.RanMedianSeconds, 0.12), append(a.RanP95Seconds, 0.9)
	}
	status := &rowlockv1.GetStatusResponse{LeaderId: "n1", Members: make([]*rowlockv1.Member, 3)}
	return newOverview(now, status, a, []*rowlockv1.Queue{
		{Name: "mail", Running: 4, DeadLetter: 3, Workers: 2},
		{Name: "reports-of-a-tenant-with-quite-a-long-name", Pending: 12_345, OldestPendingAt: timestamppb.New(now.Add(-3 * time.Minute))},
		{Name: "slow", Pending: 7, Paused: true, OldestPendingAt: timestamppb.New(now.Add(-time.Hour))},
	})
}

// TestFrameShowsFiguresAndQueues checks the output for a wide terminal, with the largest backlog first.
func TestFrameShowsFiguresAndQueues(t *testing.T) {
	text := frame(busy(), terminal{width: 100})
	for _, want := range []string{
		`^Rowlock  3 members, n1 leads  08:00:00 UTC\n`,
		`\nCompleted  +300/min  [.:=+*#-]{30}  360/min enqueued\n`,
		`\nWaiting  +12\.4k  .{30}  oldest 1h0m, growing\n`,
		`\nRunning  +4  #{30}  median 120ms, 95% 900ms\n`,
		`\nFailed  +30  .{30}  1\.0% in an hour\n`,
		`\nDead letters  +3`,
		`\nQUEUE +WAITING +OLDEST +RUNNING +DEAD +WORKERS`,
		`\nreports-of-a-[^\n]*12\.3k +3m0s +0 +0 +0[^\n]*\nslow \(paused\) +7 +1h0m[^\n]*\nmail +0 +- +4 +3 +2`,
	} {
		if !regexp.MustCompile(want).MatchString(text) {
			t.Errorf("%s isn't in\n%s", want, text)
		}
	}
	if strings.Contains(text, "\x1b") {
		t.Error("the output contains escape sequences")
	}
}

// TestBacklogTrend checks that the trend depends on the backlog's length, not on the rates.
func TestBacklogTrend(t *testing.T) {
	for want, change := range map[string]func(i uint32) uint32{
		"growing": func(i uint32) uint32 { return 10 * i }, "steady": func(i uint32) uint32 { return 9 + i%2 }, "done in 2m0s": func(i uint32) uint32 { return 1770 - 10*i },
	} {
		o := busy() // More tasks are enqueued than completed.
		for i := range o.activity.Pending {
			o.activity.Pending[i] = change(uint32(i))
		}
		if o.Pending = 120; backlogTrend(o) != want {
			t.Errorf("%s, want %s", backlogTrend(o), want)
		}
	}
	o := busy()
	if clear(o.activity.Started); backlogTrend(o) != "no tasks are starting" {
		t.Error(backlogTrend(o))
	}
}

// TestFrameFitsTerminal checks that the screen never exceeds the terminal's width or height, with or without colors.
func TestFrameFitsTerminal(t *testing.T) {
	colour := regexp.MustCompile("\x1b\\[[0-9;]*m")
	for width := 1; width <= 130; width++ {
		for _, height := range []int{1, 5, 9, 12, 40} {
			for _, l := range []terminal{{width: width, height: height}, {width: width, height: height, colours: true, blocks: true}} {
				text := l.screen(busy(), "Not updated: the server can't be reached", queueView{}, "q quit   / find a queue")
				lines := strings.Split(text, "\n")
				if len(lines) > height {
					t.Fatalf("%d lines for %d", len(lines), height)
				}
				for _, line := range lines {
					if n := utf8.RuneCountInString(colour.ReplaceAllString(line, "")); n > width {
						t.Fatalf("%d columns for %d: %q", n, width, line)
					}
				}
			}
		}
	}
}

// TestFrameOfEmptyCluster checks the overview of a cluster without a leader or tasks.
func TestFrameOfEmptyCluster(t *testing.T) {
	text := frame(newOverview(time.Now(), &rowlockv1.GetStatusResponse{}, &rowlockv1.GetActivityResponse{}, nil), terminal{})
	if !strings.Contains(text, "no leader") || !strings.Contains(text, "No tasks yet.") || strings.Contains(text, "NaN") {
		t.Errorf("want no leader, no tasks and no NaN, got\n%s", text)
	}
}
