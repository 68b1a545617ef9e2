package rules

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// minute is what happens in a workload during one minute.
type minute struct {
	due       int     // tasks that become due
	delay     float64 // seconds for which those tasks have been delayed
	capacity  int     // tasks that can complete; 0 is unlimited
	stopped   bool    // no task completes
	failures  int     // attempts that fail
	postponed int     // leases that end without using an attempt
	took      float64 // seconds that the attempts take beyond one each
	hiccup    bool    // one request fails, one takes two seconds, and so does one write to the log
	verdict   string  // with its code, while tasks are pending; the default is "busy workers_busy"
	noWorkers bool
}

// when returns n if cond holds, and otherwise 0.
func when[N int | float64](cond bool, n N) N {
	if cond {
		return n
	}
	return 0
}

// workloads each run in one queue, for three hours unless they say otherwise.
var workloads = map[string]struct {
	at    func(m int) minute
	hours int
	fires string // empty for healthy work
}{
	"rare: one task every five minutes, with a retry and a hiccup each time": {at: func(m int) minute {
		return minute{due: when(m%5 == 0, 1), failures: when(m%5 == 0, 1), hiccup: m%5 == 0}
	}},
	"rare: a weekly backup beside a frequent job": {hours: 26, at: func(m int) minute { return minute{due: 1, took: when(m == 25*60, 3600.0)} }},
	"rare: a slow job every ten minutes, on the second day": {hours: 26, at: func(m int) minute {
		return minute{due: when(m%10 == 0, 1), took: when(m%10 == 0 && m > 24*60, 60.0)}
	}},
	"bursty: a backlog that takes hours": {at: func(m int) minute { return minute{due: when(m == 20, 50_000), capacity: 300} }},
	"bursty: a batch every half hour":    {at: func(m int) minute { return minute{due: when(m%30 < 5, 1000), capacity: 200} }},
	"delayed: yesterday's reminders come due": {at: func(m int) minute {
		return minute{due: when(m < 60, 1100), delay: 86_400, capacity: 1000}
	}},
	"retried: 13 of 130 runs fail once":   {at: func(m int) minute { return minute{due: when(m == 20, 130), failures: when(m == 20, 13)} }},
	"retried: a few attempts always fail": {at: func(int) minute { return minute{due: 1000, failures: 30} }},
	"rate-limited: an import of an hour": {hours: 5, at: func(m int) minute {
		return minute{due: when(m < 60, 600), capacity: 60, verdict: "limited queue_rate"}
	}},
	"rate-limited: the endpoint responds with 429": {at: func(m int) minute {
		return minute{due: 20, stopped: m < 60, postponed: when(m < 60, 5), verdict: "limited workers_limited"}
	}},
	"paused and resumed": {hours: 5, at: func(m int) minute {
		if m < 180 {
			return minute{due: 100, stopped: true, verdict: "paused queue_paused"}
		}
		return minute{due: 100, capacity: 150}
	}},
	"held, with the workers scaled to zero": {at: func(int) minute { return minute{due: 100, stopped: true, noWorkers: true, verdict: "limited held"} }},

	"too few workers": {fires: "RowlockQueueGrowing", at: func(int) minute { return minute{due: 200, capacity: 100} }},
	"hourly batches that pile up": {fires: "RowlockQueueGrowing", hours: 6, at: func(m int) minute {
		return minute{due: when(m%60 == 0, 12_000), capacity: 100}
	}},
	"a limit that is too low": {fires: "RowlockQueueGrowing", hours: 4, at: func(int) minute {
		return minute{due: 200, capacity: 60, verdict: "limited queue_rate"}
	}},
	"a dead application": {fires: "RowlockQueueStuck", at: func(m int) minute {
		return minute{due: when(m == 0, 8), stopped: true, postponed: 6, verdict: "stuck workers_paused"}
	}},
	"starved by another queue": {fires: "RowlockQueueStuck", at: func(m int) minute {
		return minute{due: when(m == 0, 8), stopped: true, verdict: "stuck workers_busy"}
	}},
	"no workers": {fires: "RowlockNoWorkers", at: func(m int) minute {
		return minute{due: when(m == 0, 8), stopped: true, noWorkers: true, verdict: "no_worker no_worker"}
	}},
	"every attempt fails": {fires: "RowlockFailingTasks", at: func(int) minute { return minute{failures: 2} }},
}

// TestWorkloads gives the metrics of each workload to all rules.
func TestWorkloads(t *testing.T) {
	t.Parallel()
	for name, w := range workloads {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			minutes, s := 60*cmp.Or(w.hours, 3), scrapes{values: map[string]map[int]float64{}}
			for ; s.now <= minutes; s.now++ {
				s.play(w.at(s.now))
			}
			promtool(t, s.String(), time.Minute, time.Duration(minutes)*time.Minute, strings.Fields(w.fires)...)
		})
	}
}

