package rpc

import (
	"math"
	"testing"

	"github.com/rowlock/rowlock/rpc/members"
)

// TestConcurrencyFollowsMemoryLimit checks the limits themselves. TestRunawayTeam in test/e2e checks that they protect a server.
func TestConcurrencyFollowsMemoryLimit(t *testing.T) {
	t.Parallel()
	usual := defaultConcurrencyLimits()
	for _, limit := range []int64{1 << 30, math.MaxInt64} {
		got := usual.within(limit)
		if got.short = 0; got != usual {
			t.Errorf("with %d bytes, got %+v, want %+v", limit, got, usual)
		}
	}
	for _, limit := range []int64{32 << 20, 96 << 20, 500 << 20} {
		got := usual.within(limit)
		fits := int64(max(got.waiting, got.short))*memoryPerCall <= limit && got.streams < usual.streams
		if !fits || got.short == 0 || got.long < max(members.LongLane, got.waiting) || got.long >= got.streams {
			t.Errorf("with %d bytes, got %+v, want lower limits with room for a forwarding lane and for short requests", limit, got)
		}
	}
}
