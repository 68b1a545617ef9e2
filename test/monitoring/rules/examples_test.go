package rules

import (
	"fmt"
	"slices"
	"time"
)

// example describes when an alert must and must not fire. By default, the series have a sample every 30 seconds and are evaluated for 30
// minutes. `1x3` means four samples, the first at time zero.
type example struct {
	alert string
	fires string        // series that fire this alert and no other
	after time.Duration // when the alert starts firing; it must fire until the end
	says  string        // the alert's summary at that time
	quiet []string      // sets of series that must fire no alert

	every, length time.Duration
	unscraped     bool // Prometheus has no target besides those in fires
}

// complete returns the example with its defaults, and with a healthy target of another cluster in each set of series.
func (e example) complete() example {
	e.every, e.length = max(e.every, 30*time.Second), max(e.length, 30*time.Minute)
	target := fmt.Sprintf("\n"+`up{job="rowlock", cluster="other"} 1x%d`, e.length/e.every)
	if !e.unscraped {
		e.fires += target
	}
	e.quiet = slices.Clone(e.quiet)
	for i := range e.quiet {
		e.quiet[i] += target
	}
	return e
}

var healthExamples = []example{{
	alert: "RowlockMemberDown", after: 3 * time.Minute, says: "Member n1 is not responding",
	fires: `
		up{job="rowlock", instance="n1"} 1x3 0x80
		up{job="rowlock", instance="n2"} 1x84`,
	quiet: []string{`
		up{job="rowlock", instance="n1"} 1x10 0 1x80
		up{job="another", instance="n1"} 0x84`},
}, {
	alert: "RowlockMemberGone", after: 4 * time.Minute, says: "Member n3 has not responded to the leader for 2m 30s",
	fires: `
		rowlock_member_silent_seconds{instance="n1", member="n2"} 0x84
		rowlock_member_silent_seconds{instance="n1", member="n3"} 0x2 0+30x80`,
	quiet: []string{`rowlock_member_silent_seconds{instance="n1", member="n3"} 0x2 30 60 90 0x80`},
}, {
	alert: "RowlockClusterGone", after: 4 * time.Minute, says: "All members have disappeared from service discovery",
	fires: `
		up{job="rowlock", cluster="a", instance="n1"} 1x2 stale
		up{job="rowlock", cluster="a", instance="n2"} 1x3 stale`,
	quiet: []string{`
		up{job="rowlock", cluster="a", instance="n1"} 1x3 stale
		up{job="rowlock", cluster="a", instance="n1 at a new address"} _x6 1x80`},
}, {
	alert: "RowlockNotScraped", after: 10 * time.Minute, says: "Prometheus has found no member to scrape", unscraped: true,
	fires: `up{job="another", instance="n1"} 1x84`,
	quiet: []string{`up{job="another", instance="n1"} 1x84`},
}, {
	alert: "RowlockClockWrong", after: 150 * time.Second, says: "The clock of member n3 is off by 1h 0m 0s",
	fires: `
		rowlock_member_clock_offset_seconds{instance="n1", member="n2"} 0.2x84
		rowlock_member_clock_offset_seconds{instance="n1", member="n3"} 0x2 -3600x81`,
	quiet: []string{`rowlock_member_clock_offset_seconds{instance="n1", member="n3"} 0x2 3600 -4x80`},
}, {
	alert: "RowlockTimeAhead", after: 150 * time.Second, says: "The cluster's time is 1h 0m 0s ahead of the clocks",
	fires: `rowlock_clock_offset_seconds{instance="n1"} 0x2 3600x81`,
	quiet: []string{`rowlock_clock_offset_seconds{instance="n1"} 0x2 3600 30x80`},
}, {
	// Another cluster has a leader.
	alert: "RowlockNoLeader", after: 2 * time.Minute, says: "The cluster has no leader and accepts no writes",
	fires: `
		rowlock_raft_leader{cluster="a", instance="n1"} 1x2 0x80
		rowlock_raft_leader{cluster="a", instance="n2"} 0x84
		rowlock_raft_leader{cluster="b", instance="n1"} 1x84`,
	quiet: []string{`
		rowlock_raft_leader{instance="n1"} 1x10 0x74
		rowlock_raft_leader{instance="n2"} 0x11 1x74`},
}, {
	alert: "RowlockSlowAPI", after: 7*time.Minute + 30*time.Second, says: "TaskService.Enqueue takes 750ms (99th percentile)",
	fires: `
		api_request_duration_seconds_bucket{job="rowlock", instance="n1", service="TaskService", method="Enqueue", le="0.5"} 0+48x84
		api_request_duration_seconds_bucket{job="rowlock", instance="n1", service="TaskService", method="Enqueue", le="1"} 0+50x84
		api_request_duration_seconds_bucket{job="rowlock", instance="n1", service="TaskService", method="Enqueue", le="+Inf"} 0+50x84
		api_request_duration_seconds_bucket{job="rowlock", instance="n2", service="TaskService", method="Enqueue", le="0.5"} 0+50x84
		api_request_duration_seconds_bucket{job="rowlock", instance="n2", service="TaskService", method="Enqueue", le="1"} 0+50x84
		api_request_duration_seconds_bucket{job="rowlock", instance="n2", service="TaskService", method="Enqueue", le="+Inf"} 0+50x84`,
	quiet: []string{`
		api_request_duration_seconds_bucket{job="rowlock", instance="n1", service="TaskService", method="Enqueue", le="0.5"} 0+100x84
		api_request_duration_seconds_bucket{job="rowlock", instance="n1", service="TaskService", method="Enqueue", le="1"} 0+101x84
		api_request_duration_seconds_bucket{job="rowlock", instance="n1", service="TaskService", method="Enqueue", le="+Inf"} 0+101x84
		api_request_duration_seconds_bucket{job="rowlock", instance="n1", service="WorkerService", method="Lease", le="0.5"} 0x84
		api_request_duration_seconds_bucket{job="rowlock", instance="n1", service="WorkerService", method="Lease", le="30"} 0+100x84
		api_request_duration_seconds_bucket{job="rowlock", instance="n1", service="WorkerService", method="Lease", le="+Inf"} 0+100x84`},
}, {
	alert: "RowlockHighErrorRate", after: 4*time.Minute + 30*time.Second, says: "2% of requests are failing",
	fires: `
		api_requests_total{job="rowlock", instance="n1", service="TaskService", method="Enqueue"} 0+60x84
		api_requests_total{job="rowlock", instance="n2", service="TaskService", method="Get"} 0+40x84
		api_errors_total{job="rowlock", instance="n1", service="TaskService", method="Enqueue"} 0+2x84`,
	quiet: []string{`
		api_requests_total{job="rowlock", instance="n1", service="TaskService", method="Enqueue"} 0+101x84
		api_errors_total{job="rowlock", instance="n1", service="TaskService", method="Enqueue"} 0+1x84`, `
		api_requests_total{job="rowlock", instance="n1", service="TaskService", method="Enqueue"} 7x84
		api_errors_total{job="rowlock", instance="n1", service="TaskService", method="Enqueue"} 7x84`},
}, {
	alert: "RowlockStateHashMismatch", after: 2*time.Minute + 30*time.Second, says: "Members' states have diverged: suspect a faulty disk or memory",
	fires: `rowlock_state_hash_mismatch_total{instance="n1"} 0x4 1x80`,
	quiet: []string{`rowlock_state_hash_mismatch_total{instance="n1"} 3x84`},
}, {
	alert: "RowlockMemberDamaged", after: 6*time.Minute + 30*time.Second, says: "n1 has damaged files: 'rowlock doctor' names the remedy",
	fires: `
		rowlock_damaged{instance="n1"} 0x2 1x80
		rowlock_damaged{instance="n2"} 0x84`,
	quiet: []string{`rowlock_damaged{instance="n1"} 0x2 1x8 0x72`}, // it has repaired itself
}, {
	alert: "RowlockDegraded", after: 90 * time.Second, says: "n1 does not have enough disk space for new tasks",
	fires: `
		rowlock_degraded{instance="n1"} 0x2 1x80
		rowlock_degraded{instance="n2"} 0x84`,
	quiet: []string{`rowlock_degraded{instance="n1"} 0x84`},
}, {
	alert: "RowlockMemberBehind", after: 3*time.Minute + 30*time.Second, says: "n1 is running, but has been behind the leader for 2m 0s",
	fires: `
		rowlock_raft_behind_seconds{instance="n1"} 0x2 0+30x80
		rowlock_raft_behind_seconds{instance="n2"} 0x84`,
	quiet: []string{`rowlock_raft_behind_seconds{instance="n1"} 0x4 40 70 0x20 3x60`}, // a member loads its state and then lags slightly
}, {
	alert: "RowlockLeaderUnfit", after: 2*time.Minute + 30*time.Second, says: "n1 transferred leadership: room",
	fires: `
		rowlock_leadership_handovers_total{instance="n1", reason="room"} 0x4 1x80
		rowlock_leadership_handovers_total{instance="n1", reason="slow_disk"} 0x84`,
	quiet: []string{`rowlock_leadership_handovers_total{instance="n1", reason="room"} 2x84`},
}}

