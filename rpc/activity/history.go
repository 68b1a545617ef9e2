package activity

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rowlock/rowlock/task"
)

// Times in this package are seconds of state time, which is the leader's wall clock.
const (
	second    = 1_000_000 // one second in task.Time units
	minute    = 60
	hour      = 60 * minute
	day       = 24 * hour
	shortStep = task.TallyStep / second
	maxSpan   = 7 * day
)

// tiers are the resolutions of the history. Together they hold at most 45 MiB.
var tiers = [...]struct {
	length, span int64
	stepBytes    int
}{
	{shortStep, hour, 32 << 10},
	{minute, day, 16 << 10},
	{15 * minute, maxSpan, 16 << 10},
}

// tierOf returns the tier with steps of the given length, or -1.
func tierOf(length int64) int {
	for i, t := range tiers {
		if t.length == length {
			return i
		}
	}
	return -1
}

// containing returns the interval of the given length that contains a time.
func containing(length, at int64) interval { return interval{length, at - at%length} }

// retained reports whether a step belongs in the history. The margin allows for differences between
// the members' clocks.
func retained(i interval, now int64) bool {
	const margin = minute
	return i.end() > now-tiers[tierOf(i.length)].span-margin && i.start <= now+margin
}

// history has the best known version of each step. It is safe for concurrent use.
type history struct {
	teams atomic.Pointer[task.Teams] // share the rows of a step

	mu      sync.Mutex
	steps   map[interval]*step
	stale   map[interval]bool // steps to recompute, because one of their shorter steps has changed
	unsaved map[interval]bool
}

func newHistory() *history {
	return &history{steps: map[interval]*step{}, stale: map[interval]bool{}, unsaved: map[interval]bool{}}
}

// offer stores a step unless the stored version is at least as complete, and reports whether it did.
func (h *history) offer(s *step) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.put(s)
}

func (h *history) put(s *step) bool {
	if old := h.steps[s.interval]; old != nil && !s.version.exceeds(old.version) {
		return false
	}
	h.steps[s.interval] = s
	h.unsaved[s.interval] = true
	if next := tierOf(s.length) + 1; next < len(tiers) {
		h.stale[containing(tiers[next].length, s.start)] = true
	}
	return true
}

// get returns a 10-second step, or nil.
func (h *history) get(i interval) *step {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.steps[i]
}

// rollUp recomputes the stale steps. If some of their shorter steps have expired, the result is
// less complete, and put ignores it.
func (h *history) rollUp() {
	for tier := 1; tier < len(tiers); tier++ {
		for i := range h.stale {
			if i.length == tiers[tier].length {
				delete(h.stale, i)
				h.put(h.sumOf(i, tiers[tier-1].length))
			}
		}
	}
}

// sumOf adds the steps of the given length within an interval. The backlog is that of the last step
// that has one.
func (h *history) sumOf(i interval, length int64) *step {
	total := header{interval: i}
	var rows []row
	for start := i.end() - length; start >= i.start; start -= length {
		s := h.steps[interval{length, start}]
		if s == nil {
			continue
		}
		for r := range s.rows() {
			rows = append(rows, *r)
			if total.samples > 0 {
				rows[len(rows)-1].backlog = backlog{}
			}
		}
		total.observed += s.observed
		total.samples += s.samples
		total.index = max(total.index, s.index)
	}
	return newStep(total, rows, h.teams.Load())
}

// list returns the steps that keep selects, the longest first and then the oldest first.
func (h *history) list(keep func(*step) bool) []*step {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.rollUp()
	var steps []*step
	for _, s := range h.steps {
		if keep(s) {
			steps = append(steps, s)
		}
	}
	slices.SortFunc(steps, func(a, b *step) int { return cmp.Or(cmp.Compare(b.length, a.length), cmp.Compare(a.start, b.start)) })
	return steps
}

func (h *history) all() []*step { return h.list(func(*step) bool { return true }) }

// expire removes the steps that are no longer retained. It returns the steps that changed since the
// previous call, and the size of all steps. A longer step that is still in progress is left for a
// later call, because it can be recomputed from its shorter steps.
func (h *history) expire(now int64) (changed []*step, bytes int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.rollUp()
	for i, s := range h.steps {
		if !retained(i, now) {
			delete(h.steps, i)
			delete(h.unsaved, i)
			continue
		}
		bytes += int64(len(s.data))
		if h.unsaved[i] && (i.length == shortStep || i.end() <= now) {
			delete(h.unsaved, i)
			changed = append(changed, s)
		}
	}
	return changed, bytes
}
