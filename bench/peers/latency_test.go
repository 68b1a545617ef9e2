package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestQuantileUsesTheNearestRank(t *testing.T) {
	var values []float64
	for i := range 1000 {
		values = append(values, float64(i+1))
	}
	for q, want := range map[float64]float64{0: 1, 0.5: 500, 0.99: 990, 0.999: 999, 1: 1000} {
		if got := quantile(values, q); got != want {
			t.Errorf("quantile %g is %g, want %g", q, got, want)
		}
	}
}

// simulated returns a schedule for a synctest bubble, and the window in which it runs.
func simulated(length time.Duration) (schedule, window) {
	stop := make(chan struct{})
	time.AfterFunc(length, func() { close(stop) })
	return schedule{func(due time.Time) { time.Sleep(time.Until(due)) }, stop}, window{time.Now(), time.Now().Add(length)}
}

// A stall of a tenth of the window must delay a tenth of the operations. Callers that wait for responses would each see it only once.
func TestStallCountsForEveryOperationThatWasDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, w := simulated(10 * time.Second)
		stall := window{w.end.Add(-time.Second), w.end}
		serve := func() error {
			if stall.contains(time.Now()) {
				time.Sleep(time.Until(stall.end))
			}
			time.Sleep(time.Millisecond)
			return nil
		}
		var sent, acked, synced timings
		var probing sync.WaitGroup
		probing.Go(func() { s.probe(serve, &synced) })
		err := s.offer(t.Context(), 5000, func(context.Context, int) error { return serve() }, &sent, &acked) // exceeds maxInFlight
		probing.Wait()
		got, err2 := summarize(w, &sent, &acked, &synced)
		if err != nil || err2 != nil || got.p50 != 1 || math.Abs(got.p99-900) > 15 || math.Abs(got.p999-990) > 5 ||
			math.Abs(got.probeP99-900) > 6 || got.lateP99 == 0 {
			t.Errorf("got %+v, %v, %v; want a p50 of 1 ms, p99s of 900 ms, a p99.9 of 990 ms and late sends", got, err, err2)
		}
		if n := len(acked.dueIn(w)); n < 49_000 || n > 51_000 {
			t.Errorf("%d tasks were due, want about 50000", n)
		}
		if before := acked.dueIn(window{w.start, stall.start}); quantile(before, 1) != 1 {
			t.Errorf("the longest latency before the stall is %g ms, want 1", quantile(before, 1))
		}
	})
}

func TestSlowSystemIsReportedAsOverloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := simulated(time.Minute)
		slow := func(context.Context, int) error { time.Sleep(2 * time.Second); return nil }
		if err := s.offer(t.Context(), 5000, slow, &timings{}, &timings{}); !errors.Is(err, errOverloaded) {
			t.Errorf("got %v, want %v", err, errOverloaded)
		}
	})
}

func TestWindowEndsWithTheBackgroundWork(t *testing.T) {
	const step = 300 * time.Millisecond
	for steps, want := range map[int]time.Duration{0: 0, 1: 0, 10: 3 * time.Second, 100: 10 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			done := 0
			w, err := sustain(t.Context(), func(context.Context) (bool, error) {
				time.Sleep(step)
				done++
				return done <= steps, nil
			}, 10*time.Second)
			if errors.Is(err, errWorkEnded) != (want == 0) || err == nil && w.length() != want {
				t.Errorf("work of %d steps: got a window of %s and %v, want %s (an error if zero)", steps, w.length(), err, want)
			}
		})
	}
}

// The rounds' own ratios are 3, 1 and 1, whose median would contradict the table.
func TestLatencyRatioFollowsFromTheTable(t *testing.T) {
	row := latencyRow{"backup", []latencyRound{{p99: 30, quietP99: 10}, {p99: 20, quietP99: 20}, {p99: 8, quietP99: 8}}}
	if got, want := row.markdown(false), "| backup | 0.0 ms | 20.0 ms | 0.0 ms | 2.0 | 0.0 ms |\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLatencyTableShowsMedians(t *testing.T) {
	var r latencyResults
	for _, round := range []latencyRound{
		{p50: 1, p99: 8, p999: 30, probeP99: 4}, {p50: 3, p99: 6, p999: 10, probeP99: 1}, {p50: 2, p99: 9, p999: 20, probeP99: 3},
	} {
		r.add(latencyRow{"quiet", []latencyRound{round}})
		round.p99, round.quietP99 = 36, round.p99
		r.add(latencyRow{"purge", []latencyRound{round}})
		round.overloaded = round.p50 > 1
		r.add(latencyRow{"other", []latencyRound{round}})
	}
	const want = "| quiet | 2.0 ms | 8.0 ms | 20.0 ms | – | 3.0 ms |\n| purge | 2.0 ms | 36.0 ms | 20.0 ms | 4.5 **missed** | 3.0 ms |\n" +
		"| other | overloaded | – | – | – | – |\n"
	if got := r.markdown(false); !strings.HasSuffix(got, want) {
		t.Errorf("got\n%s\nwant it to end with\n%s", got, want)
	}
}

