package rules

import (
	"fmt"
	"time"
)

var outboxExamples = []example{{
	alert: "RowlockOutboxStuck", after: 15*time.Minute + 30*time.Second, says: "A row has been in the outbox shop for 15m 30s",
	fires: `
		rowlock_outbox_oldest_row_seconds{job="app", instance="a", table="shop"} 0+30x84
		rowlock_outbox_oldest_row_seconds{job="app", instance="restarted", table="shop"} 0+30x20 0+30x63`,
	quiet: []string{`
		rowlock_outbox_oldest_row_seconds{job="app", instance="a", table="shop"} 0+30x30 0+30x30 0x22`},
}, {
	// One relay disappears, and its replacement never reaches the database.
	alert: "RowlockOutboxNotRead", after: 17*time.Minute + 30*time.Second, says: "No relay is reading the outbox shop",
	fires: fmt.Sprintf(`
		rowlock_outbox_last_read_timestamp_seconds{job="app", instance="a", table="shop"} %d+30x4 stale
		rowlock_outbox_last_read_timestamp_seconds{job="app", instance="b", table="shop"} _x6 0x10 stale`, start),
	quiet: []string{fmt.Sprintf(`
		rowlock_outbox_last_read_timestamp_seconds{job="app", instance="replaced", table="shop"} %[1]d+30x4 stale
		rowlock_outbox_last_read_timestamp_seconds{job="app", instance="b", table="shop"} _x6 0 %[2]d+30x80
		rowlock_outbox_last_read_timestamp_seconds{job="app", instance="b", table="starting"} 0x4 %[2]d+30x80`, start, start+210)},
}}
