package render

import (
	"fmt"
	"time"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Breaker is the output form of an open circuit breaker.
type Breaker struct {
	Target      HoldTarget `json:"target"`
	OpenedAt    *time.Time `json:"opened_at,omitempty"`
	NextProbeAt *time.Time `json:"next_probe_at,omitempty"` // nil if a probe may start now
	LastError   string     `json:"last_error"`
	TaskID      string     `json:"task_id"`
}

// NewBreaker converts a breaker from the API.
func NewBreaker(b *rowlockv1.Breaker) Breaker { return one[Breaker](b) }

// Table adds the breaker, its last error and the command that closes it to t.
func (b Breaker) Table(t *Table, queue string, now time.Time) {
	probe := "a probe may start now"
	if b.NextProbeAt != nil {
		probe = "next probe in " + Span(max(b.NextProbeAt.Sub(now), 0))
	}
	t.Pair("open breaker", fmt.Sprintf("%s, for %s; %s", b.Target, age(b.OpenedAt, now), probe))
	t.Pair("  last error", fmt.Sprintf("%s (task %s)", b.LastError, b.TaskID))

	const wayOut = "wait for a success, or run: "
	switch {
	case b.Target.Kind != nil:
		t.Pair("  to close it", wayOut+advice.LiftKind(queue, *b.Target.Kind))
	case b.Target.FairKey != nil:
		t.Pair("  to close it", wayOut+advice.LiftKey(queue, *b.Target.FairKey))
	}
}

// OpenBreakers has the number of a queue's open breakers, and the first few.
type OpenBreakers struct {
	Count uint32    `json:"count"`
	First []Breaker `json:"first"`
}

// Table adds up to limit breakers to t, and counts the rest. It adds nothing if o is nil.
func (o *OpenBreakers) Table(t *Table, queue string, limit int, now time.Time) {
	if o == nil {
		return
	}
	shown := o.First[:min(len(o.First), limit)]
	for _, breaker := range shown {
		breaker.Table(t, queue, now)
	}
	if more := int(o.Count) - len(shown); more > 0 {
		t.Pair("open breaker",
			fmt.Sprintf("%d more; 'rowlock queue keys %s --breaker' lists them", more, advice.ShellWord(queue)))
	}
}