func TestLatencyPlanSelectsPeersAndPhases(t *testing.T) {
	for flags, want := range map[[2]string]string{
		{"latency", ""}:                    "[Rowlock quiet search backup scrub purge NATS quiet asynq + Redis quiet]",
		{"latency", "purge,search"}:        "[Rowlock search purge]",
		{"latency,redis,rowlock", "quiet"}: "[Rowlock quiet asynq + Redis quiet]",
		{"latency,nats", "purge"}:          "select nothing",
		{"latency,river", ""}:              `"river" is not part`,
		{"latency", "vacuum"}:              `"vacuum" is not part`,
	} {
		jobs, err := planLatency(config{only: flags[0], latency: latencyConfig{phases: flags[1], rate: 100, backlog: 1}})
		var words []string
		for _, j := range jobs {
			words = append(words, j.peer.name)
			for _, p := range j.phases {
				words = append(words, p.name)
			}
		}
		if got := fmt.Sprint(words, err); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", flags, got, want)
		}
	}
}

// TestLatencyComparisonRuns runs every phase briefly against the real servers.
func TestLatencyComparisonRuns(t *testing.T) {
	t.Parallel()
	c := config{only: latencyComparison, each: 150 * time.Millisecond, programs: *programs}
	c.latency = latencyConfig{rate: 200, backlog: 100, traces: t.TempDir()}
	jobs, err := planLatency(c)
	if err != nil {
		t.Fatal(err)
	}
	for i, j := range jobs {
		t.Run(j.peer.name, func(t *testing.T) {
			t.Parallel()
			c := c
			c.port = 28000 + 10*i
			var r latencyResults
			err := j.run(t.Context(), c, 1, &r)
			skipIfMissing(t, err)
			want := len(j.phases)
			if errors.Is(err, errWorkEnded) && strings.HasPrefix(err.Error(), "scrub") { // the backlog is tiny, here and in the purge
				j.phases = j.phases[want-1:]
				want, err = want-2, j.run(t.Context(), c, 1, new(latencyResults))
				if errors.Is(err, errWorkEnded) {
					err = nil
				}
			}
			if err != nil || len(r) != want {
				t.Fatalf("got %v and\n%s\nwant %d rows", err, r.markdown(true), want)
			}
			for _, row := range r[1:] {
				if got := row.rounds[0].quietP99; got != r[0].rounds[0].p99 {
					t.Errorf("%s is compared with %g ms, want the quiet p99 of %g ms", row.name, got, r[0].rounds[0].p99)
				}
			}
			if j.peer.matches("rowlock") {
				if trace, err := os.ReadFile(filepath.Join(c.latency.traces, "search-1.trace")); !strings.HasPrefix(string(trace), "go 1.") {
					t.Errorf("got %.20q, %v; want an execution trace", trace, err)
				}
			}
		})
	}
}

func TestCgroupPlanForBothVersions(t *testing.T) {
	root := t.TempDir()
	if err := os.MkdirAll(filepath.Join(root, "slice", "scope"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(root, "slice", "cgroup.subtree_control"), []byte("cpuset cpu memory\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for own, want := range map[string]string{
		"3:cpuset:/a\n2:cpu,cpuacct:/b\n0::/\n": "/cpu/b [{cpu.cfs_period_us 100000} {cpu.cfs_quota_us 50000}] <nil>",
		"0::/slice/scope\n":                     "/slice [{cpu.max 50000 100000}] <nil>",
		"0::/other\n":                           " [] no cgroup of this process offers the cpu controller",
	} {
		parent, settings, err := planCgroup(root, own, 50_000)
		if got := fmt.Sprintf("%s %v %v", strings.TrimPrefix(parent, root), settings, err); got != want {
			t.Errorf("%q: got %q, want %q", own, got, want)
		}
	}
}

func TestProgramEntersItsCgroupFirst(t *testing.T) {
	dir := t.TempDir()
	program, args := cgroup(dir).wrap("sh", []string{"-c", `echo $$; cat "$0/cgroup.procs"`, dir})
	text, err := exec.Command(program, args...).Output()
	if ids := strings.Fields(string(text)); err != nil || len(ids) != 2 || ids[0] != ids[1] {
		t.Errorf("got %q, %v; want the program's process ID twice", text, err)
	}
}