var taskExamples = []example{{
	alert: "RowlockQueueGrowing", after: 30*time.Minute + 30*time.Second, says: "Queue mail has 610 tasks and is growing",
	fires: `
		task_queue_size{job="rowlock", instance="n1", queue="mail"} 0+10x84
		rowlock_queue_due_seconds{job="rowlock", instance="n1", queue="mail"} 0+30x84`,
	quiet: []string{`
		task_queue_size{job="rowlock", instance="n1", queue="full"} 500x84
		rowlock_queue_due_seconds{job="rowlock", instance="n1", queue="full"} 1000x84
		task_queue_size{job="rowlock", instance="n1", queue="shrinks"} 2000-10x84
		rowlock_queue_due_seconds{job="rowlock", instance="n1", queue="shrinks"} 0+30x84
		task_queue_size{job="rowlock", instance="n1", queue="small"} 0+1x84
		rowlock_queue_due_seconds{job="rowlock", instance="n1", queue="small"} 0+30x84`},
	length: 40 * time.Minute,
}, {
	// The leader changes in between, and one scrape falls into a probe of the handler.
	alert: "RowlockQueueStuck", after: 7 * time.Minute, says: "Queue mail has workers, but its tasks cannot start or cannot reach their handler",
	fires: `
		rowlock_queue_verdict{instance="n1", queue="mail", verdict="stuck", code="workers_paused"} _x4 1x3 stale 1 stale
		rowlock_queue_verdict{instance="n2", queue="mail", verdict="stuck", code="handler_unreached"} _x11 1x70`,
	quiet: []string{`
		rowlock_queue_verdict{instance="n1", queue="restarts", verdict="stuck", code="handler_unreached"} _x4 1x4 stale
		rowlock_queue_verdict{instance="n1", queue="shares", verdict="stuck", code="workers_busy"} 1x84
		rowlock_queue_due_seconds{instance="n1", queue="shares"} 60+30x84`},
}, {
	// The leader changes in between.
	alert: "RowlockNoWorkers", after: 8 * time.Minute, says: "5 tasks of queue mail are pending, and no worker serves it",
	fires: `
		task_queue_size{job="rowlock", instance="n1", queue="mail"} 5x10 stale
		rowlock_queue_workers{job="rowlock", instance="n1", queue="mail"} 3x5 0x4 stale
		task_queue_size{job="rowlock", instance="n2", queue="mail"} _x11 5x73
		rowlock_queue_workers{job="rowlock", instance="n2", queue="mail"} _x11 0x73
		task_queue_size{job="rowlock", instance="n1", queue="other"} 5x84
		rowlock_queue_workers{job="rowlock", instance="n1", queue="other"} 3x84`,
	quiet: []string{`
		task_queue_size{job="rowlock", instance="n1", queue="mail"} 0x84
		rowlock_queue_workers{job="rowlock", instance="n1", queue="mail"} 0x84`},
}, {
	// The leader changes in between.
	alert: "RowlockFailingTasks", after: 16 * time.Minute, says: "6% of the attempts of queue mail fail",
	fires: `
		rowlock_queue_failed_attempts_total{instance="n1", queue="mail"} 0+6x20 stale
		rowlock_queue_failed_attempts_total{instance="n2", queue="mail"} _x21 126+6x60
		rowlock_queue_completed_total{instance="n1", queue="mail"} 0+94x20 stale
		rowlock_queue_completed_total{instance="n2", queue="mail"} _x21 1974+94x60`,
	quiet: []string{`
		rowlock_queue_failed_attempts_total{instance="n1", queue="mail"} 0+4x20 stale
		rowlock_queue_failed_attempts_total{instance="n2", queue="mail"} _x21 84+4x60
		rowlock_queue_completed_total{instance="n1", queue="mail"} 0+96x20 stale
		rowlock_queue_completed_total{instance="n2", queue="mail"} _x21 2016+96x60`, `
		rowlock_queue_failed_attempts_total{instance="n1", queue="idle"} 9x84
		rowlock_queue_completed_total{instance="n1", queue="idle"} 9x84`},
}, {
	// The leader changes after 20 minutes, and nothing is scraped for three.
	alert: "RowlockQueueFailing", after: 17*time.Minute + 30*time.Second,
	says: "All attempts of queue mail, not counting the runs of schedules, have failed for 17m 30s (failing tasks: 4)",
	fires: `
		rowlock_queue_failing_tasks{instance="n1", queue="mail"} 4x60
		rowlock_queue_failing_seconds{instance="n1", queue="mail"} 0+30x40 stale
		rowlock_queue_failing_seconds{instance="n2", queue="mail"} _x47 1410+30x13`,
	quiet: []string{`rowlock_queue_failing_seconds{instance="n1", queue="mail"} 0+30x33 0x27`},
}, {
	// The leader changes after 20 minutes, and nothing is scraped for three.
	alert: "RowlockBreakerOpen", after: 15*time.Minute + 30*time.Second,
	says: "The circuit breaker of a kind in queue mail has been open for 15m 30s",
	fires: `
		rowlock_queue_breaker_open_seconds{instance="n1", queue="mail"} 0+30x40 stale
		rowlock_queue_breaker_open_seconds{instance="n2", queue="mail"} _x47 1410+30x13`,
	quiet: []string{`rowlock_queue_breaker_open_seconds{instance="n1", queue="mail"} 0+30x29 0x31`},
}, {
	// A batch fails after five minutes. The leader changes after 20, and nothing is scraped for three.
	alert: "RowlockBatchFailed", after: 5 * time.Minute,
	says: "Queue mail has failed batches: 1",
	fires: `
		rowlock_queue_failed_batches{instance="n1", queue="mail"} 0x9 1x30 stale
		rowlock_queue_failed_batches{instance="n2", queue="mail"} _x47 1x13`,
	quiet: []string{`rowlock_queue_failed_batches{instance="n1", queue="mail"} 0x60`},
}, {
	// The leader changes after 35 minutes, and nothing is scraped for three.
	alert: "RowlockHandlersHung", after: 32*time.Minute + 30*time.Second, length: 45 * time.Minute,
	says: "No running task of queue mail has shown progress for 32m 30s, and others wait",
	fires: `
		rowlock_queue_hung_seconds{instance="n1", queue="mail"} 0+30x70 stale
		rowlock_queue_hung_seconds{instance="n2", queue="mail"} _x77 2310+30x13`,
	quiet: []string{`rowlock_queue_hung_seconds{instance="n1", queue="mail"} 0+30x63 0x27`},
}, {
	// Attempts take one second on the first day, and four seconds from 24.5 hours on.
	alert: "RowlockTasksRunLonger", after: 25*time.Hour + 27*time.Minute,
	says: "Attempts of queue mail take three times as long as yesterday: 4s",
	fires: `
		rowlock_queue_attempt_seconds_sum{instance="n1", queue="mail"} 0+180x490 88920+720x30
		rowlock_queue_attempt_seconds_count{instance="n1", queue="mail"} 0+180x520`,
	quiet: []string{`
		rowlock_queue_attempt_seconds_sum{instance="n1", queue="mail"} 0+180x490 88560+360x30
		rowlock_queue_attempt_seconds_count{instance="n1", queue="mail"} 0+180x520`},
	every: 3 * time.Minute, length: 26 * time.Hour,
}, {
	alert: "RowlockDeadLetters", after: 5*time.Minute + 30*time.Second, says: "Queue mail has 11 dead letters",
	fires: `
		rowlock_queue_tasks{instance="n1", queue="mail", state="dead_letter"} 0+1x20 stale
		rowlock_queue_tasks{instance="n2", queue="mail", state="dead_letter"} _x23 20x60`,
	quiet: []string{`
		rowlock_queue_tasks{instance="n1", queue="mail", state="dead_letter"} 10x20 stale
		rowlock_queue_tasks{instance="n2", queue="mail", state="dead_letter"} _x21 10x60
		rowlock_queue_tasks{instance="n1", queue="mail", state="pending"} 90x84`},
}, {
	alert: "RowlockScheduleUnhealthy", after: 2 * time.Minute, says: "Schedule nightly is failing or not running",
	fires: `
		rowlock_schedule_alerting{instance="n1", schedule="nightly"} 0x3 1x3 0 0 1x3 stale
		rowlock_schedule_alerting{instance="n2", schedule="nightly"} _x15 1x69`,
	quiet: []string{`rowlock_schedule_alerting{instance="n1", schedule="nightly"} 0x84`},
}, {
	alert: "RowlockSchedulesLate", after: 4 * time.Minute, says: "A schedule tick is late by 1m 1s",
	fires: `rowlock_schedule_lag_seconds{instance="n1"} 0x3 61x80`,
	quiet: []string{`rowlock_schedule_lag_seconds{instance="n1"} 60x84`, `rowlock_schedule_lag_seconds{instance="n1"} 0x3 90x3 0x80`},
}}