// scrapes holds the metrics of a single member with one first-in, first-out queue.
type scrapes struct {
	now     int
	pending []int                      // the minute at which each task became due
	values  map[string]map[int]float64 // by series and minute
}

func (s *scrapes) set(series string, value float64) {
	if s.values[series] == nil {
		s.values[series] = map[int]float64{}
	}
	s.values[series][s.now] = value
}

func (s *scrapes) add(series string, n float64) { s.set(series, s.values[series][s.now-1]+n) }

func (s *scrapes) play(m minute) {
	s.pending = append(s.pending, slices.Repeat([]int{s.now}, m.due)...)
	done := when(!m.stopped, min(len(s.pending), cmp.Or(m.capacity, len(s.pending))))
	s.pending = s.pending[done:]
	verdict, code, due, age := "ok", "", 0.0, 0.0
	if len(s.pending) > 0 {
		verdict, code, _ = strings.Cut(cmp.Or(m.verdict, "busy workers_busy"), " ")
		due = float64(s.now-s.pending[0]) * 60
		age = due + m.delay
	}
	s.set(`rowlock_queue_due_seconds queue="q"`, when(verdict != "paused" && code != "held", due))
	s.set(fmt.Sprintf(`rowlock_queue_verdict queue="q", verdict=%q, code=%q`, verdict, code), 1)
	leases, hiccups := float64(done+m.failures+m.postponed), when(m.hiccup, 1.0)
	s.set(`up`, 1)
	s.set(`rowlock_raft_leader`, 1)
	s.set(`task_queue_size queue="q"`, float64(len(s.pending)))
	s.set(`rowlock_queue_oldest_pending_seconds queue="q"`, age)
	s.set(`rowlock_queue_workers queue="q"`, when(!m.noWorkers, 1.0))
	s.add(`rowlock_queue_completed_total queue="q"`, float64(done))
	s.add(`rowlock_queue_failed_attempts_total queue="q"`, float64(m.failures))
	s.add(`rowlock_queue_attempt_seconds_count queue="q"`, leases)
	s.add(`rowlock_queue_attempt_seconds_sum queue="q"`, leases+m.took)
	s.add(`api_requests_total`, float64(m.due)+2*hiccups)
	s.add(`api_errors_total`, hiccups)
	s.add(`api_request_duration_seconds_bucket method="Enqueue", le="0.5"`, float64(m.due)+hiccups)
	s.add(`api_request_duration_seconds_bucket method="Enqueue", le="2.5"`, float64(m.due)+2*hiccups)
	s.add(`api_request_duration_seconds_bucket method="Enqueue", le="+Inf"`, float64(m.due)+2*hiccups)
	s.add(`rowlock_log_store_seconds_count operation="store_logs"`, float64(m.due)+leases)
	s.add(`rowlock_log_store_seconds_sum operation="store_logs"`, (float64(m.due)+leases)*0.002+2*hiccups)
}

// String returns the series in the notation of Prometheus's tests.
func (s *scrapes) String() string {
	var b strings.Builder
	for _, series := range slices.Sorted(maps.Keys(s.values)) {
		name, labels, _ := strings.Cut(series, " ")
		fmt.Fprintf(&b, "%s{%s}", name, strings.TrimSuffix(`job="rowlock", instance="n1", `+labels, ", "))
		for m := range s.now {
			if value, ok := s.values[series][m]; ok {
				fmt.Fprintf(&b, " %f", value)
			} else {
				b.WriteString(" stale")
			}
		}
		b.WriteString("\n")
	}
	return b.String()
}

// TestSchedulesWithoutALabel checks that they fire once for each queue.
func TestSchedulesWithoutALabel(t *testing.T) {
	t.Parallel()
	const schedules = `
		up{job="rowlock", instance="n1"} 1x20
		rowlock_schedule_alerting{instance="n1", schedule="customer-1"} 1x20
		rowlock_schedule_alerting{instance="n1", schedule="_other"} 103x9 104x10`
	const alert = "RowlockScheduleUnhealthy/"
	promtool(t, schedules+`
		rowlock_schedules_alerting{instance="n1", queue="_other"} 0x20
		rowlock_schedules_alerting{instance="n1", queue="sync"} 103x20
		rowlock_schedules_alerting{instance="n1", queue="pay"} _x10 1x10`,
		time.Minute, 20*time.Minute, alert+"customer-1", alert+"_other/sync", alert+"_other/pay")
}
