# Alerts for Rowlock. Each runbook_url explains the alert and the response. Clusters are distinguished by the cluster label of their
# members, which scrape.yaml sets. Metrics without the rowlock_ prefix are selected by job="rowlock", because other programs use the
# same names. Every rule keeps the namespace label, by which Alertmanager routes alerts. Every ratio has a minimum count, so
# that a single event on a quiet cluster fires nothing.
groups:
  - name: rowlock-health
    rules:
      - alert: RowlockMemberDown
        expr: up{job="rowlock"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Member {{ $labels.instance }} is not responding"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/no-leader.md#one-member-is-down
      # Fires even if service discovery no longer lists the member.
      - alert: RowlockMemberGone
        expr: rowlock_member_silent_seconds > 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Member {{ $labels.member }} has not responded to the leader for {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/no-leader.md#one-member-is-down
      # If service discovery lists no member, every series ends, and no other alert can fire.
      - alert: RowlockClusterGone
        expr: group by (cluster, namespace) (last_over_time(up{job="rowlock"}[1d])) unless on (cluster, namespace) up{job="rowlock"}
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "All members have disappeared from service discovery"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/no-leader.md
      # Takes over after a day, or if Prometheus has no earlier samples.
      - alert: RowlockNotScraped
        expr: absent_over_time(up{job="rowlock"}[1d])
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus has found no member to scrape"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/alerts.md
      - alert: RowlockClockWrong
        expr: abs(rowlock_member_clock_offset_seconds) > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of member {{ $labels.member }} is off by {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/clocks.md
      - alert: RowlockTimeAhead
        expr: rowlock_clock_offset_seconds > 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster's time is {{ $value | humanizeDuration }} ahead of the clocks"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/clocks.md#set-the-time-back
      - alert: RowlockNoLeader
        expr: sum by (cluster, namespace) (rowlock_raft_leader) < 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader and accepts no writes"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/no-leader.md
      # The Prometheus Operator sets its own service label, and renames Rowlock's to exported_service.
      - alert: RowlockSlowAPI
        expr: >-
          histogram_quantile(0.99, sum by (cluster, namespace, le, service, exported_service, method) (rate(api_request_duration_seconds_bucket{job="rowlock", method!~"Exchange|Lease|Work|Watch|WaitTask|ReadStream|JoinCluster"}[5m]))) > 0.5
          and sum by (cluster, namespace, service, exported_service, method) (increase(api_request_duration_seconds_bucket{job="rowlock", le="+Inf"}[5m]))
          - sum by (cluster, namespace, service, exported_service, method) (increase(api_request_duration_seconds_bucket{job="rowlock", le="0.5"}[5m])) >= 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.exported_service $labels.service }}.{{ $labels.method }} takes {{ $value | humanizeDuration }} (99th percentile)"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/capacity.md
      - alert: RowlockHighErrorRate
        expr: >-
          sum by (cluster, namespace) (rate(api_errors_total{job="rowlock"}[5m])) / sum by (cluster, namespace) (rate(api_requests_total{job="rowlock"}[5m])) > 0.01
          and sum by (cluster, namespace) (increase(api_errors_total{job="rowlock"}[5m])) >= 10
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of requests are failing"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/alerts.md
      - alert: RowlockStateHashMismatch
        expr: increase(rowlock_state_hash_mismatch_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Members' states have diverged: suspect a faulty disk or memory"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/damaged-member.md
      - alert: RowlockMemberDamaged
        expr: rowlock_damaged == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has damaged files: 'rowlock doctor' names the remedy"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/damaged-member.md
      - alert: RowlockDegraded
        expr: rowlock_degraded == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not have enough disk space for new tasks"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/disk-full.md
      - alert: RowlockMemberBehind
        expr: rowlock_raft_behind_seconds > 30
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is running, but has been behind the leader for {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/no-leader.md#a-member-runs-but-falls-behind
      - alert: RowlockLeaderUnfit
        expr: increase(rowlock_leadership_handovers_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} transferred leadership: {{ $labels.reason }}"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/alerts.md
  - name: rowlock-tasks
    rules:
      - record: queue:rowlock_queue_due_seconds:max
        expr: max by (cluster, namespace, queue) (rowlock_queue_due_seconds)
      # The second condition finds slow growth, and growth behind a limit, which may hold back a burst on purpose.
      - alert: RowlockQueueGrowing
        expr: >-
          max by (cluster, namespace, queue) (task_queue_size{job="rowlock"}) > 100 and (
          (max by (cluster, namespace, queue) (task_queue_size{job="rowlock"}) > max by (cluster, namespace, queue) (task_queue_size{job="rowlock"} offset 10m)
          and queue:rowlock_queue_due_seconds:max > 15 * 60
          unless on (cluster, namespace, queue) rowlock_queue_verdict{verdict="limited", code!="breaker_open"})
          or
          (max by (cluster, namespace, queue) (task_queue_size{job="rowlock"}) > max by (cluster, namespace, queue) (task_queue_size{job="rowlock"} offset 1h)
          and min_over_time(queue:rowlock_queue_due_seconds:max[1h]) > 3600))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} has {{ $value }} tasks and is growing"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/capacity.md
      # A wait for workers that run other queues' tasks, or for an ordered key, usually ends by itself, so it gets an hour.
      - alert: RowlockQueueStuck
        expr: >-
          group by (cluster, namespace, queue) (
          max_over_time(rowlock_queue_verdict{verdict="stuck", code!~"workers_busy|isolated|singleton"}[2m])
          or (rowlock_queue_verdict{verdict="stuck"} and ignoring (verdict, code) rowlock_queue_due_seconds > 3600))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} has workers, but its tasks cannot start or cannot reach their handler"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/stuck-tasks.md#a-queue-is-stuck
      # The verdict leaves out paused queues and held tasks.
      - alert: RowlockNoWorkers
        expr: >-
          max by (cluster, namespace, queue) (task_queue_size{job="rowlock"} > 0 and rowlock_queue_workers == 0
          unless ignoring (verdict, code) (rowlock_queue_verdict unless ignoring (verdict, code) rowlock_queue_verdict{verdict="no_worker"}))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} tasks of queue {{ $labels.queue }} are pending, and no worker serves it"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/capacity.md
      # A task that waits for an open breaker counts as one failure. Otherwise, the breaker would resolve the next alert during an outage.
      - record: queue:rowlock_queue_failures:increase10m
        expr: >-
          sum by (cluster, namespace, queue) (increase(rowlock_queue_failed_attempts_total[10m])) + max by (cluster, namespace, queue) (max_over_time(rowlock_queue_breaker_tasks[2m]))
          or sum by (cluster, namespace, queue) (increase(rowlock_queue_failed_attempts_total[10m]))
      # The wait is longer than the window, so that one burst of failures, whose retries succeed, fires nothing.
      - alert: RowlockFailingTasks
        expr: >-
          queue:rowlock_queue_failures:increase10m / (queue:rowlock_queue_failures:increase10m + sum by (cluster, namespace, queue) (increase(rowlock_queue_completed_total[10m]))) > 0.05
          and queue:rowlock_queue_failures:increase10m >= 10
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the attempts of queue {{ $labels.queue }} fail"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/dead-letters.md
      # In this rule and the next three, the window covers a restart or a change of leader, which would otherwise resolve the alert.
      - alert: RowlockQueueFailing
        expr: max by (cluster, namespace, queue) (last_over_time(rowlock_queue_failing_seconds[5m])) > 15 * 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            All attempts of queue {{ $labels.queue }}, not counting the runs of schedules, have failed for {{ $value | humanizeDuration }}
            {{- with printf "max(rowlock_queue_failing_tasks{cluster=%q, namespace=%q, queue=%q})" $labels.cluster $labels.namespace $labels.queue | query }}
            (failing tasks: {{ . | first | value | humanize }}){{ end }}
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/dead-letters.md#all-attempts-of-a-queue-fail
      - alert: RowlockBreakerOpen
        expr: max by (cluster, namespace, queue) (last_over_time(rowlock_queue_breaker_open_seconds[5m])) > 15 * 60
        labels: {severity: warning}
        annotations:
          summary: "The circuit breaker of a kind in queue {{ $labels.queue }} has been open for {{ $value | humanizeDuration }}"
          description: "'rowlock queue get {{ $labels.queue }}' shows the kind, its last error and the command that closes the breaker."
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/dead-letters.md#a-circuit-breaker-stays-open
      - alert: RowlockBatchFailed
        expr: max by (cluster, namespace, queue) (last_over_time(rowlock_queue_failed_batches[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} has failed batches: {{ $value }}"
          description: "A callback cannot run or has failed. 'rowlock queue get {{ $labels.queue }}' names the batch and the cause."
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/dead-letters.md#a-batch-has-failed
      - alert: RowlockHandlersHung
        expr: max by (cluster, namespace, queue) (last_over_time(rowlock_queue_hung_seconds[5m])) > 30 * 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "No running task of queue {{ $labels.queue }} has shown progress for {{ $value | humanizeDuration }}, and others wait"
          description: "See them with 'rowlock stuck list'. If they are meant to run this long, give them a timeout or report their progress."
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/stuck-tasks.md#handlers-hang
      - record: queue:rowlock_queue_attempt_seconds:mean30m
        expr: |
          sum by (cluster, namespace, queue) (rate(rowlock_queue_attempt_seconds_sum[30m]))
            / sum by (cluster, namespace, queue) (rate(rowlock_queue_attempt_seconds_count[30m]))
      # The wait is longer than the window, so that one long attempt, such as a weekly backup, fires nothing.
      - alert: RowlockTasksRunLonger
        expr: >-
          queue:rowlock_queue_attempt_seconds:mean30m > 3 * (queue:rowlock_queue_attempt_seconds:mean30m offset 1d)
          and sum by (cluster, namespace, queue) (increase(rowlock_queue_attempt_seconds_count[30m])) >= 10
          and sum by (cluster, namespace, queue) (increase(rowlock_queue_attempt_seconds_count[30m] offset 1d)) >= 10
        for: 35m
        labels: {severity: warning}
        annotations:
          summary: "Attempts of queue {{ $labels.queue }} take three times as long as yesterday: {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/stuck-tasks.md
      # Only the leader exports the count. The window covers a change of leader, which would otherwise resolve the alert and fire it again.
      - alert: RowlockDeadLetters
        expr: max by (cluster, namespace, queue) (last_over_time(rowlock_queue_tasks{state="dead_letter"}[2m])) > 10
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} has {{ $value }} dead letters"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/dead-letters.md
      # Schedules without their own label fire once for each queue.
      - alert: RowlockScheduleUnhealthy
        expr: >-
          max by (cluster, namespace, schedule, queue) (
          max_over_time(rowlock_schedule_alerting{schedule!="_other"}[2m])
          or label_replace(max_over_time(rowlock_schedules_alerting[2m]), "schedule", "_other", "", "")) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ if $labels.queue }}Schedules of queue {{ $labels.queue }} are{{ else }}Schedule {{ $labels.schedule }} is{{ end }} failing or not running"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/schedules.md
      - alert: RowlockSchedulesLate
        expr: rowlock_schedule_lag_seconds > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A schedule tick is late by {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/alerts.md
  - name: rowlock-outbox
    rules:
      - alert: RowlockOutboxStuck
        expr: max by (cluster, namespace, table) (rowlock_outbox_oldest_row_seconds) > 900
        labels: {severity: warning}
        annotations:
          summary: "A row has been in the outbox {{ $labels.table }} for {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/guides/outbox.md#monitor-the-relay
      # Fires both if the relays cannot read the table, and for a day after they have disappeared.
      - alert: RowlockOutboxNotRead
        expr: time() - max by (cluster, namespace, table) (max_over_time(rowlock_outbox_last_read_timestamp_seconds[1d])) > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No relay is reading the outbox {{ $labels.table }}"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/guides/outbox.md#monitor-the-relay
  - name: rowlock-resources
    rules:
      - alert: RowlockDiskFull
        expr: 1 - rowlock_disk_free_bytes / rowlock_disk_size_bytes > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/disk-full.md
      - alert: RowlockSlowDisk
        expr: >-
          sum by (cluster, namespace, instance) (rate(rowlock_log_store_seconds_sum{operation="store_logs"}[5m])) / sum by (cluster, namespace, instance) (rate(rowlock_log_store_seconds_count{operation="store_logs"}[5m])) > 0.05
          and sum by (cluster, namespace, instance) (increase(rowlock_log_store_seconds_count{operation="store_logs"}[5m])) >= 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Writes to the log of {{ $labels.instance }} take {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/capacity.md
      - alert: RowlockHighCPU
        expr: rate(process_cpu_seconds_total{job="rowlock"}[5m]) / go_sched_gomaxprocs_threads{job="rowlock"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its CPUs"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/capacity.md
      - alert: RowlockBacklogMemoryHigh
        expr: >-
          max by (cluster, namespace, queue) (
          sum without (part) (rowlock_memory_backlog_bytes) / (rowlock_memory_budget_bytes > 0)
          * ignoring (queue) group_right () (rowlock_memory_largest_queue_bytes >= bool 0)) > 0.8
        labels: {severity: warning}
        annotations:
          summary: "The backlog uses {{ $value | humanizePercentage }} of its memory budget; the largest queue is {{ $labels.queue }}"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/memory-full.md
      - alert: RowlockMemoryFull
        expr: >-
          max by (cluster, namespace, queue) (rowlock_memory_largest_queue_bytes
          and ignoring (queue) (rowlock_memory_full == 1 or increase(rowlock_memory_refusals_total[5m]) > 0))
        labels: {severity: critical}
        annotations:
          summary: "New tasks from producers are refused for lack of memory; the largest queue is {{ $labels.queue }}"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/memory-full.md
      # History is omitted: at its limit, the oldest tasks are removed and nothing is refused.
      - alert: RowlockQuotaNearlyUsed
        expr: max by (cluster, namespace, quota, limit) (rowlock_quota_used{limit!="history_bytes"} / rowlock_quota_max) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Quota {{ $labels.quota }} uses {{ $value | humanizePercentage }} of its limit on {{ $labels.limit }}"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/quota-full.md
      # Clients retry what the rate refuses, so that limit has to refuse work for longer.
      - alert: RowlockQuotaRefusing
        expr: >-
          sum by (cluster, namespace, quota, limit) (increase(rowlock_quota_refusals_total{limit!="rate"}[10m])) > 0
          or sum by (cluster, namespace, quota, limit) (increase(rowlock_quota_refusals_total{limit="rate"}[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Quota {{ $labels.quota }} refuses work at its limit on {{ $labels.limit }}"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/quota-full.md
      - alert: RowlockHighMemory
        expr: rowlock_memory_bytes{job="rowlock"} / (rowlock_memory_limit_bytes{job="rowlock"} > 0) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/capacity.md
  - name: rowlock-backups
    rules:
      - alert: RowlockCertificateEnds
        expr: min by (cluster, namespace) (rowlock_tls_expiry_timestamp_seconds) - time() < 14 * 24 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A certificate expires in {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/guides/tls.md#renew-and-rotate
      - alert: RowlockTokenEnds
        expr: max by (cluster, namespace) (rowlock_tokens_expiring) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A token expires soon; rowlock doctor names it"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/security.md#a-token
      - alert: RowlockNoBackup
        expr: max by (cluster, namespace) (rowlock_backup_configured) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Scheduled backups are not enabled on any member"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/backup.md
      # Only the leader saves backups and archives the log, so one member without a flag stops that work whenever it leads.
      - alert: RowlockBackupFlagsDiffer
        expr: >-
          label_replace(rowlock_backup_configured == 0 and on (cluster, namespace) rowlock_backup_configured == 1, "flag", "--backup-to", "", "")
          or label_replace(rowlock_archive_configured == 0 and on (cluster, namespace) rowlock_archive_configured == 1, "flag", "--archive-to", "", "")
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.instance }} lacks {{ $labels.flag }}, which other members have"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/backup.md#a-member-lacks-the-flags
      - alert: RowlockBackupOld
        expr: time() - max by (cluster, namespace) (rowlock_backup_last_success_timestamp_seconds) > 26 * 3600
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The last valid backup is {{ $value | humanizeDuration }} old"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/backup.md
      - alert: RowlockBackupUnproven
        expr: time() - max by (cluster, namespace) (rowlock_backup_last_verified_timestamp_seconds) > 50 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "No backup from the last two days has passed a test restore"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/backup.md#test-restore-it
      - alert: RowlockLogUnproven
        expr: time() - max by (cluster, namespace) (rowlock_backup_log_verified_timestamp_seconds) > 50 * 3600 and on (cluster, namespace) max by (cluster, namespace) (rowlock_backup_trial_restores) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The archived log of the last two days has not passed a test replay"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/backup.md#archive-the-log
      - alert: RowlockBackupFailing
        expr: sum by (cluster, namespace) (increase(rowlock_backup_failures_total[15m])) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "Scheduled backups keep failing; the leader's log has the error"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/backup.md#the-destination-fails
      - alert: RowlockArchiveFailing
        expr: max by (cluster, namespace) (rowlock_archive_failing) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Log archiving is failing"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/backup.md#the-destination-fails
      - alert: RowlockOtherHistory
        expr: max by (cluster, namespace) (rowlock_archive_other_history) == 1 or max by (cluster, namespace) (rowlock_backup_other_history) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The backup destination belongs to a different history of this cluster, so nothing is written to it"
          runbook_url: https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/backup.md#a-copy-of-the-cluster-runs
