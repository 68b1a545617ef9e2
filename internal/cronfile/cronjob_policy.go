package cronfile

import (
	"time"

	"github.com/rowlock/rowlock/task/cron"
)

// Kubernetes starts the latest Job that it has missed, unless startingDeadlineSeconds has passed.
// That includes a Job that the concurrency policy Forbid has postponed: it starts when the running
// one ends.

// overlaps maps a concurrencyPolicy to an overlap policy.
var overlaps = map[string]string{"": "allow", "Allow": "allow", "Forbid": "queue_one", "Replace": "terminate"}

// policies returns the misfire and overlap policies of a CronJob, given its expression without a zone.
func (spec *cronJobSpec) policies(expression string) (misfire Misfire, overlap string) {
	overlap = overlaps[spec.ConcurrencyPolicy]
	deadline := spec.StartingDeadlineSeconds
	if deadline == nil || coversEveryGap(*deadline, expression) {
		// Every tick within the grace period fires, so the shortest one leaves only the latest tick.
		return Misfire{Policy: "fire_once", GraceSeconds: 1}, overlap
	}

	// A queued tick has no deadline, so it could start a nightly job at noon.
	if overlap == "queue_one" {
		overlap = "skip"
	}
	return Misfire{Policy: "skip", GraceSeconds: max(*deadline, 1)}, overlap
}

// coversEveryGap reports whether a deadline lasts from each tick until the next, so that the latest
// tick is never too late. It returns false for an invalid expression.
func coversEveryGap(deadlineSeconds int64, expression string) bool {
	native, _, err := cron.Translate(cron.Kubernetes, expression, "" /* seed */)
	if err != nil {
		return false
	}
	gap, err := cron.LongestGap(native)
	return err == nil && deadlineSeconds >= int64(gap/time.Second)
}
