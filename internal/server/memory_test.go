package server

import (
	"log/slog"
	"math"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"weak"
)

func TestHeapGrowth(t *testing.T) {
	for live, want := range map[uint64]int{0: 400, 1 << 20: 400, 64 << 20: 100, 200 << 20: 32, 4 << 30: 20} {
		if got := (&heap{live: live}).percent(); got != want {
			t.Errorf("%d bytes live: %d%%, want %d%%", live, got, want)
		}
	}
}

func TestMemoryIsReleasedWhenIdle(t *testing.T) {
	var h heap
	allocated := uint64(0)
	for i, c := range []struct {
		allocates uint64
		want      bool
	}{
		{1 << 30, false}, {1 << 20, false}, {1 << 20, false}, {1 << 20, true}, // busy, then idle
		{1 << 20, false}, {1 << 20, false}, {1 << 20, false}, // already released
		{1 << 29, false}, {0, false}, {1 << 29, false}, {0, false}, {0, false}, {0, true},
	} {
		allocated += c.allocates
		h.update(100<<20, allocated)
		if got := h.shouldRelease(); got != c.want {
			t.Errorf("look %d: %v, want %v", i, got, c.want)
		} else if got {
			h.released = h.allocated
		}
	}
}

func TestEffectiveLimit(t *testing.T) {
	const gib, unset = 1 << 30, math.MaxInt64
	for name, c := range map[string]struct {
		config                   MemoryConfig
		runtime, available, want int64
	}{
		"not configured":      {MemoryConfig{}, unset, 4 * gib, 3 * gib},
		"nothing known":       {MemoryConfig{}, unset, 0, 0},
		"flag":                {MemoryConfig{Limit: gib}, unset, 4 * gib, gib},
		"more than available": {MemoryConfig{Limit: 8 * gib}, unset, 4 * gib, 3 * gib},
		"too small":           {MemoryConfig{Limit: 1}, unset, 0, 64 << 20},
		"GOMEMLIMIT":          {MemoryConfig{Limit: gib, KeepLimit: true}, 2 * gib, 4 * gib, 2 * gib},
		"GOMEMLIMIT=off":      {MemoryConfig{KeepLimit: true}, unset, 4 * gib, 3 * gib},
	} {
		if got := c.config.effectiveLimit(c.runtime, c.available); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

// TestHeapFull checks that a full heap is detected, and that its recovery is detected without any further allocation.
func TestHeapFull(t *testing.T) {
	const size = 256 << 20 // never touched, so it costs no real memory
	var h heap
	tuner := &memoryTuner{limit: size} // the ballast alone fills it, whatever earlier tests have left on the heap
	ballast := make([]byte, size)
	runtime.GC()
	if tuner.measure(&h); !tuner.nodeConfig().HeapFull() {
		t.Errorf("%d of %d bytes are live, and the heap isn't full", h.live, tuner.limit)
	}
	runtime.KeepAlive(ballast)
	if tuner.measure(&h); tuner.nodeConfig().HeapFull() {
		t.Errorf("%d of %d bytes are live, and the heap is full", h.live, tuner.limit)
	}
}

// TestReleaseMemoryEmptiesPools checks that releaseMemory also frees the contents of a sync.Pool.
func TestReleaseMemoryEmptiesPools(t *testing.T) {
	var pool sync.Pool
	put := func() weak.Pointer[[1 << 20]byte] {
		kept := new([1 << 20]byte)
		pool.Put(kept)
		return weak.Make(kept)
	}
	left := put()
	releaseMemory()
	if left.Value() != nil {
		t.Error("the pool's item was not freed")
	}
	runtime.KeepAlive(&pool)
}

func TestUnknownMemoryLimitIsLogged(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64)) // GOMEMLIMIT may have set a limit for the process
	for available, want := range map[int64]bool{0: true, 1 << 30: false} {
		var log strings.Builder
		newMemoryTuner(MemoryConfig{KeepLimit: true}, available, slog.New(slog.NewTextHandler(&log, nil)))
		if got := strings.Contains(log.String(), "the memory limit is unknown"); got != want {
			t.Errorf("%d bytes available: got the log %q, want a warning: %t", available, log.String(), want)
		}
	}
}