var resourceExamples = []example{{
	alert: "RowlockDiskFull", after: 7 * time.Minute, says: "The disk of n1 is 86% full",
	fires: `
		rowlock_disk_size_bytes{instance="n1"} 100x84
		rowlock_disk_free_bytes{instance="n1"} 20x3 14x80`,
	quiet: []string{`
		rowlock_disk_size_bytes{instance="n1"} 100x84
		rowlock_disk_free_bytes{instance="n1"} 16x84`},
}, {
	alert: "RowlockSlowDisk", after: 5*time.Minute + 30*time.Second, says: "Writes to the log of n1 take 60ms",
	fires: `
		rowlock_log_store_seconds_sum{instance="n1", operation="store_logs"} 0+6x84
		rowlock_log_store_seconds_count{instance="n1", operation="store_logs"} 0+100x84`,
	quiet: []string{`
		rowlock_log_store_seconds_sum{instance="n1", operation="store_logs"} 0+4x84
		rowlock_log_store_seconds_count{instance="n1", operation="store_logs"} 0+100x84
		rowlock_log_store_seconds_sum{instance="n1", operation="delete_range"} 0+9x84
		rowlock_log_store_seconds_count{instance="n1", operation="delete_range"} 0+1x84`},
}, {
	// A five-minute rate that starts at zero crosses the threshold after 4.5 minutes.
	alert: "RowlockHighCPU", after: 9*time.Minute + 30*time.Second, says: "n1 uses 90% of its CPUs",
	fires: `
		process_cpu_seconds_total{job="rowlock", instance="n1"} 0+54x84
		go_sched_gomaxprocs_threads{job="rowlock", instance="n1"} 2x84`,
	quiet: []string{`
		process_cpu_seconds_total{job="rowlock", instance="n1"} 0+45x84
		go_sched_gomaxprocs_threads{job="rowlock", instance="n1"} 2x84
		process_cpu_seconds_total{job="another", instance="n1"} 0+60x84
		go_sched_gomaxprocs_threads{job="another", instance="n1"} 2x84`},
}, {
	alert: "RowlockBacklogMemoryHigh", after: 2 * time.Minute, says: "The backlog uses 85% of its memory budget; the largest queue is mail",
	fires: `
		rowlock_memory_backlog_bytes{instance="n1", part="tasks"} 500x3 750x80
		rowlock_memory_backlog_bytes{instance="n1", part="finished"} 100x84
		rowlock_memory_budget_bytes{instance="n1"} 1000x84
		rowlock_memory_largest_queue_bytes{instance="n1", queue="mail"} 400x84`,
	quiet: []string{`
		rowlock_memory_backlog_bytes{instance="n1", part="tasks"} 750x84
		rowlock_memory_budget_bytes{instance="n1"} 1000x40 0x43
		rowlock_memory_largest_queue_bytes{instance="n1", queue="mail"} 400x84`},
}, {
	alert: "RowlockMemoryFull", after: 2 * time.Minute, says: "New tasks from producers are refused for lack of memory; the largest queue is mail",
	fires: `
		rowlock_memory_full{instance="n1"} 0x3 1x80
		rowlock_memory_largest_queue_bytes{instance="n1", queue="mail"} 400x84`,
	quiet: []string{`
		rowlock_memory_full{instance="n1"} 0x84
		rowlock_memory_refusals_total{instance="n1"} 7x84
		rowlock_memory_largest_queue_bytes{instance="n1", queue="mail"} 400x84`},
}, {
	alert: "RowlockQuotaNearlyUsed", after: 7 * time.Minute, says: "Quota billing.* uses 85% of its limit on memory_bytes",
	fires: `
		rowlock_quota_used{instance="n1", quota="billing.*", limit="memory_bytes"} 500x3 850x80
		rowlock_quota_max{instance="n1", quota="billing.*", limit="memory_bytes"} 1000x84
		rowlock_quota_used{instance="n2", quota="billing.*", limit="memory_bytes"} 500x3 840x80
		rowlock_quota_max{instance="n2", quota="billing.*", limit="memory_bytes"} 1000x84`,
	quiet: []string{`
		rowlock_quota_used{instance="n1", quota="billing.*", limit="memory_bytes"} 750x84
		rowlock_quota_max{instance="n1", quota="billing.*", limit="memory_bytes"} 1000x84
		rowlock_quota_used{instance="n1", quota="billing.*", limit="queues"} 5000x84
		rowlock_quota_used{instance="n1", quota="billing.*", limit="history_bytes"} 1000x84
		rowlock_quota_max{instance="n1", quota="billing.*", limit="history_bytes"} 1000x84`},
}, {
	alert: "RowlockQuotaRefusing", after: 7 * time.Minute, says: "Quota billing.* refuses work at its limit on rate",
	fires: `rowlock_quota_refusals_total{instance="n1", quota="billing.*", limit="rate"} 0x3 5+5x80`,
	quiet: []string{`
		rowlock_quota_refusals_total{instance="n1", quota="billing.*", limit="rate"} 0x3 500x80
		rowlock_quota_refusals_total{instance="n1", quota="billing.*", limit="queues"} 7x84`},
}, {
	alert: "RowlockHighMemory", after: 7 * time.Minute, says: "n1 uses 85% of its memory limit",
	fires: `
		rowlock_memory_bytes{job="rowlock", instance="n1"} 500x3 850x80
		rowlock_memory_limit_bytes{job="rowlock", instance="n1"} 1000x84`,
	quiet: []string{`
		rowlock_memory_bytes{job="rowlock", instance="n1"} 750x84
		process_resident_memory_bytes{job="rowlock", instance="n1"} 1500x84
		rowlock_memory_limit_bytes{job="rowlock", instance="n1"} 1000x84`, `
		rowlock_memory_bytes{job="rowlock", instance="n1"} 750x84
		rowlock_memory_limit_bytes{job="rowlock", instance="n1"} 0x84`},
}}

