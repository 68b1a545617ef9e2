package nodeerror

import (
	"fmt"

	"github.com/rowlock/rowlock/internal/base/advice"
)

// ErrFollowUpWaits is the ErrNoMemory for a follow-up that its client must retry, because its attempt
// has added others, which another attempt would repeat.
var ErrFollowUpWaits = fmt.Errorf("%w until others have finished", ErrNoMemory)

// HeapRemedy is the advice for a member whose heap is nearly full although the state fits in its
// budget.
const HeapRemedy = "wait for running checks and backups; if it persists, restart the member with more memory (--memory-limit)"

// MemoryRemedy says which part of the state needs the most memory, and how to shrink it. The parts
// are the labels of the metric rowlock_memory_backlog_bytes. queue is the largest queue, or empty
// if it is unknown or must not be shown.
func MemoryRemedy(part, queue string) string {
	switch part {
	case "unique_keys":
		return "unique keys need the most: wait for their windows to end, and use shorter ones"
	case "groups":
		return "workflows and batches need the most: close or cancel abandoned ones ('rowlock batch list', 'rowlock workflow list')"
	case "schedules":
		return "schedules need the most: delete unused ones ('rowlock schedule list')"
	case "queues":
		return "queues, with their holds, key limits and worker sessions, need the most: remove unused ones " +
			"('rowlock queue list', 'rowlock queue delete QUEUE', 'rowlock workers list')"
	case "finished":
		return "request IDs and other records of the last 5 minutes need the most: wait until they are evicted, " +
			"and send fewer requests per second, or more tasks per request"
	}
	if queue == "" {
		return "tasks need the most: start workers, or purge tasks and dead letters ('rowlock queue list')"
	}
	return "start workers for " + queue + ", or delete tasks ('rowlock queue purge " + advice.ShellWord(queue) + "', " +
		"'rowlock dlq purge --queue " + advice.ShellWord(queue) + "')"
}

// MarginRemedy is MemoryRemedy for a backlog that has also filled the margin for follow-ups and
// children. A task that adds either cannot finish then, however many workers it has. The remedy names
// no queue, because the largest is often the first stage of a healthy pipeline.
func MarginRemedy(part string) string {
	if part != "tasks" && part != "" {
		return MemoryRemedy(part, "")
	}
	return "only tasks that add no others can finish, so start workers for the last stage of a pipeline ('rowlock queue list' " +
		"shows which queues have none); to stop a runaway fan-out, pause its queue and cancel all its tasks " +
		"('rowlock queue pause QUEUE', 'rowlock task cancel --queue QUEUE')"
}
