package alert

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestRecordWithAggregatesFitsItsDocument uses the longest names and reasons, with short and with the longest conditions.
func TestRecordWithAggregatesFitsItsDocument(t *testing.T) {
	long := func(i int) string { return fmt.Sprintf("%0128d", i) }
	for _, patterns := range []int{1, 50, 100} {
		now := time.Now().UTC().Truncate(time.Second)
		r := &Record{Name: "a", Format: FormatPagerDuty, URL: strings.Repeat("u", maxURLLength), Problem: strings.Repeat("p", 500)}
		for i := range patterns {
			r.Queues, r.Schedules = append(r.Queues, long(i)), append(r.Schedules, long(i))
		}
		var found []Cause
		for i := range 1000 {
			found = append(found, Cause{
				Queue: long(i / 3), Condition: Schedule, Schedule: long(i), Verdict: "stopped", Reason: strings.Repeat("<", maxReason),
				Value: 1, TaskID: "0000000000001", Since: now, Latest: now.UnixMicro(),
			})
		}
		r.Causes, _ = new(overflow).admit(r, found, now.UnixMicro())
		total := 0.0
		for i := range r.Causes {
			r.Causes[i].New, r.Causes[i].Over, r.Causes[i].SentAt = true, true, now
			r.Causes[i].Ended = true
			total += r.Causes[i].Value
		}
		put, err := r.Put(0)
		if err != nil || len(put.Body) > maxRecordBytes || total != 1000 {
			t.Errorf("%d patterns: got %d bytes for %v causes and %v, want at most %d for 1000", patterns, len(put.Body), total, err, maxRecordBytes)
		}
	}
}
