package server

import (
	"context"
	"log/slog"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/internal/base/aligned"
	"github.com/rowlock/rowlock/raftfsm"
)

// A server's heap is large but has few pointers, so a collection is cheap regardless of the live
// size, whereas garbage occupies memory that other programs could use. The heap is therefore
// allowed to grow only enough to keep collections infrequent. See docs/adr/0006 for measurements.
const (
	// gcHeadroom is the target growth of the heap between two collections, in bytes, independent of
	// the live size.
	gcHeadroom = 64 << 20
	// minGCPercent and maxGCPercent bound that growth as a percentage of the live heap.
	minGCPercent = 20
	maxGCPercent = 400
	// sampleInterval is the interval between samples of the heap.
	sampleInterval = time.Second
	// A server is idle if it allocates less than idleBytes per sampleInterval. It returns unused
	// memory to the system after idleSamples consecutive idle samples, provided that it has
	// allocated more than releaseEvery bytes since it last did so. By then, a checkpoint has
	// written the changes that the heap was holding for the state file.
	idleBytes    = 8 << 20
	idleSamples  = 3
	releaseEvery = 64 << 20
)

// heapFullPercent is the share of the memory limit that may be live before new tasks are refused.
// The backlog's own budget is reached much earlier; this catches memory that the estimate of the
// backlog doesn't cover.
const heapFullPercent = 90

// MemoryConfig sets the memory limit and tunes the garbage collector. Its settings apply to the
// whole process.
type MemoryConfig struct {
	// Limit is the memory limit in bytes. Zero selects three quarters of the cgroup limit or of the
	// machine's memory.
	Limit int64
	// GCPercent is a fixed value for GOGC. Zero adapts it to the live heap.
	GCPercent int
	// KeepLimit and KeepGCPercent leave the runtime's setting unchanged, as when GOMEMLIMIT or GOGC
	// is set.
	KeepLimit, KeepGCPercent bool
}

// memoryTuner adjusts the garbage collector and watches the heap.
type memoryTuner struct {
	config MemoryConfig
	limit  int64 // 0 if unknown
	full   atomic.Bool
}

// newMemoryTuner applies the limit. It must be called before the state is loaded, so that a full
// member starts within it. The parameter available is the memory of the cgroup or machine, or 0 if
// it is unknown.
func newMemoryTuner(c MemoryConfig, available int64, logger *slog.Logger) *memoryTuner {
	t := &memoryTuner{config: c, limit: c.effectiveLimit(debug.SetMemoryLimit(-1), available)}
	if t.limit == 0 {
		logger.Warn("the memory limit is unknown, so new tasks will not be refused before memory runs out: set --memory-limit")
	}
	if !c.KeepLimit && t.limit > 0 {
		debug.SetMemoryLimit(t.limit)
	}
	return t
}

func (t *memoryTuner) nodeConfig() raftfsm.MemoryConfig {
	return raftfsm.MemoryConfig{Limit: uint64(t.limit), HeapFull: t.full.Load}
}

// run returns when ctx is cancelled.
func (t *memoryTuner) run(ctx context.Context) {
	c := t.config
	if !c.KeepGCPercent && c.GCPercent != 0 {
		debug.SetGCPercent(c.GCPercent)
	}
	var h heap
	ticker := aligned.NewTicker(sampleInterval)
	defer ticker.Stop()
	for {
		t.measure(&h)
		if !c.KeepGCPercent && c.GCPercent == 0 {
			h.adapt()
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// measure samples the heap into h and updates t.full.
func (t *memoryTuner) measure(h *heap) {
	full := func() bool { return t.limit > 0 && h.live > uint64(t.limit)/100*heapFullPercent }
	h.sample()
	if full() {
		runtime.GC() // the figure is from the last collection, and a server that refuses work may not start another
		h.sample()
	}
	t.full.Store(full())
}

// adapt sets GOGC for the live heap, and returns unused memory to the system when the server is idle.
func (h *heap) adapt() {
	if percent := h.percent(); percent != h.gcPercent {
		h.gcPercent = percent
		debug.SetGCPercent(percent)
	}
	if h.shouldRelease() {
		releaseMemory()
		h.released = h.allocated
	}
}

// releaseMemory returns unused memory to the system. It collects twice, because a sync.Pool, such
// as the one for the state file's pages, drops its contents only at the second collection.
// FreeOSMemory runs the second one.
func releaseMemory() {
	runtime.GC()
	debug.FreeOSMemory()
}

// heap holds the latest sample of the heap and the tuner's last actions.
type heap struct {
	live      uint64 // bytes that the last collection found in use
	allocated uint64 // total bytes allocated since the process started
	released  uint64 // the value of allocated when memory was last released
	idle      int    // the number of consecutive idle samples
	gcPercent int    // the GOGC value that was last set
}

func (h *heap) sample() {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(samples)
	h.update(samples[0].Value.Uint64(), samples[1].Value.Uint64())
}

func (h *heap) update(live, allocated uint64) {
	if allocated-h.allocated < idleBytes {
		h.idle++
	} else {
		h.idle = 0
	}
	h.live = live
	h.allocated = allocated
}

// percent returns the GOGC value for the current live heap.
func (h *heap) percent() int {
	if h.live == 0 {
		return maxGCPercent
	}
	return int(min(max(gcHeadroom*100/h.live, minGCPercent), maxGCPercent))
}

// shouldRelease reports whether the server is idle and has allocated enough since the last release
// to make another worthwhile.
func (h *heap) shouldRelease() bool {
	return h.idle >= idleSamples && h.allocated-h.released > releaseEvery
}
