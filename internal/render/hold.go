package render

import (
	"cmp"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Hold is the output form of a hold.
type Hold struct {
	Target HoldTarget `json:"target"`
	Until  *time.Time `json:"until,omitempty"` // nil if the hold lasts until it is lifted
	Reason string     `json:"reason,omitempty"`
	SetBy  string     `json:"set_by,omitempty"`
	SetAt  *time.Time `json:"set_at,omitempty"`
	TaskID string     `json:"task_id,omitempty"`
}

// HoldTarget has one field, as in the API. An empty string selects the tasks without a fair key or
// kind.
type HoldTarget struct {
	FairKey    *string `json:"fair_key,omitempty"`
	Kind       *string `json:"kind,omitempty"`
	WholeQueue bool    `json:"whole_queue,omitempty"`
}

// NewHold converts a hold from the API.
func NewHold(h *rowlockv1.Hold) Hold { return one[Hold](h) }

// NewHoldTarget converts a hold's target from the API.
func NewHoldTarget(p *rowlockv1.HoldTarget) HoldTarget {
	switch t := p.GetTarget().(type) {
	case *rowlockv1.HoldTarget_FairKey:
		return HoldTarget{FairKey: &t.FairKey}
	case *rowlockv1.HoldTarget_Kind:
		return HoldTarget{Kind: &t.Kind}
	}
	return HoldTarget{WholeQueue: p.GetWholeQueue()}
}

// String names the target as a noun.
func (t HoldTarget) String() string {
	name := func(what, value string) string {
		if value == "" {
			return "the tasks without a " + what
		}
		return fmt.Sprintf("the %s %q", what, value)
	}
	switch {
	case t.FairKey != nil:
		return name("fair key", *t.FairKey)
	case t.Kind != nil:
		return name("kind", *t.Kind)
	}
	return "the whole queue"
}

// Table adds the hold's details to t.
func (h Hold) Table(t *Table, now time.Time) {
	t.Pair("held", h.Target.String())
	t.Pair("until", cmp.Or(Clock(h.Until, now), "lifted"))
	t.Pair("reason", h.Reason)
	t.Pair("set by", h.SetBy)
	t.Pair("set by task", h.TaskID)
	t.Pair("set at", Clock(h.SetAt, now))
}

// Summary describes the hold in one line.
func (h Hold) Summary(now time.Time) string {
	text := h.Target.String() + ", " + h.remaining(now)
	if h.SetBy != "" {
		text += ", set by " + h.SetBy
	}
	if h.Reason != "" {
		text += ": " + h.Reason
	}
	return Plain(text)
}

func (h Hold) remaining(now time.Time) string {
	if h.Until == nil {
		return "until lifted"
	}
	return "for " + Span(max(h.Until.Sub(now), 0))
}

// FairKey is the output form of a fair key. Its limits are omitted if the queue's apply.
type FairKey struct {
	Key        string   `json:"key"`
	Pending    uint64   `json:"pending"`
	Running    uint64   `json:"running"`
	MaxRunning uint32   `json:"max_running,omitempty"`
	Rate       *Rate    `json:"rate,omitempty"`
	Hold       *Hold    `json:"hold,omitempty"`
	Breaker    *Breaker `json:"breaker,omitempty"`
}

// NewFairKey converts a fair key from the API.
func NewFairKey(k *rowlockv1.FairKey) FairKey { return one[FairKey](k) }

// NewFairKeys converts a page of fair keys.
func NewFairKeys(list []*rowlockv1.FairKey) []FairKey { return all[FairKey](list) }

// FairKeys returns a function that adds a row for each fair key.
func FairKeys(now time.Time) func(*Table, []FairKey) {
	return func(t *Table, page []FairKey) {
		t.Head("key", "pending", "running", "max running", "rate", "held", "reason")
		for _, k := range page {
			var most, held, reason string
			if k.MaxRunning > 0 {
				most = fmt.Sprint(k.MaxRunning)
			}
			if k.Hold != nil {
				held = k.Hold.remaining(now)
				reason = k.Hold.Reason
			}
			t.Row(cmp.Or(input.FormatIdentifier(k.Key), "(no key)"), k.Pending, k.Running, orDash(most), orDash(k.Rate.text()), orDash(held), orDash(reason))
		}
	}
}
