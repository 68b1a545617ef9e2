package outbox

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/names"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file repeats the servers' rules for a new task, because their code would link the state
// machine and CEL into every producer. sdk/conformance/new-tasks.json keeps the servers and all
// SDKs in agreement.

const maxSeconds = 100 * 365 * 24 * 3600

const maxQueueName = 128

// require returns the error of a direct enqueue unless ok is true.
func require(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return &client.Error{Code: codes.InvalidArgument, Reason: "invalid", Message: fmt.Sprintf(format, args...)}
}

// validate returns an error if any server would refuse the task as invalid.
func validate(t *rowlockv1.NewTask) error {
	return cmp.Or(
		require(names.Valid(t.GetQueue(), maxQueueName), "queue %.80q is not a valid queue name: 1 to 128 letters, digits, dots, underscores "+
			"and hyphens, starting with a letter or digit", t.GetQueue()),
		atMost("the size of payload", len(t.GetPayload()), 1<<20), atMost("priority", t.GetPriority(), 9),
		atMost("max_attempts", t.GetMaxAttempts(), 10_000), atMost("max_worker_deaths", t.GetMaxWorkerDeaths(), 100),
		word("kind", t.GetKind(), 128), word("unique_key", t.GetUniqueKey(), 256), word("fair_key", t.GetFairKey(), 128),
		word("singleton_key", t.GetSingletonKey(), 256), word("sticky_key", t.GetStickyKey(), 256),
		word("trace_context", t.GetTraceContext(), 512), labels("labels", t.GetLabels()), labels("require", t.GetRequire()),
		durations("delay_seconds", t.GetDelaySeconds()), durations("timeout_seconds", t.GetTimeoutSeconds()),
		durations("ttl_seconds", t.GetTtlSeconds()),
		require(t.GetRunAt().GetSeconds() >= 0, "run_at must be between the years 1970 and 9999"),
		require(t.GetRunAt() == nil || t.GetDelaySeconds() == 0, "delay_seconds and run_at are mutually exclusive"),
		require(!t.GetOrdered() || t.GetSingletonKey() != "", "singleton_key is required with ordered"),
		require(!t.GetOrdered() || t.GetStickyKey() == "", "ordered cannot be combined with sticky_key"),
		require(t.GetBatchId() == "" || isID(t.GetBatchId()), "batch_id %.80q is not a batch ID", t.GetBatchId()),
		require(t.GetRef() == "", "ref is only allowed in a graph"),
		unique(t), backoff(t.GetBackoff()), parents(t), failureHandler(t), giveUpAndCost(t),
	)
}

func giveUpAndCost(t *rowlockv1.NewTask) error {
	period := t.GetGiveUpAfterSeconds()
	return cmp.Or(
		require(t.GiveUpAfterSeconds == nil || (period > 0 && period <= maxSeconds),
			"give_up_after_seconds must be more than 0 and at most 100 years"),
		require(t.Cost == nil || (t.GetCost() >= 1 && t.GetCost() <= 1_000_000), "cost must be 1 to 1,000,000"),
	)
}

func failureHandler(t *rowlockv1.NewTask) error {
	h := t.GetOnFailure()
	if h == nil {
		return nil
	}
	return cmp.Or(
		require(h.GetKind() != "", "on_failure.kind is required"), word("on_failure.kind", h.GetKind(), 128),
		require(h.GetKind() != t.GetKind(), "on_failure.kind must differ from kind: the task's own handler would run again"),
		require(h.GetQueue() == "" || names.Valid(h.GetQueue(), maxQueueName), "on_failure.queue %.80q is not a valid queue name", h.GetQueue()),
	)
}

func atMost[N int | uint32](what string, n, limit N) error {
	return require(n <= limit, "%s must be 0 to %d, not %d", what, limit, n)
}

func word(field, text string, limit int) error {
	return cmp.Or(require(len(text) <= limit, "%s has %d bytes, but may have at most %d", field, len(text), limit),
		require(!strings.ContainsFunc(text, unicode.IsControl), "%s %.80q has a control character, such as a newline", field, text))
}

func labels(field string, all map[string]string) error {
	err := atMost("the size of "+field, len(all), 32)
	for key, value := range all {
		err = cmp.Or(err, require(key != "", "%s has an empty key", field), word("a key of "+field, key, 63), word("a value of "+field, value, 256))
	}
	return err
}

func durations(field string, seconds ...float64) error {
	return require(!slices.ContainsFunc(seconds, func(s float64) bool { return math.IsNaN(s) || s < 0 || s > maxSeconds }),
		"%s must be 0 to 100 years", field)
}

// notBelow compares a limit, which may be unset, at the servers' resolution.
func notBelow(limit, seconds float64) bool {
	return limit == 0 || max(math.Round(limit*1e6), 1) >= math.Round(seconds*1e6)
}

func unique(t *rowlockv1.NewTask) error {
	mode := t.GetUniqueMode()
	window := t.GetUniqueWindowSeconds()
	limit := t.GetDebounceMaxSeconds()
	debounced := mode == rowlockv1.UniqueMode_debounce
	return cmp.Or(
		durations("unique_window_seconds", window), durations("debounce_max_seconds", limit),
		require(rowlockv1.UniqueMode_name[int32(mode)] != "", "unique_mode is unknown: reject, return, replace or debounce"),
		require(t.GetUniqueKey() != "" || (mode == 0 && window == 0), "unique_key is required with unique_mode or unique_window_seconds"),
		require(!debounced || t.GetDelaySeconds() != 0, "delay_seconds is required with unique_mode debounce"),
		require(!debounced || window == 0, "unique_window_seconds cannot be combined with unique_mode debounce"),
		require(debounced || limit == 0, "debounce_max_seconds requires unique_mode debounce"),
		require(notBelow(limit, t.GetDelaySeconds()), "debounce_max_seconds must not be below delay_seconds"),
	)
}

func backoff(b *rowlockv1.Backoff) error {
	multiplier := cmp.Or(b.GetMultiplier(), 1)
	return cmp.Or(
		durations("a backoff", b.GetInitialSeconds(), b.GetMaximumSeconds()), durations("backoff.delays_seconds", b.GetDelaysSeconds()...),
		require(notBelow(b.GetMaximumSeconds(), b.GetInitialSeconds()), "backoff.maximum_seconds must not be below initial_seconds"),
		require(multiplier >= 1 && multiplier <= 1000, "backoff.multiplier must be 1 to 1000"),
		atMost("the size of backoff.delays_seconds", len(b.GetDelaysSeconds()), 50),
	)
}

func parents(t *rowlockv1.NewTask) error {
	err := atMost("the number of parents", len(t.GetDependsOn())+len(t.GetDependencies()), 100)
	listed := map[uint64]bool{0: true}
	add := func(text string) (isNew bool) {
		id, ok := protocol.ParseID(text)
		err = cmp.Or(err, require(ok, "the parent %.80q is not a task ID", text))
		isNew = !listed[id]
		listed[id] = true
		return isNew
	}
	for _, id := range t.GetDependsOn() { // may repeat an ID
		add(id)
	}
	for _, d := range t.GetDependencies() {
		err = cmp.Or(err, require(d.GetRef() == "", "After, AfterFailure and AfterEnd apply only in a graph: use DependsOn"))
		isNew := add(d.GetTaskId())
		err = cmp.Or(err, require(isNew, "the parent %.80q is zero or is listed twice", d.GetTaskId()))
	}
	return err
}

func isID(text string) bool {
	_, ok := protocol.ParseID(text)
	return ok
}
