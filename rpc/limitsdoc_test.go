package rpc

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/input/table"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/rpc/internal/httpapi"
	"github.com/rowlock/rowlock/rpc/internal/queues"
	"github.com/rowlock/rowlock/rpc/internal/watch"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/task"
)

// TestLimitsAreDocumented checks that docs/limits.md lists the actual limits.
func TestLimitsAreDocumented(t *testing.T) {
	text, err := os.ReadFile("../docs/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	r := defaultConcurrencyLimits()
	for _, row := range []string{
		fmt.Sprintf("| payload | %d MiB;", message.MaxValueBytes>>20),
		fmt.Sprintf("| result, with its types | %d MiB |", message.MaxValueBytes>>20),
		fmt.Sprintf("| step value, checkpoint or signal payload | %d MiB |", task.MaxEntryValue>>20),
		fmt.Sprintf("| [journal](guides/steps.md) | %s entries, ", thousands(task.MaxJournalEntries)),
		fmt.Sprintf("| error text | %d KiB, ", message.MaxErrorText>>10),
		fmt.Sprintf("| progress text | %d KiB, ", message.MaxProgressText>>10),
		fmt.Sprintf("| kind | %d bytes |", message.MaxKind),
		fmt.Sprintf("| unique key | %d bytes |", message.MaxUniqueKey),
		fmt.Sprintf("| fair key | %d bytes |", message.MaxFairKey),
		fmt.Sprintf("| singleton key, sticky key | %d bytes |", min(message.MaxSingletonKey, message.MaxStickyKey)),
		fmt.Sprintf("| labels | %d, with keys of %d and values of %d bytes |", message.MaxLabels, message.MaxLabelKey, message.MaxLabelValue),
		fmt.Sprintf("| name of a batch, workflow, schedule, bulk operation, worker or pool | %d bytes |", message.MaxName),
		fmt.Sprintf("| [alerts](runbook/alerts.md#without-prometheus) | %d, with %d queues each |", alert.MaxAlerts, maxAlertQueues),
		fmt.Sprintf("| grants of a token | %d, with %d patterns each |", access.MaxGrants, access.MaxPatterns),
		fmt.Sprintf("| a queue's rate | %d million tasks, in a period of up to %d h |", queues.MaxRateTasks/1_000_000, queues.MaxRateSeconds/3600),
		fmt.Sprintf("| a row of a CSV file | %d MiB |", table.MaxRowBytes>>20),
		fmt.Sprintf("| dependencies | %d |", message.MaxParents),
		fmt.Sprintf("| tasks per enqueue | %s, or %d MiB |", thousands(message.MaxBatchTasks), message.MaxBatchBytes>>20),
		fmt.Sprintf("| task IDs per change | %s |", thousands(message.MaxIDs)),
		fmt.Sprintf("| tasks per page | %s, ", thousands(message.MaxPage)),
		fmt.Sprintf("| one step of a bulk operation | %d tasks, or about %d MiB |", task.MaxOperationStep, task.WorkBytes>>20),
		fmt.Sprintf("| one lease, exchange or stream message | about %d MiB;", task.LeaseBytes>>20),
		fmt.Sprintf("| `request_id` | %d bytes |", message.MaxRequestID),
		fmt.Sprintf("| workflow size | %s tasks, %d MiB of payloads, ", thousands(task.MaxGraphTasks), message.MaxGraphPayload>>20),
		fmt.Sprintf("| [schedules](guides/schedules.md) | %s, with %d MiB of task templates in total; each fires at most once a second and has up to %s live tasks |",
			thousands(task.MaxSchedules), task.MaxScheduleBytes>>20, thousands(task.MaxScheduleLive)),
		fmt.Sprintf("| unfinished [bulk operations](guides/operations.md) | %d |", task.MaxOperations),
		fmt.Sprintf("| quotas | %s |", thousands(task.MaxQuotas)),
		fmt.Sprintf("| leases per worker | %s |", thousands(message.MaxHeld)),
		fmt.Sprintf("| queues per worker | %d |", message.MaxSessionQueues),
		fmt.Sprintf("| kinds per worker | %s.", thousands(message.MaxSessionKinds)),
		fmt.Sprintf("| Watch streams per member | %d |", watch.MaxStreams),
		fmt.Sprintf("| [live streams](api/README.md#live-responses) per member, requests per stream | %s, %d |", thousands(httpapi.MaxLiveStreams), httpapi.MaxLiveCalls),
		fmt.Sprintf("| waiting WaitTask and Lease requests per member | %s each, and at most one per %d KiB of the memory limit;",
			thousands(r.waiting), memoryPerCall>>10),
		fmt.Sprintf("| other concurrent requests of teams per member | one per %d KiB of the memory limit,", memoryPerCall>>10),
		fmt.Sprintf("| concurrent requests per connection | %s, of which %s may wait or stream", thousands(r.streams), thousands(r.longPerConn)),
		fmt.Sprintf("| Finished workflows | 24 h | %s or %d MiB |", thousands(task.MaxFinished), task.MaxFinishedBytes>>20),
		fmt.Sprintf("| Finished batches | 24 h | %s or %d MiB |", thousands(task.MaxFinished), task.MaxFinishedBytes>>20),
	} {
		if !strings.Contains(string(text), "\n"+row) {
			t.Errorf("docs/limits.md lacks %q", row)
		}
	}
}

// thousands formats a number below a million with a comma, as the documentation does.
func thousands(n int) string {
	if n < 1000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%d,%03d", n/1000, n%1000)
}