// aged returns the Unix timestamp whose age, five minutes after the series start, equals the given duration.
func aged(age time.Duration) int { return start + 300 - int(age.Seconds()) }

var backupExamples = []example{{
	alert: "RowlockNoBackup", after: time.Hour + 2*time.Minute + 30*time.Second, says: "Scheduled backups are not enabled on any member",
	fires: `
		rowlock_backup_configured{cluster="a", instance="n1"} 0x150
		rowlock_backup_configured{cluster="a", instance="n2"} 1x4 0x145
		rowlock_backup_configured{cluster="b", instance="n1"} 1x150`,
	quiet: []string{`
		rowlock_backup_configured{instance="n1"} 0x110 1x40
		rowlock_backup_configured{instance="n2"} 0x130 1x20`},
	length: 70 * time.Minute,
}, {
	alert: "RowlockBackupFlagsDiffer", after: time.Hour + 2*time.Minute, says: "Member n2 lacks --backup-to, which other members have",
	fires: `
		rowlock_backup_configured{instance="n1"} 1x150
		rowlock_backup_configured{instance="n2"} 1x3 0x146`,
	quiet: []string{
		// The members get the flags one at a time.
		`rowlock_backup_configured{instance="n1"} 1x150
		rowlock_backup_configured{instance="n2"} 0x110 1x40
		rowlock_archive_configured{instance="n1"} 1x150
		rowlock_archive_configured{instance="n2"} 0x110 1x40`,
		// Each cluster is consistent.
		`rowlock_archive_configured{cluster="a", namespace="x", instance="n1"} 1x150
		rowlock_archive_configured{cluster="a", namespace="y", instance="n2"} 0x150
		rowlock_archive_configured{cluster="b", namespace="x", instance="n3"} 0x150`,
		// A member before 0.10.0 does not export rowlock_archive_configured.
		`rowlock_backup_configured{instance="n1"} 1x150
		rowlock_backup_configured{instance="n2"} 1x150
		rowlock_archive_configured{instance="n1"} 1x150`,
	},
	length: 70 * time.Minute,
}, {
	alert: "RowlockBackupOld", after: 15*time.Minute + 30*time.Second, says: "The last valid backup is 1d 2h 10m 30s old",
	fires: fmt.Sprintf(`
		rowlock_backup_last_success_timestamp_seconds{instance="n1"} %dx84`, aged(26*time.Hour)),
	quiet: []string{fmt.Sprintf(`
		rowlock_backup_last_success_timestamp_seconds{instance="n1"} 0x10 stale
		rowlock_backup_last_success_timestamp_seconds{instance="n2"} _x11 %dx70`, aged(25*time.Hour))},
}, {
	alert: "RowlockBackupUnproven", after: 15*time.Minute + 30*time.Second,
	says: "No backup from the last two days has passed a test restore",
	fires: fmt.Sprintf(`
		rowlock_backup_last_success_timestamp_seconds{instance="n1"} %dx84
		rowlock_backup_last_verified_timestamp_seconds{instance="n1"} %dx84`, aged(0), aged(50*time.Hour)),
	quiet: []string{fmt.Sprintf(`
		rowlock_backup_last_verified_timestamp_seconds{instance="n1"} %dx84`, aged(49*time.Hour))},
}, {
	alert: "RowlockLogUnproven", after: 15*time.Minute + 30*time.Second,
	says: "The archived log of the last two days has not passed a test replay",
	fires: fmt.Sprintf(`
		rowlock_backup_trial_restores{instance="n1"} 1x84
		rowlock_backup_log_verified_timestamp_seconds{instance="n1"} %dx84`, aged(50*time.Hour)),
	quiet: []string{fmt.Sprintf(`
		rowlock_backup_trial_restores{instance="n1"} 1x84
		rowlock_backup_log_verified_timestamp_seconds{instance="n1"} %dx84`, aged(49*time.Hour)), fmt.Sprintf(`
		rowlock_backup_trial_restores{instance="n1"} 0x84
		rowlock_backup_log_verified_timestamp_seconds{instance="n1"} %dx84`, aged(99*time.Hour))},
}, {
	alert: "RowlockCertificateEnds", after: 15*time.Minute + 30*time.Second, says: "A certificate expires in 13d 23h 49m 30s",
	fires: fmt.Sprintf(`
		rowlock_tls_expiry_timestamp_seconds{instance="n1"} %dx84
		rowlock_tls_expiry_timestamp_seconds{instance="n2"} %dx84`, aged(-14*24*time.Hour), aged(-99*24*time.Hour)),
	quiet: []string{fmt.Sprintf(`rowlock_tls_expiry_timestamp_seconds{instance="n1"} %dx84`, aged(-15*24*time.Hour))},
}, {
	alert: "RowlockTokenEnds", after: 7 * time.Minute, says: "A token expires soon; rowlock doctor names it",
	fires: `rowlock_tokens_expiring{instance="n1"} 0x3 1x80`,
	quiet: []string{`rowlock_tokens_expiring{instance="n1"} 0x3 1x3 0x80`},
}, {
	alert: "RowlockBackupFailing", after: 22 * time.Minute, says: "Scheduled backups keep failing; the leader's log has the error",
	fires: `rowlock_backup_failures_total{instance="n1", step="look"} 0x3 1+0.1x80`,
	quiet: []string{`rowlock_backup_failures_total{instance="n1", step="look"} 0x3 1x80`},
}, {
	alert: "RowlockArchiveFailing", after: 7 * time.Minute, says: "Log archiving is failing",
	fires: `rowlock_archive_failing{instance="n1"} 0x3 1x80`,
	quiet: []string{`rowlock_archive_failing{instance="n1"} 0x3 1x3 0x80`},
}, {
	alert: "RowlockOtherHistory", after: 5 * time.Minute,
	says:  "The backup destination belongs to a different history of this cluster, so nothing is written to it",
	fires: `rowlock_backup_other_history{instance="n1"} 0x5 1x78`,
	quiet: []string{`
		rowlock_archive_other_history{instance="n1"} 0x84
		rowlock_backup_other_history{instance="n1"} 0x84`},
}}
