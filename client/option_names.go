package client

import (
	"errors"
	"regexp"
	"strings"

	"google.golang.org/grpc/codes"
)

// optionNames maps the API's field names, without their parent message, to the Go options and struct fields that set them. Error messages
// use the Go names.
var optionNames = map[string]string{
	// Tasks
	"queue": "Queue", "kind": "Kind", "payload": "the payload", "priority": "Priority", "delay_seconds": "Delay", "run_at": "RunAt",
	"max_attempts": "MaxAttempts", "max_worker_deaths": "MaxWorkerDeaths", "timeout_seconds": "Timeout", "ttl_seconds": "TTL",
	"unique_key": "Unique", "unique_mode": "UniqueMode", "unique_window_seconds": "UniqueFor", "debounce_max_seconds": "the limit of Debounce",
	"fair_key": "FairKey", "singleton_key": "Singleton", "ordered": "Ordered", "sticky_key": "Sticky", "require": "Require", "labels": "Label",
	"trace_context": "TraceContext", "depends_on": "DependsOn", "dependencies": "DependsOnFailure or DependsOnEnd",
	"on_parent_failure": "CancelOnParentFailure", "batch_id": "InBatch", "ref": "the name in the graph", "added_by": "AsBatchMember",
	"backoff": "Backoff", "backoff.initial_seconds": "Backoff.Initial", "backoff.maximum_seconds": "Backoff.Maximum",
	"backoff.multiplier": "Backoff.Multiplier", "backoff.delays_seconds": "Backoff.Delays",
	// Batches
	"on_success": "OnSuccess", "on_death": "OnDeath", "on_complete": "OnComplete", "idle_timeout_seconds": "IdleTimeout",
	// Queues
	"retention_seconds": "Retention", "retention_bytes": "RetentionBytes", "retention_tasks": "RetentionTasks", "max_running": "MaxRunning",
	"key_max_running": "KeyMaxRunning", "rate": "Rate", "rate.tasks": "Rate.Tasks", "rate.per_seconds": "Rate.Per", "rate.burst": "Rate.Burst",
	"key_rate": "KeyRate", "key_rate.tasks": "KeyRate.Tasks", "key_rate.per_seconds": "KeyRate.Per", "key_rate.burst": "KeyRate.Burst",
	"fair_weights": "FairWeights", "priority_aging_seconds": "PriorityAging", "sticky_wait_seconds": "StickyWait",
	"max_tasks": "MaxTasks", "max_bytes": "MaxBytes", "dead_letter_queue": "DeadLetterQueue",
	// Schedules
	"expression": "the expression", "time_zone": "InZone", "jitter_seconds": "WithJitter", "start_at": "StartingAt", "end_at": "EndingAt",
	"misfire.policy": "OnMisfire", "misfire.catch_up_ticks": "CatchUp", "misfire.grace_seconds": "MisfireGrace", "overlap": "OnOverlap",
	"history_ticks": "KeepTicks", "max_runs": "EndAfterRuns", "max_failures": "EndAfterFailures", "deadline_seconds": "SucceedWithin",
}

var (
	fieldWord = regexp.MustCompile(`[a-z]+(?:_[a-z]+)*(?:\[\d+\])?(?:\.[a-z]+(?:_[a-z]+)*(?:\[\d+\])?)*`)
	// fieldHolder matches the parent message at the start of a field path. It captures the parent if the request can have several.
	fieldHolder = regexp.MustCompile(`^(?:(?:task|spec|settings)\.|(on_success|on_death|on_complete|tasks\[\d+\])\.)`)
)

// optionName returns the Go name for an API field path, or "" if it is unknown.
func optionName(field string) string {
	holder := ""
	if at := fieldHolder.FindStringSubmatch(field); at != nil {
		field = field[len(at[0]):]
		if holder = at[1]; optionNames[holder] != "" {
			holder = optionNames[holder]
		}
		if holder != "" {
			holder += ": "
		}
	}
	if name := optionNames[field]; name != "" {
		return holder + name
	}
	return ""
}

// inOptions replaces API field names with Go names in an InvalidArgument error. A name that is also an ordinary word is replaced only at
// the start of the message. Quoted text is the caller's input, and is left unchanged.
func inOptions(err error) error {
	var e *Error
	if !errors.As(err, &e) || error(e) != err || e.Code != codes.InvalidArgument { //nolint:errorlint // a wrapped error is returned unchanged
		return err
	}
	renamed := *e
	parts := strings.Split(e.Message, `"`)
	for i := 0; i < len(parts); i += 2 {
		var text strings.Builder
		end := 0
		for _, at := range fieldWord.FindAllStringIndex(parts[i], -1) {
			word := parts[i][at[0]:at[1]]
			if name := optionName(word); name != "" && (strings.ContainsAny(word, "_.") || i == 0 && at[0] == 0) {
				text.WriteString(parts[i][end:at[0]] + name)
				end = at[1]
			}
		}
		parts[i] = text.String() + parts[i][end:]
	}
	renamed.Message = strings.Join(parts, `"`)
	return &renamed
}
