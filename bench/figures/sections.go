package main

var (
	perSecond       = unit{1000, "%.1fk/s"}
	micros          = unit{1, "%.0f µs"}
	millis          = unit{1, "%.1f ms"}
	seconds         = unit{1, "%.1f s"}
	millisAsSeconds = unit{1000, "%.2f s"}
	mebibytes       = unit{1 << 20, "%.0f MiB"}
	percent         = unit{0.01, "%.0f%%"}
)

// sections lists the published figures that bench/peers does not measure.
var sections = []section{
	{"Independent clients", []benchmark{
		{"rowlock bench enqueue-single --clients 64 --duration 3s", 3, []figure{
			{"Enqueue, 64 callers with a connection each", "enqueue_single_per_s", perSecond},
			{"Server CPU time per task", "server_cpu_us_per_task.enqueue-single", micros},
		}},
	}},
	{"A backlog of one million tasks", []benchmark{
		{"rowlock bench backlog", 1, []figure{
			{"Anonymous memory at rest", "backlog.rss_anon_bytes", mebibytes},
			{"Anonymous memory right after enqueueing", "backlog.rss_anon_after_fill_bytes", mebibytes},
			{"Data directory", "backlog.data_bytes", mebibytes},
			{"Restart until ready", "backlog.restart_seconds", seconds},
			{"Throughput relative to a backlog of 10,000", "backlog.many_to_few", percent},
		}},
		{"rowlock bench fairness --duration 5s", 1, []figure{
			{"Pick-up latency of another tenant in the same queue, p50", "fairness.pickup_ms.p50", millis},
			{"The same, p99", "fairness.pickup_ms.p99", millis},
		}},
	}},
	{"Write downtime during failover", []benchmark{
		{"failover -trials 10 -window 2s", 1, []figure{
			{"Leader killed, median", "write_gap_ms.p50", millisAsSeconds},
			{"Leader killed, longest", "write_gap_ms.max", millisAsSeconds},
		}},
		{"failover -trials 10 -profile fast -window 2s", 1, []figure{
			{"Leader killed, fast profile, median", "write_gap_ms.p50", millisAsSeconds},
			{"Leader killed, fast profile, longest", "write_gap_ms.max", millisAsSeconds},
		}},
		{"failover -trials 10 -signal stop -stop 4s", 1, []figure{
			{"Leader frozen, median", "write_gap_ms.p50", millisAsSeconds},
			{"Leader frozen, longest", "write_gap_ms.max", millisAsSeconds},
		}},
	}},
	{"Backup and restore", []benchmark{
		{"recovery -tasks 200000 -rounds 1 -window 5s -backup-rate 16MiB", 1, []figure{
			{"State size, with incompressible payloads", "state_bytes", mebibytes},
			{"Save", "save_seconds", seconds},
			{"Verify by a test restore", "verify_seconds", seconds},
			{"Restore into a new directory, until the first acknowledged task", "serving_seconds", seconds},
			{"Restore into the running server", "online_restore_seconds", seconds},
			{"Enqueue p99 at half of the peak rate", "quiet.ack_ms.p99", millis},
			{"The same during a backup", "during_backups.ack_ms.p99", millis},
		}},
	}},
}
