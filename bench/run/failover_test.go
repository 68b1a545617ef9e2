//go:build system

package main

import (
	"testing"
	"time"
)

func TestAuditFindsLostAndDuplicatedTasks(t *testing.T) {
	ab := []completion{{"a", 1}, {"b", 2}}
	for _, test := range []struct {
		name    string
		acked   []string
		failed  int64
		history []completion
		counted int
		want    findings
	}{
		{"no violation", []string{"a", "b"}, 0, ab, 2, findings{}},
		{"a failed call created a task", []string{"a"}, 1, ab, 2, findings{}},
		{"lost", []string{"a", "b", "c"}, 0, ab, 2, findings{Lost: 1}},
		{"one lost and one unexpected", []string{"a", "c"}, 0, ab, 2, findings{Lost: 1, Unexpected: 1}},
		{"twice in the history", []string{"a", "b"}, 0, append(ab[:2:2], ab[0]), 3, findings{CompletedTwice: 1}},
		{"counted twice", []string{"a", "b"}, 0, ab, 3, findings{CompletedTwice: 1}},
		{"one call, two tasks", []string{"a", "b"}, 1, append(ab[:2:2], completion{"c", 2}), 3, findings{EnqueuedTwice: 1}},
		{"two calls, one task", []string{"a", "b", "b"}, 0, ab, 2, findings{Shared: 1}},
		{"a duplicate without a number", []string{"a"}, 0, []completion{{"a", 0}, {"b", 0}}, 2, findings{Unexpected: 1}},
		{"never enqueued", []string{"a"}, 0, ab, 2, findings{Unexpected: 1}},
	} {
		l := newLedger()
		l.failed.Store(test.failed)
		for _, id := range test.acked {
			l.recordAck(id)
		}
		got := *l.compare(test.history, test.counted)
		got.Acked, got.FailedCalls, got.Completed = 0, 0, 0 // compare only the violations
		if got != test.want {
			t.Errorf("%s: got %+v, want %+v", test.name, got, test.want)
		}
		if err, wantErr := got.verdict(), (test.want != findings{}); (err != nil) != wantErr {
			t.Errorf("%s: got verdict %v, want an error: %t", test.name, err, wantErr)
		}
	}
}

func TestGapMeterReportsTheLongestGap(t *testing.T) {
	zero := time.Now()
	at := func(seconds int) time.Time { return zero.Add(time.Duration(seconds) * time.Second) }
	var m gapMeter
	m.record(at(0))
	m.record(at(50)) // this gap ends before the measurement, and is ignored
	m.start()
	m.record(at(53)) // this gap begins before the measurement, and counts in full
	m.record(at(54))
	if after53, after54 := m.hasEventAfter(at(53)), m.hasEventAfter(at(54)); !after53 || after54 {
		t.Errorf("events after 53s and 54s: got %t and %t, want true and false", after53, after54)
	}
	if got := m.longestGap(at(55)); got != 3*time.Second {
		t.Errorf("got %s, want 3s", got)
	}
	m.start()
	m.record(at(56))
	if got := m.longestGap(at(65)); got != 9*time.Second {
		t.Errorf("unfinished gap: got %s, want 9s", got)
	}
}
